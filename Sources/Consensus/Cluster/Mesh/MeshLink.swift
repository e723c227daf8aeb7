import Detours
import EventLoops
import NIOCore
import Primitives
import SystemOpenSSL

/// One connection of the mesh, from its first byte to its end. The mesh decides whether it becomes a link.
///
/// Must only be used on the mesh's loop.
final class MeshLink: ByteStreamHandler {
    enum State: Equatable {
        case awaitingHello
        case awaitingProof
        case awaitingReady
        /// Registered with the mesh. Messages can be sent and received.
        case established
        case ended
    }

    let role: LinkRole
    let stream: ByteStream
    /// The dialled peer's name, or the address of an accepted connection. Used for reasons and logs.
    let address: String
    /// The peer's index in the mesh's list. For an accepted connection, nil before `established`.
    private(set) var expected: Int?
    private(set) var state = State.awaitingHello
    /// The peer's hello. Its content is checked, but not proven before `established`.
    private(set) var peer: Hello?
    /// The peer's proven identity, and the time of the proof. Only valid from `established` on.
    private(set) var node = NodeID(0)
    private(set) var since = Instant.zero
    /// The time of the last message, or nil. Uses the mesh's last tick.
    private(set) var lastMessage: Instant?
    /// When the last byte arrived, which may be part of a large message.
    private var lastInput = Instant.zero
    /// The `DetourFrame` bits that the dialler has set for this connection.
    private var requests: UInt64
    let openedAt = MonotonicClock.now()
    /// Why the connection ended: the reason of this side, the peer's refusal, or the socket's error.
    private(set) var reason: String?
    /// Whether the connection ended with a refusal by either side.
    private(set) var isRefusal = false
    /// Whether the refusal came from a dialler that had not proven that it knows the secret.
    private(set) var isUnauthenticated = false

    private let mesh: Mesh
    /// Set if the mesh has certificates. All data then go through this session.
    private var tls: TLSSession?
    /// Decrypted input that was not consumed yet, and the number of bytes that are needed to continue.
    private var plain: [UInt8] = []
    private var plainNeeded = 1
    /// What both sides prove to know. The dialler chooses it.
    private var secret: [UInt8]
    private var ownHello: [UInt8] = []
    private var peerHello: [UInt8] = []
    /// This node's watermark as the peer remembers it. Not trusted until the peer has sent its proof.
    private var knownWatermark: [UInt8] = []
    private var output: [UInt8] = []
    private var isListed = false
    /// Upper bound for the queued bytes: the size of the stream's queue at the last flush, and everything written since
    /// then. It leaves out only output that was batched with that of other streams and that the kernel did not accept.
    private var queueBound = 0
    /// Messages that wait until the stream's queue is nearly empty.
    private(set) var bulk = BulkLane()
    private var isFeeding = false
    private var isFirstRead = true
    /// While it is lent, the link must neither write to its stream nor use `tls`.
    private var shared: SharedSocket?
    private var isLent = false

    init(mesh: Mesh, stream: ByteStream, role: LinkRole, expected: Int?, address: String, requests: UInt64) {
        self.requests = requests
        self.mesh = mesh
        self.stream = stream
        self.role = role
        self.expected = expected
        self.address = address
        secret = mesh.identity.secret
    }

    var name: String { peer?.name ?? address }
    /// The peer's process. Valid only on an established link.
    var process: DuplicateCheck.Process {
        DuplicateCheck.Process(name: name, node: node, incarnation: peer?.incarnation ?? 0)
    }

    /// Nil unless both sides understand watermarks.
    private var witness: (any MeshWitness)? { (peer?.features ?? 0) & WatermarkFrame.feature == 0 ? nil : mesh.witness }

    var path: Route.Path { requests & DetourFrame.tunnelled == 0 ? .direct : .detour }
    /// See `Route`.
    var heard: Instant? { lastMessage == nil ? nil : lastInput }
    var supportsDetours: Bool { (peer?.features ?? 0) & DetourFrame.feature != 0 && mesh.settings.detourAfter != nil }
    var isPadded: Bool { supportsDetours && requests & DetourFrame.padded != 0 }

    // MARK: Handshake

    /// Starts the handshake. The dialler sends the first message.
    func begin() {
        if let context = mesh.settings.tls {
            do throws(OpenSSLError) {
                let session =
                    role == .dialler
                    ? try TLSSession(connecting: context) : try TLSSession(accepting: context)
                tls = session
                if role == .dialler { withTLS(session) { session throws(OpenSSLError) in try session.start() } }
            } catch {
                return reset("TLS: \(error)")
            }
        }
        if role == .dialler { sendHello() }
    }

    private func sendHello() {
        guard var hello = mesh.makeHello() else { return refuse("no randomness for a nonce") }
        if role == .dialler { hello.features |= requests }
        ownHello = HandshakeFrame.hello(hello).encoded()
        sendNow(ownHello)
    }

    private func sendNow(_ bytes: [UInt8]) {
        write(bytes)
        stream.flush()
    }

    /// Passes bytes to the stream, encrypted if the link uses TLS.
    private func write(_ bytes: [UInt8]) {
        reclaim()
        if let tls {
            withTLS(tls) { tls throws(OpenSSLError) in try tls.send(bytes) }
        } else {
            writeRaw(bytes)
        }
    }

    private func writeRaw(_ bytes: [UInt8]) {
        mesh.count(self) { $0.bytesOut += UInt64(bytes.count) }
        stream.write(bytes)
    }

    /// Tells the peer the reason, then closes the connection.
    func refuse(_ why: String) {
        guard state != .ended, state != .established else { return }
        reason = why
        isRefusal = true
        state = .ended
        sendNow(HandshakeFrame.refusal(why).encoded())
        stream.finish()
        mesh.handshakeEnded(self)
    }

    /// Tells a dialler that considers the link to be up that this node's disk went back, then closes the connection.
    private func disown(_ why: String) {
        reason = why
        state = .ended
        var frame = ByteWriter()
        WatermarkFrame.encode([], into: &frame)
        sendNow(frame.bytes)
        stream.finish()
        mesh.handshakeEnded(self)
    }

    /// Closes the connection without telling the peer a reason.
    func reset(_ why: String) {
        guard state != .ended else { return }
        let wasEstablished = state == .established
        reason = why
        state = .ended
        stream.close()
        if wasEstablished { mesh.linkEnded(self, why) } else { mesh.handshakeEnded(self) }
    }

    private func take(_ frame: HandshakeFrame, _ bytes: UnsafeRawBufferPointer) {
        switch (state, frame) {
        case (_, .refusal(let why)):
            reason = "refused by the peer: \(MeshLink.printable(why))"
            isRefusal = true
            isUnauthenticated = role == .acceptor && state != .awaitingReady
            state = .ended
            stream.close()
            mesh.handshakeEnded(self)
        case (.awaitingHello, .hello(let hello)):
            peer = hello
            peerHello = [UInt8](bytes)
            if role == .acceptor { requests = hello.features & (DetourFrame.tunnelled | DetourFrame.padded) }
            if let why = mesh.objection(to: hello, on: self) { return refuse(why) }
            if role == .acceptor { sendHello() }
            if let level = mesh.identity.featureLevel, hello.features & Hello.tellsLevel != 0, state != .ended {
                sendNow(HandshakeFrame.level(level).encoded())
            }
            if role == .dialler, state != .ended { sendProof() }
            if state == .awaitingHello { state = .awaitingProof }
        case (.awaitingProof, .proof(let code)):
            guard accepts(proof: code) else {
                return refuse("the cluster secret of '\(name)' is not this node's")
            }
            if let why = mesh.objectionToProven(self) { return refuse(why) }
            if let witness, let peer { write(HandshakeFrame.watermark(witness.mark(of: peer.node)).encoded()) }
            if role == .acceptor {
                sendProof()
                if state == .awaitingProof { state = .awaitingReady }
            } else {
                if let why = witness?.objection(toOwn: knownWatermark, knownBy: name) { return refuse(why) }
                if mesh.paths.isNeedless(self, in: mesh) { return reset("the other link works again") }
                sendNow(HandshakeFrame.ready.encoded())
                establish()
            }
        case (.awaitingReady, .ready):
            // Another link may have been established since the proof. The dialler already considers this one to be up,
            // so it is too late for a refusal.
            if let why = mesh.objectionToProven(self) { return reset(why) }
            if let why = witness?.objection(toOwn: knownWatermark, knownBy: name) { return disown(why) }
            if mesh.winsTie(against: self) { return reset("both nodes dialled at once") }
            establish()
        case (_, .watermark(let watermark))
        where witness != nil && state == (role == .dialler ? .awaitingProof : .awaitingReady):
            knownWatermark = watermark
        case (.awaitingProof, .padding) where isPadded: break
        case (.awaitingProof, .level(let level)): peer?.featureLevel = level
        default: refuse("a handshake message out of order")
        }
    }

    // MARK: TLS

    var tlsVersion: String? { tls?.version }

    /// Runs `body`, sends the session's output, and ends the link if there was an error.
    private func withTLS(_ tls: TLSSession, _ body: (TLSSession) throws(OpenSSLError) -> Void) {
        var failure: OpenSSLError?
        do throws(OpenSSLError) {
            try body(tls)
        } catch {
            failure = error
        }
        // Also send the alert that tells the peer about an error.
        let output = tls.takeOutput()
        if !output.isEmpty { writeRaw(output) }
        if let failure { endTLS("TLS: \(failure)") }
    }

    private func endTLS(_ why: String) {
        guard state != .established else { return reset(why) }
        guard state != .ended else { return }
        reason = why
        isRefusal = true
        state = .ended
        stream.finish()
        mesh.handshakeEnded(self)
    }

    private func receivedTLS(_ tls: TLSSession, _ bytes: UnsafeRawBufferPointer) {
        mesh.count(self) { $0.bytesIn += UInt64(bytes.count) }
        reclaim()
        withTLS(tls) { tls throws(OpenSSLError) in try tls.receive(bytes, into: &plain) }
        stream.flush()
        lendIfIdle()
        guard state != .ended, plain.count >= plainNeeded else { return }
        var held = plain
        plain = []
        let consumed = held.withUnsafeMutableBytes { parse($0) }
        plainNeeded = stream.bytesNeeded
        stream.bytesNeeded = 1
        guard consumed < held.count else { return }
        plain = consumed == 0 ? held : Array(held[consumed...])
        if plain.count > stream.maxTail { reset(StreamCloseReason.tailOverflow.description) }
    }

    /// Whether a connection begins with a TLS record that contains a handshake or an alert (RFC 8446, 5.1). As a frame
    /// of this handshake, these bytes would mean a length above the limit.
    private static func isTLS(_ bytes: UnsafeMutableRawBufferPointer) -> Bool {
        (bytes[0] == 22 || bytes[0] == 21) && bytes[1] == 3
    }

    /// Refuses the peer because only one side uses TLS.
    private func refuseOther() {
        if tls == nil { return refuse("it speaks TLS and this node does not: [mesh] tls_certificate is not set here") }
        tls = nil
        if role == .dialler {
            endTLS("the peer does not speak TLS, as [mesh] tls_certificate asks for")
        } else {
            refuse("this node speaks TLS only: [mesh] tls_certificate is set here")
        }
    }

    private func sendProof() {
        guard let code = proof(of: role) else { return refuse("the proof could not be computed") }
        let count = isPadded ? DetourFrame.paddingBytes / HandshakeFrame.limit + 1 : 0
        sendNow(
            repeatElement(HandshakeFrame.padding.encoded(), count: count).joined()
                + HandshakeFrame.proof(code).encoded()
        )
    }

    private func accepts(proof code: [UInt8]) -> Bool {
        func matches() -> Bool { proof(of: role.other).map { Digest.constantTimeEqual(code, $0) } ?? false }
        if matches() { return true }
        guard role == .acceptor, !mesh.identity.secondarySecret.isEmpty else { return false }
        secret = mesh.identity.secondarySecret
        return matches()
    }

    private func proof(of prover: LinkRole) -> [UInt8]? {
        try? prover.proof(
            secret: secret,
            channel: tls?.binding() ?? [],
            diallerHello: role == .dialler ? ownHello : peerHello,
            acceptorHello: role == .dialler ? peerHello : ownHello
        )
    }

    private func establish() {
        guard let peer, let index = mesh.peerIndex(named: peer.name) else { return reset("no hello") }
        state = .established
        expected = index
        node = peer.node
        since = MonotonicClock.now()
        stream.maxTail = mesh.settings.maxFrame
        ownHello = []
        peerHello = []
        mesh.linkEstablished(self)
    }

    /// Removes control characters from a peer's text before it is logged.
    static func printable(_ text: String) -> String {
        String(String.UnicodeScalarView(text.unicodeScalars.map { $0.value < 32 || $0.value == 127 ? " " : $0 }))
    }

    // MARK: Messages

    /// Bytes that are queued for the peer, without the bulk lane.
    var queuedBytes: Int { output.count + stream.queuedBytes }

    /// Queues messages, which are sent at the end of this turn. Returns false if one of them was dropped because it is
    /// larger than a frame may be.
    func send(_ batch: FrameBatch) -> Bool {
        let maxFrame = mesh.settings.maxFrame
        var (start, end, count) = (0, 0, 0)
        var (isComplete, checksOrder) = (true, !bulk.isEmpty)
        // Consecutive live frames are queued together.
        func queueLive() {
            guard count > 0, state == .established else { return }
            batch.bytes.withUnsafeBytes { output += UnsafeRawBufferPointer(rebasing: $0[start..<end]) }
            admit(messages: count, size: end - start)
            (start, count) = (end, 0)
        }
        for frame in batch.frames {
            if frame.lane == .live, frame.size <= maxFrame, !(checksOrder && bulk.holdsBack(frame.appendGroup)) {
                end += frame.size
                count += 1
                if end - start >= MeshLink.largeOutput { queueLive() }
                continue
            }
            queueLive()
            let range = end..<(end + frame.size)
            (start, end, checksOrder) = (range.upperBound, range.upperBound, true)
            if frame.size > maxFrame {
                isComplete = false
            } else if state == .established {
                sendBulk(Array(batch.bytes[range]), group: frame.appendGroup)
            }
        }
        queueLive()
        return isComplete
    }

    /// This much output is passed to the stream before the turn ends.
    private static let largeOutput = 256 << 10

    /// Applies the link's limits to the live messages that were just added to `output`.
    private func admit(messages: Int, size: Int) {
        queueBound += size
        mesh.count(self) { $0.messagesOut += UInt64(messages) }
        if queueBound > mesh.settings.maxQueue {
            queueBound = queuedBytes
            if queueBound > mesh.settings.maxQueue {
                mesh.count(self) { $0.overflows += 1 }
                return reset("the outbound queue is above \(mesh.settings.maxQueue) bytes")
            }
        }
        if output.count >= MeshLink.largeOutput { handOver() }
        list()
    }

    /// Queues this node's watermark, if the peer supports watermarks.
    func send(watermark: [UInt8]) {
        guard state == .established, witness != nil else { return }
        output.write { WatermarkFrame.encode(watermark, into: &$0) }
        list()
    }

    func send(_ frame: DetourFrame) {
        guard state == .established, supportsDetours else { return }
        let before = output.count
        output.write { frame.encode(into: &$0) }
        admit(messages: 1, size: output.count - before)
    }

    private func sendBulk(_ frame: [UInt8], group: GroupID?) {
        guard bulk.bytes + frame.count <= mesh.settings.maxBulkQueue else {
            // Drop the message. A reset of the link would also lose votes and live messages.
            return mesh.count(self) { $0.bulkDropped += 1 }
        }
        bulk.append(frame, group: group)
        list()
    }

    /// Has the link flushed at the end of this turn.
    func list() {
        guard !isListed else { return }
        reclaim()
        isListed = true
        mesh.listForFlush(self)
    }

    private func handOver() {
        guard output.count > 0 else { return }
        write(output)
        // Do not keep the buffer of a single huge message.
        output.removeAll(keepingCapacity: output.capacity <= 1 << 20)
    }

    /// Sends everything that was queued in this turn with one system call.
    func flush() {
        isListed = false
        guard state == .established else { return }
        assert(!isLent, "a link with output has its socket")
        if tls == nil, output.count > 0 {
            // The bytes are only copied if the kernel does not accept them immediately. The stream may ask for bulk
            // messages during this call.
            var bytes: [UInt8] = []
            swap(&bytes, &output)
            mesh.count(self) { $0.bytesOut += UInt64(bytes.count) }
            stream.send(bytes)
            if output.count == 0, bytes.capacity <= 1 << 20 {
                bytes.removeAll(keepingCapacity: true)
                output = bytes
            }
        } else {
            handOver()
            stream.flush()
        }
        if !bulk.isEmpty, !isFeeding { feedBulk() }
        queueBound = stream.queuedBytes
    }

    /// Passes bulk messages to the stream while little is queued there (up to `MeshSettings.bulkAhead`, the stream's
    /// high-water mark), but only a limited amount per turn of the loop. The stream reports when it is writable again.
    func feedBulk() {
        isFeeding = false
        guard state == .established else { return }
        // Pass on live messages first. One of them may be an append that must come before a bulk append of its group.
        handOver()
        var budget = MeshLink.bulkBytesPerTurn
        while budget > 0, stream.isWritable, let frame = bulk.next() {
            let size = frame.count
            budget -= size
            queueBound += size
            mesh.count(self) {
                $0.messagesOut += 1
                $0.bulkMessagesOut += 1
                $0.bulkBytesOut += UInt64(size)
            }
            write(frame)
            stream.flush()
        }
        if !bulk.isEmpty, stream.isWritable { feedSoon() }
    }

    private func feedSoon() {
        guard !isFeeding else { return }
        isFeeding = true
        mesh.feedSoon(self)
    }

    private static let bulkBytesPerTurn = 1 << 20

    // MARK: Lending the socket

    func beginSharing(onFull: @escaping @Sendable () -> Void) -> SharedSocket? {
        shared = SharedSocket(stream.number, tls: tls, onFull: onFull)
        return shared
    }

    func endSharing() {
        reclaim()
        shared.take()?.close()
    }

    func lendIfIdle() {
        guard let shared, !isLent, !isListed, bulk.isEmpty, stream.hasSentAll() else { return }
        assert(output.count == 0, "a link with output is listed")
        isLent = true
        shared.lend()
    }

    private func reclaim() {
        guard isLent, let usage = shared?.reclaim() else { return }
        isLent = false
        mesh.count(self) {
            $0.messagesOut += usage.messages
            $0.bytesOut += usage.bytes
        }
        queueBound += usage.unsent.count
        if !usage.unsent.isEmpty { stream.write(usage.unsent) }
    }

    // MARK: ByteStreamHandler

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        if isFirstRead {
            guard bytes.count >= 2 else {
                stream.bytesNeeded = 2
                return 0
            }
            if role == .acceptor, bytes.starts(with: Tunnels.magic) { return enterTunnel(bytes) }
            isFirstRead = false
            if MeshLink.isTLS(bytes) != (tls != nil) {
                refuseOther()
                return bytes.count
            }
        }
        lastInput = MonotonicClock.now()
        guard let tls else { return parse(bytes) }
        receivedTLS(tls, UnsafeRawBufferPointer(bytes))
        return bytes.count
    }

    /// The connection is meant for another node.
    private func enterTunnel(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        let size = Tunnels.magic.count + Tunnels.ticketBytes
        guard bytes.count >= size else {
            stream.bytesNeeded = size
            return 0
        }
        if mesh.openTunnel(for: self, ticket: [UInt8](bytes[Tunnels.magic.count..<size])) {
            state = .ended
        } else {
            reset("bad handshake: the ticket for a tunnel is not valid")
        }
        return size
    }

    private func parse(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        var place = 0
        do throws(DecodeError) {
            while state != .ended {
                let rest = UnsafeRawBufferPointer(rebasing: bytes[place...])
                let isHandshake = state != .established
                let size =
                    isHandshake
                    ? try HandshakeFrame.size(at: rest)
                    : try PeerFrame.size(at: rest, limit: mesh.settings.maxFrame)
                guard let size, rest.count >= size else {
                    stream.bytesNeeded = size ?? (isHandshake ? HandshakeFrame.prefixBytes : PeerFrame.prefixBytes)
                    break
                }
                let frame = UnsafeRawBufferPointer(rebasing: rest[..<size])
                guard isHandshake || isForLink(tag: frame[PeerFrame.prefixBytes]) else {
                    place += try deliverMessages(in: rest)
                    continue
                }
                place += size
                if tls == nil { mesh.count(self) { $0.bytesIn += UInt64(size) } }
                if isHandshake {
                    take(try HandshakeFrame(decoding: frame, version: mesh.identity.protocolVersion), frame)
                } else if frame[PeerFrame.prefixBytes] == WatermarkFrame.tag {
                    let watermark = frame[(PeerFrame.prefixBytes + 1)...].prefix(WatermarkFrame.limit)
                    witness?.hear([UInt8](watermark), from: node)
                } else {
                    let content = UnsafeRawBufferPointer(rebasing: frame[PeerFrame.prefixBytes...])
                    mesh.paths.receive(try DetourFrame(decoding: content), on: self, in: mesh)
                }
            }
        } catch {
            // Before the proof, the peer may be anyone, so do not echo anything back to it.
            reset("bad \(state == .established ? "message" : "handshake"): \(error)")
        }
        return state == .ended ? bytes.count : place
    }

    @inline(__always)
    private func isForLink(tag: UInt8) -> Bool {
        tag == WatermarkFrame.tag && witness != nil || tag == DetourFrame.tag && supportsDetours
    }

    /// Passes on the complete messages at the start of the input, and returns their size.
    private func deliverMessages(in input: UnsafeRawBufferPointer) throws(DecodeError) -> Int {
        var run = FrameRun(in: input, limit: mesh.settings.maxFrame) { isForLink(tag: $0) }
        defer {
            let bytes = tls == nil ? run.takenBytes : 0
            mesh.count(self) {
                $0.bytesIn += UInt64(bytes)
                $0.messagesIn += UInt64(run.takenFrames)
            }
        }
        while !run.isEmpty, state != .ended { try mesh.onMessages(&run, node) }
        lastMessage = mesh.now
        return run.takenBytes
    }

    /// May also be called during a write.
    func writabilityChanged(_ isWritable: Bool) {
        if isWritable, !bulk.isEmpty { feedSoon() }
    }

    func closed(_ why: StreamCloseReason) {
        guard state != .ended else { return }
        let wasEstablished = state == .established
        reason = why.description
        state = .ended
        if wasEstablished { mesh.linkEnded(self, why.description) } else { mesh.handshakeEnded(self) }
    }
}
