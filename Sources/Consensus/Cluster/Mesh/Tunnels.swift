import EventLoops
import Primitives
import SystemOpenSSL

/// The detours that this node carries for others (`Route`).
///
/// A connection to the mesh port that begins with `magic` and a ticket is joined to a new connection to the ticket's
/// destination. The bytes pass unread, so the two ends authenticate and encrypt as on a direct link, and TCP's flow
/// control bounds what waits here. Tickets are only handed out over established links, and are valid once.
///
/// Confined to the mesh's loop.
final class Tunnels {
    /// Neither TLS nor a handshake frame begins like this.
    static let magic: [UInt8] = [0xff, 0xff]
    static let ticketBytes = 16
    private static let ticketLifetime = Interval.seconds(3)
    /// The ends of a link close it much sooner, unless this node has lost both.
    private static let idleTimeout = Interval.seconds(60)

    private struct Pair: Hashable {
        let origin: String
        let destination: String
    }

    private let shard: Shard
    private let settings: StreamSettings
    private var tickets: [Pair: (bytes: [UInt8], destination: MeshPeer, expiry: Instant)] = [:]
    /// The accepted half of each tunnel.
    private var entrances: [Pair: TunnelEnd] = [:]

    init(shard: Shard, settings: StreamSettings) { (self.shard, self.settings) = (shard, settings) }

    func makeTicket(from origin: String, to destination: MeshPeer, at now: Instant) -> [UInt8]? {
        let pair = Pair(origin: origin, destination: destination.name)
        // Over a slow link, the question is repeated while the first answer is on its way.
        guard let bytes = tickets[pair]?.bytes ?? (try? SecureRandom.bytes(count: Tunnels.ticketBytes)) else {
            return nil
        }
        tickets[pair] = (bytes, destination, now + Tunnels.ticketLifetime)
        return bytes
    }

    /// Takes over the stream, unless the ticket is not valid.
    func open(_ stream: ByteStream, ticket: [UInt8]) -> Bool {
        guard let (pair, issued) = tickets.first(where: { Digest.constantTimeEqual($0.value.bytes, ticket) }) else {
            return false
        }
        tickets[pair] = nil
        let entrance = TunnelEnd(stream)
        entrances.updateValue(entrance, forKey: pair)?.close()
        stream.handler = entrance
        stream.pauseReading()
        Dialer.connect(from: shard, host: issued.destination.host, port: issued.destination.port, settings: settings) {
            entrance.join($0)
        } failed: { _ in
            entrance.close()
        }
        return true
    }

    func tick(_ now: Instant) {
        if !tickets.isEmpty { tickets = tickets.filter { $0.value.expiry > now } }
        for (pair, entrance) in entrances where !entrance.isOpen || now - entrance.lastInput > Tunnels.idleTimeout {
            entrance.close()
            entrances[pair] = nil
        }
    }

    func closeAll() { for entrance in exchange(&entrances, with: [:]).values { entrance.close() } }
}

/// One of the two connections of a tunnel.
private final class TunnelEnd: ByteStreamHandler {
    private let stream: ByteStream
    private var other: ByteStream?
    private(set) var lastInput = MonotonicClock.now()

    init(_ stream: ByteStream) { self.stream = stream }

    var isOpen: Bool { stream.isOpen }

    /// Returns the handler for the second connection, or nil if the first has ended meanwhile.
    func join(_ second: ByteStream) -> TunnelEnd? {
        guard isOpen else { return nil }
        let end = TunnelEnd(second)
        other = second
        end.other = stream
        stream.resumeReading()
        return end
    }

    func close() { stream.close() }

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        lastInput = MonotonicClock.now()
        other?.send([UInt8](bytes))
        return bytes.count
    }

    func writabilityChanged(_ isWritable: Bool) {
        if isWritable { other?.resumeReading() } else { other?.pauseReading() }
    }

    /// The last bytes may be a refusal, which the other end should still get.
    func closed(_ why: StreamCloseReason) { other.take()?.finish() }
}
