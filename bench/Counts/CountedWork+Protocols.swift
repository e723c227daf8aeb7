import Primitives

/// Publishing and delivering through the other protocols.
extension CountedWork {
    /// A frame with one command of `client.proto`, whose request has these texts in its first fields.
    private static func protobufCommand(id: UInt64, field: UInt64, _ texts: String...) -> [UInt8] {
        var out = ByteWriter()
        let start: Int = ProtobufWriter.beginMessage(&out)
        ProtobufWriter.field(1, varint: id, &out)
        ProtobufWriter.message(field, &out) { out in
            for (number, text) in zip(UInt64(1)..., texts) { ProtobufWriter.field(number, text: text, &out) }
        }
        ProtobufWriter.endMessage(from: start, &out)
        var frame: [UInt8] = []
        out.bytes.withUnsafeBytes { ClientFrame.append($0, opcode: 2, to: &frame) }
        return frame
    }

    // A successful reply has the command's id, and then the tag of its result.
    private static let protobufConnected: StaticString = "\u{08}\u{01}\u{2A}"
    private static let protobufSubscribed: StaticString = "\u{08}\u{02}\u{32}"
    private static let protobufPublished: StaticString = "\u{08}\u{02}\u{42}"

    private static func protobufBrowser(_ scene: CountScene) throws -> CountClient {
        let client = try CountClient(
            port: scene.node.gatewayPort,
            upgrading: "/connection/websocket",
            encoding: .protobuf
        )
        try client.send(protobufCommand(id: 1, field: 4, scene.token))
        try client.expect(protobufConnected)
        return client
    }

    private static func channel(_ number: Int) -> String { room(number, prefix: "private-user") }

    static let protocols: [CountedWork] = [
        CountedWork("protobuf-publish") { scene in
            let browsers: [CountClient] = try (0..<CountScene.width).map { _ in try protobufBrowser(scene) }
            return scene.together(browsers, until: protobufPublished) {
                protobufCommand(id: 2, field: 7, room($0), message)
            }
        },
        delivering("deliver-to-protobuf", prefix: "binary", until: messageMark) { scene, room in
            let client: CountClient = try protobufBrowser(scene)
            try client.send(protobufCommand(id: 2, field: 5, room))
            try client.expect(protobufSubscribed)
            return client
        },
        CountedWork("plain-ws-publish") { scene in
            let browsers: [CountClient] = try (0..<CountScene.width).map { _ in
                try CountClient(port: scene.node.gatewayPort, upgrading: "/ws", fields: scene.authorization)
            }
            return scene.together(browsers, until: #""type":"ack""#) {
                CountClient.frame(#"{"id": \#($0), "room": "\#(room($0))", "user": "ann", "content": \#(message)}"#)
            }
        },
        CountedWork("pusher-trigger-and-deliver", on: .pusher) { scene in
            let readers: [CountClient] = try (0..<CountScene.width).map {
                try PusherLibrary.subscriber(of: channel($0), port: scene.node.gatewayPort)
            }
            let hear = { for reader in readers { try reader.expect("shipped") } }
            return scene.together(try scene.backends(), until: "HTTP/1.1 200", then: hear) {
                PusherLibrary.trigger("shipped", in: channel($0), data: message)
            }
        },
        CountedWork("pusher-connect", on: .pusher) { scene in
            { _ in
                for number in 0..<20 {
                    _ = try PusherLibrary.subscriber(of: channel(number), port: scene.node.gatewayPort)
                }
                return 20
            }
        },
        CountedWork("https-publish", on: .tls) { scene in
            scene.together(try scene.backends(tls: TLSClient()), until: #""offset""#) {
                scene.call("publish", publication(to: room($0)))
            }
        },
    ]
}
