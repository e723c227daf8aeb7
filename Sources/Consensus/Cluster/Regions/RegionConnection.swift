import EventLoops
import Primitives
import SystemOpenSSL

/// One TLS connection to a node of the other cluster. After the handshake, a frame is a little-endian u32 length and a
/// message. An empty frame is a keepalive.
///
/// Confined to the loop of its `RegionLinks`.
final class RegionConnection: ByteStreamHandler {
    private static let prefixBytes = 4

    let role: LinkRole
    /// The address that was dialled, or the host that has connected.
    let address: String
    private let links: RegionLinks
    private let stream: ByteStream
    private let tls: TLSSession
    private var handshake: RegionHandshake
    private var input: [UInt8] = []
    private var output = ByteWriter()
    /// During the handshake, when the connection was opened.
    private var lastHeard = MonotonicClock.now()
    private var lastSent = MonotonicClock.now()
    private var hasEnded = false

    init(_ stream: ByteStream, role: LinkRole, address: String, of links: RegionLinks) throws {
        self.stream = stream
        self.role = role
        self.address = address
        self.links = links
        let context = links.settings.tls
        tls = role == .dialler ? try TLSSession(connecting: context) : try TLSSession(accepting: context)
        handshake = RegionHandshake(role: role, own: try links.makeHello(), links.settings)
        guard let opening = handshake.opening else { return }
        try tls.start()
        opening.encode(into: &output)
    }

    /// Nil until the handshake is complete.
    var peer: Hello? { handshake.peer }

    func tick(_ now: Instant) {
        let timeout = links.settings.timeout
        if now > lastHeard + timeout {
            end(explained("no answer for \(timeout.milliseconds) ms"))
        } else if peer != nil, now > lastSent + Interval(nanoseconds: timeout.nanoseconds / 4), enqueue([]) {
            flush()
        }
    }

    // MARK: Output

    /// Adds a message for the next `flush`. Returns false if it was dropped.
    func enqueue(_ message: [UInt8]) -> Bool {
        assert(peer != nil)
        guard output.count + stream.queuedBytes <= links.settings.queueLimit,
            message.count <= links.settings.messageLimit
        else { return false }
        output.write(UInt32(message.count))
        output.writeRaw(message)
        return true
    }

    func flush() {
        guard output.count > 0, !hasEnded else { return }
        do { try tls.send(output.bytes) } catch { return end("TLS: \(error)") }
        output = ByteWriter()
        lastSent = MonotonicClock.now()
        sendRecords()
    }

    private func sendRecords() {
        let records = tls.takeOutput()
        if !records.isEmpty { stream.send(records) }
    }

    // MARK: Input

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        if peer != nil { lastHeard = MonotonicClock.now() }
        do {
            try tls.receive(UnsafeRawBufferPointer(bytes), into: &input)
            sendRecords()
            let consumed = try input.withUnsafeBytes(parse)
            if consumed > 0 { input = Array(input[consumed...]) }
        } catch let refusal as RegionHandshake.Refusal {
            HandshakeFrame.refusal(refusal.reason).encode(into: &output)
            flush()
            end(refusal.reason, isRefusal: true)
        } catch let error as OpenSSLError {
            // The alert tells the other end what is wrong.
            sendRecords()
            end(explained("TLS: \(error)"), isRefusal: true)
        } catch {
            end(explained("invalid data: \(error)"))
        }
        return bytes.count
    }

    private func parse(_ bytes: UnsafeRawBufferPointer) throws -> Int {
        var consumed = 0
        while !hasEnded {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[consumed...])
            guard let size = try frameSize(at: rest), size <= rest.count else { break }
            consumed += size
            if let peer {
                let message = rest[RegionConnection.prefixBytes..<size]
                if !message.isEmpty { try links.deliver(Array(message), from: peer.node) }
            } else {
                let frame = UnsafeRawBufferPointer(rebasing: rest[..<size])
                try shakeHands(HandshakeFrame(decoding: frame, version: links.settings.version))
            }
        }
        return consumed
    }

    private func frameSize(at start: UnsafeRawBufferPointer) throws(DecodeError) -> Int? {
        guard peer != nil else { return try HandshakeFrame.size(at: start) }
        guard start.count >= RegionConnection.prefixBytes else { return nil }
        var reader = ByteReader(start)
        let (length, limit) = (Int(try reader.read(UInt32.self)), links.settings.messageLimit)
        guard length <= limit else { throw .tooLong(field: "message", length: length, limit: limit) }
        return RegionConnection.prefixBytes + length
    }

    private func shakeHands(_ frame: HandshakeFrame) throws {
        if case .refusal(let reason) = frame { return end("refused: \(MeshLink.printable(reason))") }
        try handshake.receive(frame, channel: tls.binding(), isLocal: links.isLocal)?.encode(into: &output)
        flush()
        guard let peer, !hasEnded else { return }
        lastHeard = MonotonicClock.now()
        links.established(self, with: peer)
    }

    // MARK: End

    /// Other servers fail a handshake in many ways, none of which points to the cause.
    private func explained(_ reason: String) -> String {
        guard peer == nil, role == .dialler else { return reason }
        return "\(reason) (is this a region_port, and do both clusters have the same region.tls_ca?)"
    }

    func end(_ reason: String, isRefusal: Bool = false) {
        guard !hasEnded else { return }
        hasEnded = true
        // Otherwise, the kernel could deliver stale messages when the network returns.
        if isRefusal { stream.finish() } else { stream.discard() }
        links.ended(self, reason, isRefusal: isRefusal)
    }

    func writabilityChanged(_ isWritable: Bool) {}
    func closed(_ reason: StreamCloseReason) { end(explained(reason.description)) }
}
