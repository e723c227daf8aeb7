/// Other ways to publish and to read, and larger inputs.
extension CountedWork {
    /// What python-requests adds to each request.
    private static let usualFields =
        "User-Agent: python-requests/2.32.3\r\nAccept-Encoding: gzip, deflate\r\nAccept: */*\r\n"
        + "Connection: keep-alive\r\n"

    /// About 4 KB of nested JSON.
    private static let document = "{\"items\": [\(Array(repeating: message, count: 30).joined(separator: ", "))]}"

    /// Backends that publish with these options, to rooms of their own.
    private static func publishing(_ name: String, data: String = message, options: @escaping @Sendable (Int) -> String)
        -> CountedWork
    {
        CountedWork(name) { scene in
            scene.together(try scene.backends(), until: #""offset""#) {
                let body = publication(to: room($0, prefix: name), data: data, options: options($0))
                return scene.call("publish", body, fields: usualFields)
            }
        }
    }

    /// Backends that publish to rooms with one reader each.
    static func delivering(
        _ name: String,
        prefix: String,
        options: String = "",
        until mark: StaticString,
        to reader: @escaping @Sendable (CountScene, _ room: String) throws -> CountClient
    ) -> CountedWork {
        CountedWork(name) { scene in
            let readers = try (0..<CountScene.width).map { try reader(scene, room($0, prefix: prefix)) }
            let hear = { for reader in readers { try reader.expect(mark) } }
            return scene.together(try scene.backends(), until: #""offset""#, then: hear) {
                scene.call("publish", publication(to: room($0, prefix: prefix), options: options))
            }
        }
    }

    static let features: [CountedWork] = [
        publishing("http-publish-4-kb", data: document) { _ in "" },
        publishing("http-publish-with-key") { #", "idempotency_key": "order-\#($0)""# },
        publishing("http-publish-with-tags") { _ in tags },
        CountedWork("http-publish-to-new-rooms") { scene in
            scene.together(try scene.backends(), until: #""offset""#) {
                scene.call("publish", publication(to: "new\($0)"))
            }
        },
        CountedWork("batch-item") { scene in
            let items = (0..<100).map { #"{"publish": \#(publication(to: room($0)))}"# }.joined(separator: ", ")
            return scene.together(Array(try scene.backends().prefix(2)), until: #""replies""#, operations: 100) { _ in
                scene.call("batch", #"{"parallel": true, "commands": [\#(items)]}"#)
            }
        },
        CountedWork("broadcast-room") { scene in
            let body = #"{"channels": \#((0..<100).map { "many\($0)" }), "data": \#(message)}"#
            return scene.together(Array(try scene.backends().prefix(2)), until: #""responses""#, operations: 100) { _ in
                scene.call("broadcast", body)
            }
        },
        CountedWork("publish-in-multi") { scene in
            scene.together([try scene.redisClient()], until: "*100\r\n", operations: 100) { _ in
                ([["MULTI"]] + (0..<100).map { ["PUBLISH", room($0), text] } + [["EXEC"]]).flatMap(CountClient.command)
            }
        },
        CountedWork("publish-best-effort") { scene in
            scene.together(try scene.redisClients(), until: ":0\r\n") {
                CountClient.command(["PUBLISH", ClusterFile.room(room($0), bestEffort: true), text])
            }
        },
        delivering("deliver-to-redis", prefix: "redis", until: "message") { scene, room in
            let client = try scene.redisClient()
            try client.send(CountClient.command(["SUBSCRIBE", room]))
            try client.expect(":1\r\n")
            return client
        },
        delivering("deliver-to-sse", prefix: "events", until: "48151") { scene, room in
            let client = try CountClient(port: scene.node.gatewayPort)
            try client.send(CountClient.get("/sse?room=\(room)", fields: scene.authorization))
            try client.expect("\r\n\r\n")
            return client
        },
        delivering("deliver-to-plain-ws", prefix: "plain", until: "48151") { scene, room in
            try CountClient(port: scene.node.gatewayPort, upgrading: "/ws?room=\(room)", fields: scene.authorization)
        },
        CountedWork("stream-append") { scene in
            scene.together(try scene.backends(), until: "HTTP/1.1 204") {
                scene.post("/streams/\(room($0, prefix: "stream"))", message)
            }
        },
        CountedWork("history-of-100") { scene in
            let backends = Array(try scene.backends().prefix(10))
            _ = try scene.together(backends, each: 100, until: #""offset""#) {
                scene.call("publish", publication(to: "long\($0 % 10)"))
            }(0)
            return scene.together(backends, until: #""result""#) {
                scene.call("history", #"{"channel": "long\#($0 % 10)", "limit": 100}"#)
            }
        },
        CountedWork("connect-with-presence") { scene in
            { _ in
                for number in 0..<20 { _ = try scene.browser(in: [room(number, prefix: "present:")]) }
                return 20
            }
        },
    ]
}
