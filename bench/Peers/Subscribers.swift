/// Idle WebSocket subscribers that take the same two round trips at every server: the upgrade, and one message that
/// subscribes and is answered.
enum Subscribers {
    /// Returns their loop once all are subscribed. They stay connected for as long as it exists.
    /// `inFlight` must be below the server's listen backlog.
    static func connect(_ count: Int, to contender: Contender, room: String, inFlight: Int = 256) throws -> LoadLoop {
        // centrifuge-js also sends its subscribes in the frame of the connect command.
        let commands = #"{"id":1,"connect":{}}\#n{"id":2,"subscribe":{"channel":"\#(room)"}}"#
        let isOwn = contender.deployment.wire == .centrifugo
        let (path, request) = isOwn ? ("/connection/websocket", commands) : ("/", "S \(room)")
        let loop = try LoadLoop(usesTLS: contender.deployment.usesTLS)
        let (port, token) = (contender.deployment.ports[0], contender.deployment.token)
        var (subscribed, closed) = (0, 0)
        loop.onClose = { _ in closed += 1 }
        loop.onReady = { [unowned loop] in loop.send(request, on: $0) }
        loop.onMessage = { [unowned loop] connection, payload in
            if !isOwn || Encoding.json.isSubscribeReply(payload) {
                subscribed += 1
            } else if payload.elementsEqual("{}".utf8) {
                loop.send("{}", on: connection)
            }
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
}
