import ClusterConfiguration
import Testing

/// What a configuration's author is told about likely mistakes.
@Suite struct MistakeTests {
    private func load(_ text: String) throws -> ClusterConfiguration {
        let node = "node = [{ id = 'a', data_dir = 'd' }]\n"
        return try ClusterConfiguration.load(text: node + text, path: "c", environment: [:])
    }

    @Test(
        "a misspelt key in any table is reported with its line and the nearest key",
        arguments: [
            ("[limits]\n# max_size\nmax_sise = 1", "c:4: limits.max_sise", "max_size"),
            ("limits.maxSize = 1", "c:2: limits.maxSize", "max_size"),
            ("\n[limitz]", "c:3: limitz", "[limits]"),
            ("[[namespaces]]", "c:2: namespaces", "[[namespace]]"),
            ("[heartbeat.a]\r\n\r\nping_intervall = '1s'", "c:4: heartbeat.a.ping_intervall", "ping_interval"),
            (
                "[[namespace]]\nprefix = '''\na'''\n[[namespace]]\nprefix = 'b'\npresense = true",
                "c:7: namespace[1].presense", "presence"
            ),
            ("[[namespace]]\nprefix = ''\n[namespace.retention]\ntme = 1", "c:5: namespace[0].retention.tme", "time"),
            ("resp.announce = [\n{ node = 'a', hots = 'h' },\n]", "c:3: resp.announce.hots", "host"),
        ]
    )
    func misspeltKey(text: String, place: String, meant: String) {
        let error = #expect(throws: ConfigurationError.self) { try load(text) }
        #expect(error?.description == "\(place): unknown key; did you mean \(meant)?")
    }

    @Test(
        "a prefix that is written as a pattern gets a warning",
        arguments: [
            "namespace = [{ prefix = 'chat:*' }]", "key_category = [{ prefix = 'chat:*' }]",
            "api_key = [{ name = 'n', key = '0123456789abcdef0123456789abcdef', prefixes = ['a', 'chat:*'] }]",
            "mirror = [{ key_prefix = 'chat:*', room = 'r' }]", "resp.channel_prefix = 'chat:*'",
        ]
    )
    func patternAsPrefix(text: String) throws {
        let advice = #"the * in "chat:*" is not a wildcard; write only the beginning, "chat:""#
        #expect(try load(text).settingWarnings.contains { $0.hasSuffix(advice) })
        #expect(try !load(text.replacing("*", with: "")).settingWarnings.contains { $0.contains("wildcard") })
    }
}
