/// Idle WebSocket subscribers that take the same two round trips at every server: the upgrade, and one message that
/// subscribes and is answered.
enum Subscribers {
    /// Returns their loop once all are subscribed. They stay connected for as long as it exists.
    /// `inFlight` must be below the server's listen backlog.
    static func connect(_ count: Int, to contender: Contender, room: String, inFlight: Int = 256) throws -> LoadLoop {
        try connect(to: contender, rooms: Array(repeating: room, count: count), inFlight: inFlight)
    }

    /// The same with one subscriber for each element of `rooms`.
    static func connect(to contender: Contender, rooms: [String], inFlight: Int = 256) throws -> LoadLoop {
        let (wire, count): (Deployment.Wire, Int) = (contender.deployment.wire, rooms.count)
        let path: String = wire == .centrifugo ? "/connection/websocket" : "/"
        let loop = try LoadLoop(usesTLS: contender.deployment.usesTLS)
        let (port, token) = (contender.deployment.ports[0], contender.deployment.token)
        var (subscribed, closed) = (0, 0)
        loop.onClose = { _ in closed += 1 }
        loop.onReady = { [unowned loop] in loop.send(request(for: rooms[$0.tag], wire), on: $0) }
        loop.onMessage = { [unowned loop] connection, payload in
            if isConfirmation(payload, wire) { subscribed += 1 }
            answerPing(in: payload, on: connection, of: loop)
        }
        for tag in 0..<count {
            _ = try loop.openWebSocket(port: port, tag: tag, path: path, token: token, encoding: nil)
            let hasRoom = loop.turn(seconds: 10) { tag + 1 - subscribed < inFlight || closed > 0 }
            guard hasRoom, closed == 0 else { break }
            if tag % 128 == 127 { loop.turn(milliseconds: 1) }
        }
        guard loop.turn(seconds: 10, until: { subscribed == count || closed > 0 }), closed == 0 else {
            throw BenchError("\(contender.name): \(subscribed) of \(count) subscribed, \(closed) closed")
        }
        return loop
    }

    static func answerPing(in payload: UnsafeRawBufferPointer, on connection: Connection, of loop: LoadLoop) {
        if payload.elementsEqual("{}".utf8) { loop.send("{}", on: connection) }
        if Scan.contains("PING\r\n", in: payload) { loop.send("PONG\r\n", on: connection) }
    }

    private static func request(for room: String, _ wire: Deployment.Wire) -> String {
        switch wire {
        // centrifuge-js also sends its subscribes in the frame of the connect command.
        case .centrifugo: #"{"id":1,"connect":{}}\#n{"id":2,"subscribe":{"channel":"\#(room)"}}"#
        case .nats: "CONNECT {\"verbose\":false}\r\nSUB \(room) 1\r\nPING\r\n"
        case .redis, .nchan: "S \(room)"
        }
    }

    private static func isConfirmation(_ payload: UnsafeRawBufferPointer, _ wire: Deployment.Wire) -> Bool {
        switch wire {
        case .centrifugo: Encoding.json.isSubscribeReply(payload)
        case .nats: Scan.contains("PONG\r\n", in: payload)
        case .redis, .nchan: true
        }
    }
}
