import CommandKit
import Locks
import SystemOpenSSL

/// Stands in for a node that is not running yet, and answers the doctors on other machines until the process exits.
final class ProbeResponder: Sendable {
    /// How many connections are served at a time.
    private static let threads = 8

    private let probes: ProbeProtocol
    private let finished = Lock<Set<String>>([])
    /// The kernel completes connections to it, which is all that a probe needs.
    private let gossipListener: ProbeSocket?

    init(_ probes: ProbeProtocol, address: String, meshPort: Int, gossipPort: Int?) throws {
        self.probes = probes
        let listener = try ProbeSocket(.tcp, boundTo: address, meshPort)
        let datagrams = try gossipPort.map { try ProbeSocket(.udp, boundTo: address, $0) }
        gossipListener = try gossipPort.map { try ProbeSocket(.tcp, boundTo: address, $0) }
        try gossipListener?.listen()
        try listener.listen()
        for _ in 0..<ProbeResponder.threads {
            BackgroundThread.detach { while true { try? self.answer(listener.accept()) } }
        }
        guard let datagrams else { return }
        BackgroundThread.detach { while true { datagrams.echo { (try? probes.decode($0)) != nil } } }
    }

    func hasServed(_ node: String) -> Bool { finished.withLock { $0.contains(node) } }

    private func answer(_ socket: ProbeSocket) throws {
        try socket.send(probes.greeting)
        let stream = ProbeProtocol.Stream(socket: socket, session: try probes.tls.map { try TLSSession(accepting: $0) })
        while true {
            let request = try stream.receive()
            // Zeros fail the other end's verification, without giving it a signature to guess the secret from.
            guard let message = try? probes.decode(request) else { return try stream.send(request.map { _ in 0 }) }
            try stream.send(probes.encode())
            if message.isLast { return finished.withLock { _ = $0.insert(message.node) } }
        }
    }
}
