/// Rooms that hold a table or changing messages, or that involve the application's backend.
extension CountedWork {
    private static func specialRoom(_ number: Int) -> String { room(number, prefix: CountSetup.prefix) }

    static let specialRooms: [CountedWork] = [
        CountedWork("map-publish-and-deliver", on: .keyed) { scene in
            let key = { (number: Int) in #", "key": "row\#(number / CountScene.width % 10)""# }
            let starts: [Position] = try positions(
                scene,
                prefix: CountSetup.prefix,
                method: "map_publish",
                options: key(0)
            )
            let readers: [CountClient] = try starts.map { start in
                // The last step of a map subscription, which follows the table's pages.
                let reader: CountClient = try scene.browser()
                try reader.send(
                    CountClient.frame(#"{"id":2,"subscribe":{\#(start.members()),"type":1,"recover":true}}"#)
                )
                try reader.expect(#""subscribe":"#)
                return reader
            }
            let hear = { for reader in readers { try reader.expect(messageMark) } }
            return scene.together(try scene.backends(), until: #""offset""#, then: hear) {
                scene.call("map_publish", publication(to: specialRoom($0), options: key($0)))
            }
        },
        CountedWork("append-and-deliver", on: .editable) { scene in
            let starts: [Position] = try positions(scene, prefix: CountSetup.prefix, data: #""Well,""#)
            let readers: [CountClient] = try starts.map { try scene.browser(in: [$0.room]) }
            let hear = { for reader in readers { try reader.expect("a few more words") } }
            return scene.together(try scene.backends(), until: #""result""#, then: hear) {
                let message: String = starts[$0 % CountScene.width].members()
                return scene.call("message_append", #"{\#(message),"data":" a few more words"}"#)
            }
        },
        CountedWork("ws-publish-through-hook", on: .publishHook) { scene in
            let browsers: [CountClient] = try (0..<CountScene.width).map { _ in try scene.browser() }
            let agree = {
                let requests: [CountApplication.Request] = try browsers.map { _ in try scene.application.nextRequest() }
                guard requests.allSatisfy({ $0.count(of: messageMark) == 1 }) else {
                    throw BenchError("a request to the publish hook lacks its message")
                }
                try scene.atOnce { for request in requests { try request.accept() } }
            }
            return scene.together(browsers, until: #""publish":"#, meanwhile: agree) {
                CountClient.frame(#"{"id": \#($0 + 2), "publish": \#(publication(to: specialRoom($0)))}"#)
            }
        },
        CountedWork("deliver-to-webhook", on: .webhook) { scene in
            let receive = {
                var left: Int = CountScene.width
                while left > 0 {
                    let request: CountApplication.Request = try scene.application.nextRequest()
                    left -= request.count(of: messageMark)
                    try request.accept()
                }
            }
            return scene.together(try scene.backends(), until: #""offset""#, then: receive) {
                scene.call("publish", publication(to: specialRoom($0)))
            }
        },
    ]
}
