/// A page with many rooms: unread counts, and subscriptions to prefixes.
extension CountedWork {
    private static let sidebarRooms: Int = 1000

    /// Browsers that ask for the counts of `sidebarRooms` rooms with this many messages, and are members of a fifth.
    /// Each room is an operation.
    private static func counting(_ name: String, messages: Int, byPrefix: Bool) -> CountedWork {
        CountedWork(name, on: .sidebar) { scene in
            let prefix: String = "\(CountSetup.prefix)\(messages)\(byPrefix ? "p" : "n"):"
            let rooms: [String] = (0..<sidebarRooms).map { "\(prefix)room\($0)" }
            let backend = try CountClient(port: scene.node.gatewayPort)
            for number in 0..<messages {
                try backend.send(scene.call("broadcast", #"{"channels": \#(rooms), "data": \#(number)}"#))
                try backend.expect(#""offset""#, count: rooms.count)
            }
            for room in rooms {
                try backend.send(scene.call("mark_read", #"{"user": "ann", "channel": "\#(room)", "offset": 1}"#))
                try backend.expect(#""marker""#)
            }
            let data: String = byPrefix ? #"{"prefix":"\#(prefix)"}"# : #"{"channels":\#(rooms)}"#
            let request: [UInt8] = CountClient.frame(#"{"id":2,"rpc":{"method":"vencejo.unread","data":\#(data)}}"#)
            let reader: CountClient = try scene.browser(in: Array(rooms.prefix(200)))
            return scene.together([reader], until: #""marker":1,"#, marks: rooms.count, operations: rooms.count) { _ in
                request
            }
        }
    }

    /// The cheapest publish to many rooms, while this many prefixes of their namespace have subscribers.
    private static func publishing(besidePrefixes count: Int) -> CountedWork {
        CountedWork("publish-beside-\(count)-prefixes", on: count == 0 ? .sidebar : .prefixes) { scene in
            let pages: [CountClient] = try stride(from: 0, to: count, by: 100).map { first in
                let page = try CountClient(port: scene.node.gatewayPort)
                let query: String = (first..<first + 100).map { "prefix=team:\($0):" }.joined(separator: "&")
                try page.send(CountClient.get("/sse?\(query)", fields: scene.authorization))
                try page.expect("event: joined", count: 100)
                return page
            }
            return scene.together(try scene.redisClients(), until: ":0\r\n", then: { withExtendedLifetime(pages) {} }) {
                CountClient.command(["PUBLISH", "team:\(10_000 + $0 % CountScene.width):general", text])
            }
        }
    }

    static let sidebar: [CountedWork] = [
        publishing(besidePrefixes: 0),
        publishing(besidePrefixes: 10_000),
        counting("unread-room", messages: 2, byPrefix: false),
        counting("unread-room-by-prefix", messages: 2, byPrefix: true),
        counting("unread-room-of-50", messages: 50, byPrefix: false),
    ]
}
