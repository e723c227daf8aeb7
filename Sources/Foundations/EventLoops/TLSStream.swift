import Locks
import Primitives
import Synchronization
import SystemOpenSSL

/// The certificates presented to clients. They can be rotated at any time, which affects new connections.
package final class ClientTLS: Sendable {
    private let context: RankedLock<TLSContext>
    /// Remote clients must use TLS.
    let isRequired: Bool
    private let begun = Atomic<UInt64>(0)
    private let rejected = Atomic<UInt64>(0)

    package init(_ context: TLSContext, isRequired: Bool) {
        self.context = RankedLock(.registry, context)
        self.isRequired = isRequired
    }

    package func use(_ context: TLSContext) { self.context.withLock { $0 = context } }
    package var current: TLSContext { context.withLock { $0 } }

    package var handshakes: UInt64 { begun.load(ordering: .relaxed) }
    /// The handshakes in which one side has rejected the other's certificate.
    package var certificateErrors: UInt64 { rejected.load(ordering: .relaxed) }

    fileprivate func countHandshake() { begun.add(1, ordering: .relaxed) }

    fileprivate func count(_ error: OpenSSLError) {
        if error.reason.contains("certificate") || error.reason.contains("unknown ca") {
            rejected.add(1, ordering: .relaxed)
        }
    }
}

/// A client connection that detects TLS from its first byte. A TLS handshake starts with 22, which no HTTP request or
/// RESP command does, so TLS and plaintext clients can share a port.
///
/// Confined to its shard's loop.
package final class TLSStream: ByteStreamOutput, ByteStreamHandler, @unchecked Sendable {
    private enum Security {
        /// Nothing was received yet.
        case unknown
        case plain
        case encrypted(TLSSession)
    }

    private static let handshake: UInt8 = 22

    private let stream: ByteStream
    private let tls: ClientTLS
    /// The response to a plaintext client if TLS is required.
    private let refusal: [UInt8]
    private var security = Security.unknown
    private var handler: (any ByteStreamHandler)?
    /// Decrypted input that the handler has not consumed.
    private var input: ArraySlice<UInt8> = []
    private var isPaused = false
    private var isOffering = false
    /// The input will be offered in a later task.
    private var isOfferDue = false
    /// Why the connection was closed while the handler was handling input. The handler is notified afterwards.
    private var endedWhileOffering: StreamCloseReason?

    private init(_ stream: ByteStream, _ tls: ClientTLS, refusal: String) {
        self.stream = stream
        self.tls = tls
        self.refusal = Array(refusal.utf8)
    }

    /// Accepts a connection. `accept` gets the stream that the client's handler has to use, and returns the handler.
    package static func accept(
        _ stream: ByteStream,
        _ tls: ClientTLS?,
        refusal: String,
        _ accept: (any ByteStreamOutput) -> (any ByteStreamHandler)?
    ) -> (any ByteStreamHandler)? {
        guard let tls else { return accept(stream) }
        let secure = TLSStream(stream, tls, refusal: refusal)
        secure.handler = accept(secure)
        return secure.handler == nil ? nil : secure
    }

    // MARK: Input

    package func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        switch security {
        case .unknown:
            guard choose(bytes[0]) else { return bytes.count }
            return received(bytes)
        case .plain: return handler?.received(bytes) ?? bytes.count
        case .encrypted(let session):
            if !session.hasPeerEnded { decrypt(UnsafeRawBufferPointer(bytes), session) }
            return bytes.count
        }
    }

    /// Returns false if the connection was closed.
    private func choose(_ first: UInt8) -> Bool {
        if first == TLSStream.handshake {
            // This can only fail if there is no memory.
            guard let session = try? TLSSession(accepting: tls.current) else {
                stream.close()
                return false
            }
            security = .encrypted(session)
            tls.countHandshake()
            return true
        }
        // Local clients may use plaintext: health checks, a proxy, and the command line.
        guard !tls.isRequired || stream.isSocketLocal else {
            stream.write(refusal)
            stream.finish(linger: .seconds(1))
            return false
        }
        security = .plain
        return true
    }

    private func decrypt(_ bytes: UnsafeRawBufferPointer, _ session: TLSSession) {
        var plain = Array(input)
        input = []
        do throws(OpenSSLError) {
            try session.receive(bytes, into: &plain)
        } catch {
            tls.count(error)
            // Sends the TLS alert, if there is one.
            stream.write(session.takeOutput())
            return stream.finish(linger: .seconds(1))
        }
        input = plain[...]
        // If the handler answers at once, the end of the handshake shares its packet.
        offer()
        let rest = session.takeOutput()
        if !rest.isEmpty { stream.send(rest) }
        finishIfEnded()
    }

    /// Many clients send close_notify and keep the connection open until the node sends its own.
    private func finishIfEnded() {
        guard hasPeerEnded || stream.hasEnded else { return }
        guard !owesAnswer else { return stream.endInput() }
        finish(linger: .seconds(1))
        closed(.peer)
    }

    package func willFinish() {
        guard case .encrypted(let session) = security else { return }
        session.end()
        stream.write(session.takeOutput())
    }

    private func offer() {
        guard !isOffering, !isPaused, !input.isEmpty, input.count >= bytesNeeded, let handler else { return }
        var held = input
        input = []
        bytesNeeded = 1
        isOffering = true
        let consumed = held.withUnsafeMutableBytes { handler.received($0) }
        isOffering = false
        if let endedWhileOffering { return closed(endedWhileOffering) }
        guard consumed < held.count, stream.isOpen else { return }
        input = held.dropFirst(consumed)
        if input.count > stream.maxTail, !isPaused { stream.close() }
    }

    package var bytesNeeded: Int {
        get { isEncrypted ? needed : stream.bytesNeeded }
        set { if isEncrypted { needed = newValue } else { stream.bytesNeeded = newValue } }
    }
    private var needed = 1

    package var isEncrypted: Bool { if case .encrypted = security { true } else { false } }

    package func pauseReading() {
        isPaused = true
        stream.pauseReading()
    }

    package func resumeReading() {
        isPaused = false
        guard !input.isEmpty else { return stream.resumeReading() }
        guard !isOfferDue else { return }
        // Done in a separate task, because the caller may be in the middle of changing its own state. The socket is not
        // read before that: if the handler consumes little at a time, the peer's input would accumulate here.
        isOfferDue = true
        stream.shard.loop.execute {
            self.isOfferDue = false
            self.offer()
            if !self.isPaused { self.stream.resumeReading() }
            self.finishIfEnded()
        }
    }

    package var hasEnded: Bool { stream.hasEnded && !isOfferDue && !isOffering }
    private var hasPeerEnded: Bool {
        guard case .encrypted(let session) = security else { return false }
        return session.hasPeerEnded
    }
    package var owesAnswer: Bool { isOfferDue || handler?.owesAnswer == true }

    // MARK: Output

    package var queuedBytes: Int { stream.queuedBytes }
    package var sendQueueBytes: Int { stream.sendQueueBytes }
    package var hasFailedWrite: Bool { stream.hasFailedWrite }
    package var isFromLoopback: Bool { stream.isFromLoopback }
    package var peerAddress: String { stream.peerAddress }
    package var peerIP: IPAddress? { stream.peerIP }

    package func write(_ bytes: [UInt8]) {
        // A connection that is refused before its first byte is closed silently, because the client may speak TLS.
        if case .unknown = security { return }
        guard case .encrypted(let session) = security else { return stream.write(bytes) }
        do throws(OpenSSLError) {
            try session.send(bytes)
            stream.write(session.takeOutput())
        } catch {
            stream.close()
        }
    }

    package func flush() { stream.flush() }
    package func setSendTimeout(_ timeout: Interval) { stream.setSendTimeout(timeout) }

    package func send(_ bytes: [UInt8]) {
        if case .plain = security { return stream.send(bytes) }
        write(bytes)
        stream.flush()
    }

    package func send(copying bytes: UnsafeRawBufferPointer) {
        if case .plain = security { stream.send(copying: bytes) } else { send([UInt8](bytes)) }
    }

    package func flushAtEndOfTurn() { stream.flushAtEndOfTurn() }

    // MARK: End

    package func close() { stream.close() }

    package func finish(linger: Interval) {
        willFinish()
        stream.finish(linger: linger)
    }

    package func writabilityChanged(_ isWritable: Bool) { handler?.writabilityChanged(isWritable) }

    package func closed(_ reason: StreamCloseReason) {
        guard !isOffering else {
            endedWhileOffering = reason
            return
        }
        let ended = handler
        handler = nil
        ended?.closed(reason)
    }
}
