/// What applications do with stored rooms all day.
extension CountedWork {
    static let text = String(repeating: "x", count: 128)
    static let message = #"{"id": 48151, "user": "ann", "text": "\#(text.prefix(80))", "sent": 1799000000}"#
    /// What `message` has once, and no id or time can have.
    static let messageMark: StaticString = #"xx""#
    static let tags: String = #", "tags": {"kind": "note", "level": "3"}"#

    static func room(_ number: Int, prefix: String = "room") -> String { "\(prefix)\(number % CountScene.width)" }

    /// The body of a publish. `options` are more members, each after a comma.
    static func publication(to room: String, data: String = message, options: String = "") -> String {
        #"{"channel": "\#(room)", "data": \#(data)\#(options)}"#
    }

    static let rooms: [CountedWork] = [
        CountedWork("publish-one-room") { scene in
            scene.together([try scene.redisClient()], each: 256, until: ":0\r\n") { _ in
                CountClient.command(["PUBLISH", "room", text])
            }
        },
        CountedWork("publish-50-rooms") { scene in
            scene.together(try scene.redisClients(), until: ":0\r\n") {
                CountClient.command(["PUBLISH", room($0), text])
            }
        },
        CountedWork("http-publish") { scene in
            scene.together(try scene.backends(), until: #""offset""#) {
                scene.call("publish", publication(to: room($0)))
            }
        },
        CountedWork("ws-publish") { scene in
            scene.together(try (0..<CountScene.width).map { _ in try scene.browser() }, until: #""publish":"#) {
                CountClient.frame(#"{"id": \#($0 + 2), "publish": \#(publication(to: room($0)))}"#)
            }
        },
        CountedWork("http-publish-and-deliver") { scene in
            let readers = try (0..<CountScene.width).map { try scene.browser(in: [room($0, prefix: "user")]) }
            let hear = { for reader in readers { try reader.expect(#""pub":"#) } }
            return scene.together(try scene.backends(), until: #""offset""#, then: hear) {
                scene.call("publish", publication(to: room($0, prefix: "user")))
            }
        },
        CountedWork("history-of-10") { scene in
            let backends = try scene.backends()
            _ = try scene.together(backends, each: 20, until: #""offset""#) {
                scene.call("publish", publication(to: room($0, prefix: "past")))
            }(0)
            return scene.together(backends, until: #""result""#) {
                scene.call("history", #"{"channel": "\#(room($0, prefix: "past"))", "limit": 10, "reverse": true}"#)
            }
        },
        CountedWork("connect-to-5-rooms") { scene in
            { _ in
                for first in 0..<20 { _ = try scene.browser(in: (first..<first + 5).map { room($0) }) }
                return 20
            }
        },
    ]
}
