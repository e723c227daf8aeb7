/// Readers that do more than follow a room.
extension CountedWork {
    /// A room, and the position of a message in it.
    struct Position {
        let room: String
        let offset: UInt64
        let epoch: String

        /// Returns the members of a command that name the position `messages` later.
        func members(after messages: Int = 0) -> String {
            #""channel":"\#(room)","offset":\#(offset + UInt64(messages)),"epoch":"\#(epoch)""#
        }
    }

    /// Publishes a message to each room with this prefix.
    static func positions(
        _ scene: CountScene,
        prefix: String,
        method: String = "publish",
        data: String = message,
        options: String = ""
    ) throws -> [Position] {
        let backend = try CountClient(port: scene.node.gatewayPort)
        return try (0..<CountScene.width).map { number in
            let room: String = room(number, prefix: prefix)
            try backend.send(scene.call(method, publication(to: room, data: data, options: options)))
            return try backend.expect("}}").withUnsafeBytes { reply in
                guard let offset = Scan.number(after: #""offset":"#, in: reply),
                    let epoch = Scan.text(after: #""epoch":""#, in: reply)
                else { throw BenchError("the reply to \(method) has no position") }
                return Position(room: room, offset: offset, epoch: epoch)
            }
        }
    }

    private static func publishTen(_ scene: CountScene, prefix: String) throws {
        _ = try scene.together(scene.backends(), each: 10, until: #""offset""#) {
            scene.call("publish", publication(to: room($0 / 10, prefix: prefix)))
        }(0)
    }

    static let readers: [CountedWork] = [
        delivering("deliver-through-filter", prefix: "filtered", options: tags, until: messageMark) { scene, room in
            let comparisons: String = #"{"key":"kind","cmp":"eq","val":"note"},{"key":"level","cmp":"gte","val":"2"}"#
            return try scene.browser(in: [room], options: #","tf":{"op":"and","nodes":[\#(comparisons)]}"#)
        },
        CountedWork("deliver-and-acknowledge") { scene in
            let starts: [Position] = try positions(scene, prefix: "jobs")
            let consumers: [CountClient] = try starts.map {
                try scene.browser(in: [$0.room], options: #","ack":{"cursor":"worker"}"#)
            }
            let hear = { for consumer in consumers { try consumer.expect(messageMark) } }
            let publish: CountScene.Round = scene.together(try scene.backends(), until: #""offset""#, then: hear) {
                scene.call("publish", publication(to: room($0, prefix: "jobs")))
            }
            let acknowledge: CountScene.Round = scene.together(consumers, until: #""ack":"#) {
                let (round, consumer) = $0.quotientAndRemainder(dividingBy: CountScene.width)
                return CountClient.frame(
                    #"{"id":\#(round + 3),"ack":{\#(starts[consumer].members(after: round + 1))}}"#
                )
            }
            return { round in
                _ = try publish(round)
                return try acknowledge(round)
            }
        },
        CountedWork("resume-10-and-leave") { scene in
            let starts: [Position] = try positions(scene, prefix: "missed")
            try publishTen(scene, prefix: "missed")
            let browsers: [CountClient] = try starts.map { _ in try scene.browser() }
            let resume: CountScene.Round = scene.together(browsers, until: messageMark, marks: 10) {
                // The flag turns a failure to recover into an error.
                let start: String = starts[$0 % CountScene.width].members()
                return CountClient.frame(#"{"id":2,"subscribe":{\#(start),"recover":true,"flag":2}}"#)
            }
            let leave: CountScene.Round = scene.together(browsers, until: #""unsubscribe":"#) {
                CountClient.frame(#"{"id":3,"unsubscribe":{"channel":"\#(room($0, prefix: "missed"))"}}"#)
            }
            return { round in
                _ = try resume(round)
                return try leave(round)
            }
        },
        CountedWork("stream-read-of-10") { scene in
            let browsers: [CountClient] = try scene.backends()
            let paths: [String] = try zip(browsers, positions(scene, prefix: "feed")).map { browser, start in
                let path: String = "/streams/\(start.room)?offset="
                try browser.send(CountClient.get(path + "now", fields: scene.authorization))
                return path + (try browser.text(after: "Stream-Next-Offset: ", before: "\r\n"))
            }
            try publishTen(scene, prefix: "feed")
            return scene.together(browsers, until: messageMark, marks: 10) {
                CountClient.get(paths[$0 % CountScene.width], fields: scene.authorization)
            }
        },
        CountedWork("presence-of-10") { scene in
            let room = { (number: Int) in "present:team\(number % (CountScene.width / 10))" }
            let members: [CountClient] = try (0..<CountScene.width).map { try scene.browser(in: [room($0)]) }
            return scene.together(members, until: #""user":"ann""#, marks: 10) {
                CountClient.frame(#"{"id":3,"presence":{"channel":"\#(room($0))"}}"#)
            }
        },
    ]
}
