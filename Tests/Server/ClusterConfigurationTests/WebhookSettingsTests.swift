import ClusterConfiguration
import Testing

@Suite struct WebhookSettingsTests {
    private func load(_ settings: String) throws(ConfigurationError) -> ClusterConfiguration {
        let text = """
            node = [{ id = "a", data_dir = "d" }]
            lifecycle.room = "$lifecycle"
            auth.webhook_secret = "whsec_YWFhYWFhYWFhYWFhYWFhYWFh"
            auth.webhook_previous_secret = "whsec_YmJiYmJiYmJiYmJiYmJiYmJi"
            namespace = [{ prefix = "game:moves:", class = "best_effort" }]
            [[webhook]]
            name = "w"
            url = "http://127.0.0.1:1/"
            \(settings)
            """
        return try ClusterConfiguration.load(text: text, path: "c", environment: [:])
    }

    private func keys(_ settings: String) throws -> [String] {
        let configuration = try load(settings)
        return configuration.signingKeys(of: configuration.webhooks[0]).map { String(decoding: $0, as: UTF8.self) }
    }

    @Test("both secrets of a rotation sign, and one without whsec_ signs as text and as base64")
    func secrets() throws {
        #expect(try keys("") == [String(repeating: "a", count: 18), String(repeating: "b", count: 18)])
        for secret in ["Y2NjY2NjY2NjY2NjYw==", "Y2NjY2NjY2NjY2NjYw", "Y2NjY2-NjY2Nj Y2NjYx"] {
            #expect(try keys("secret = '\(secret)'") == [secret, String(repeating: "c", count: 13)])
        }
        #expect(try keys("secret = 'Y2Nj------------'").count == 1)
    }

    @Test("likely mistakes get a warning, and correct settings get none")
    func warnings() throws {
        func warnings(_ settings: String) throws -> String {
            try load(settings).warnings.filter { $0.hasPrefix("webhook w") }.joined()
        }
        let hints = [
            "room = 'chat:*'": #"room_prefix = "chat:""#, "room = 'chat:'": #"room_prefix = "chat:""#,
            "room_prefix = 'chat:*'": "not a wildcard", "room_prefix = 'game:'": "best_effort",
            "events = ['vacted']": "not a lifecycle event", "events = ['vacated']": "lifecycle = true",
            "room = 'r'\nevents = ['vacated']": "lifecycle.room", "room = 'r'\nevents = ['order.*']": "exactly",
        ]
        for (settings, hint) in hints { #expect(try warnings(settings).contains(hint), "\(settings)") }
        for settings in ["", "events = ['connected']", "room_prefix = 'chat:'\nevents = ['paid']"] {
            #expect(try warnings(settings) == "")
        }
    }

    @Test("invalid settings are refused by name, and secrets are never shown")
    func refusals() throws {
        for settings in [
            "room_prefix = 'a'\nroom = 'b'", "room_prefix = '$webhook:'", "room_prefix = 'game:moves:'",
            "batch_size = 0", "give_up_on = [200]", "give_up_on = 410", "previous_secret = 's3cret'",
            "headers = ['A: s3cret']", "headers = { 'A: s3cret' = 'x' }", #"headers = { A = "s3cret\r\nB: 1" }"#,
            "headers = { Webhook-Id = 's3cret' }", "headers = { A = '1', a = 's3cret' }",
            "headers = { Accept-Encoding = 'gzip' }",
        ] {
            let message = #expect(throws: ConfigurationError.self) { try load(settings) }?.description ?? ""
            let key = "webhook[0]." + settings.prefix { $0 != " " }
            #expect(message.contains(key) && !message.contains("s3cret"), "\(settings)")
        }
        let shown = try load("headers = { X-Key = 's3cret' }").lines.joined()
        #expect(shown.contains("X-Key") && !shown.contains("s3cret"))
    }

    @Test("nodes compare the newer settings separately from the digest that they share with version 0.3.0")
    func comparison() throws {
        let usual = try load("").comparedValues
        let changed = try load("batch_size = 1\nheaders = { A = '1' }").comparedValues
        #expect(usual.keys.filter { usual[$0] != changed[$0] }.sorted() == ["webhook.batch_size", "webhook.headers"])
    }
}
