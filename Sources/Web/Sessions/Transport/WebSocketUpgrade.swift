import ClientProtocol
import Primitives
import WebSocket

/// A valid request for a WebSocket.
final class WebSocketUpgrade {
    private static let tokenPrefix = "token."

    private let request: HTTPRequest
    private let handshake: UpgradeRequest
    /// The subprotocol that carries a token. Browsers cannot set headers on a WebSocket, but can offer subprotocols.
    private let tokenCarrier: String?

    /// Returns nil after refusing a request that is not a WebSocket handshake.
    init?(_ request: HTTPRequest) {
        do throws(HandshakeRefusal) {
            handshake = try Handshake.evaluate(request.head)
        } catch {
            request.edge.metrics.invalidHandshakes += 1
            request.refuse(error.status, error.reason, headers: error.headers)
            return nil
        }
        self.request = request
        let offered = request.edge.verifiesTokens ? handshake.subprotocols : []
        tokenCarrier = offered.first { $0.hasPrefix(WebSocketUpgrade.tokenPrefix) }
    }

    /// The token among the offered subprotocols.
    var token: ArraySlice<UInt8>? { tokenCarrier.map { Array($0.utf8)[WebSocketUpgrade.tokenPrefix.utf8.count...] } }

    /// The other subprotocols, in the client's order of preference.
    var subprotocols: [String] {
        handshake.subprotocols.filter { tokenCarrier == nil || !$0.hasPrefix(WebSocketUpgrade.tokenPrefix) }
    }

    /// Completes the handshake. Returns nil after refusing the request if the shard has no capacity.
    func accept(subprotocol: String? = nil) -> SessionLink? {
        guard let id = request.handOver(response(subprotocol)) else { return nil }
        request.connection.stream.flushAtEndOfTurn()
        let edge = request.edge
        let bits = deflate.map { min($0.windowBits, edge.configuration.compressionWindowBits) }
        return SessionLink(request: request, id: id, transport: edge.webSockets, framing: .webSocket(windowBits: bits))
    }

    /// Completes the handshake and closes the WebSocket immediately, for clients that only understand close codes.
    func sendAway(_ disconnect: Disconnect, subprotocol: String? = nil, after message: [UInt8]? = nil) {
        let framing = Framing.webSocket(windowBits: nil)
        var out = response(subprotocol)
        if let message { out += framing.frame(.json, expecting: message.count) { $0.writeRaw(message) } }
        out += framing.trailer(for: disconnect)
        request.edge.metrics.bytesOut &+= UInt64(out.count)
        request.connection.stream.write(out)
        request.connection.end(waitsForPeer: true)
    }

    private var deflate: PermessageDeflate? { request.edge.namespaces.deflates ? handshake.deflate : nil }

    private func response(_ subprotocol: String?) -> [UInt8] {
        var out: [UInt8] = []
        Handshake.appendAccept(
            handshake,
            // Browsers want an answer with one of the subprotocols that they have offered.
            subprotocol: subprotocol ?? tokenCarrier.map { subprotocols.first ?? $0 },
            headers: deflate.map { [("Sec-WebSocket-Extensions", $0.answer)] } ?? [],
            sha1: { request.edge.context.loop.sha1($0) },
            to: &out
        )
        return out
    }
}
