/// The reason why a stream was closed.
package enum StreamCloseReason: Equatable, Sendable, CustomStringConvertible {
    /// This side closed it.
    case local
    /// The peer closed it (FIN).
    case peer
    /// The incomplete input exceeded its limit.
    case tailOverflow
    /// The socket failed, for example by a reset or a timeout of the kernel. Contains the system's message.
    case failed(String)

    package var description: String {
        switch self {
        case .local: "closed by this side"
        case .peer: "closed by the peer"
        case .tailOverflow: "incomplete input exceeds the size limit"
        case .failed(let reason): reason
        }
    }
}

/// Handles the input of a connection. All methods are called on the same thread.
package protocol ByteStreamHandler: AnyObject {
    /// Called with all bytes that were not consumed so far, in order. Returns how many bytes were consumed. The others
    /// are passed again when more have arrived and there are at least `bytesNeeded`. The memory may be modified (to
    /// unmask in place), and is only valid during the call.
    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int

    /// Called when the peer has sent its last byte, but may still read. If true, the stream stays open for pending
    /// answers, and for input that is still in the kernel. The handler must then finish the stream.
    var owesAnswer: Bool { get }

    /// The peer has closed its side, and all output was sent. This is the last chance to write before the stream is
    /// finished.
    func willFinish()

    /// The queued output has exceeded the high-water mark (false), or has fallen below the low-water mark again (true).
    func writabilityChanged(_ isWritable: Bool)

    /// The last call. The stream then releases its handler.
    func closed(_ reason: StreamCloseReason)
}

extension ByteStreamHandler {
    package var owesAnswer: Bool { false }
    package func willFinish() {}
}

/// The operations of a handler on its connection, which is a socket or part of the simulator.
package protocol ByteStreamOutput: AnyObject {
    /// The handler cannot do anything with fewer bytes than this, and should not be called before they have arrived.
    /// Reset to 1 before each call.
    var bytesNeeded: Int { get set }
    /// Bytes that were written but not accepted by the kernel yet.
    var queuedBytes: Int { get }
    /// Bytes in the kernel that the peer has not acknowledged (Send-Q). Costs a system call.
    var sendQueueBytes: Int { get }
    /// Whether the kernel has refused output with a permanent error.
    var hasFailedWrite: Bool { get }

    /// Whether the peer has sent its last byte, and the handler was offered all input.
    var hasEnded: Bool { get }
    /// Whether the peer is on the same machine.
    var isFromLoopback: Bool { get }
    /// The peer's IP address. Empty if the peer has none.
    var peerAddress: String { get }
    /// The same as a number, or nil.
    var peerIP: IPAddress? { get }
    /// Whether the peer speaks TLS with this node.
    var isEncrypted: Bool { get }

    /// Queues bytes for the next flush. Does nothing if the stream is closed.
    func write(_ bytes: [UInt8])
    /// Passes all queued bytes to the kernel.
    func flush()
    /// Writes bytes and flushes. If the kernel accepts all of them at once, no other reference to the array is kept.
    func send(_ bytes: [UInt8])
    /// The same for lent bytes. Only what has to wait is copied to an array.
    func send(copying bytes: UnsafeRawBufferPointer)
    /// Flushes once at the end of this turn, even if it is called several times.
    func flushAtEndOfTurn()

    /// Stops reading from the socket, so that the peer must stop sending.
    func pauseReading()
    func resumeReading()

    /// Breaks the connection if the peer's machine does not acknowledge output for this long.
    func setSendTimeout(_ timeout: Interval)

    /// Closes the connection. Output that the kernel has not accepted yet is lost.
    func close()
    /// Closes the connection after all output was sent: sends FIN, ignores further input, and closes when the peer
    /// does, or after `linger`. An immediate close could reset the connection before the peer has read the last output.
    func finish(linger: Interval)
}

extension ByteStreamOutput {
    package var sendQueueBytes: Int { 0 }
    package var hasFailedWrite: Bool { false }
    package var peerAddress: String { "" }
    package var peerIP: IPAddress? { IPAddress(peerAddress) }
    package var isEncrypted: Bool { false }
    package func setSendTimeout(_ timeout: Interval) {}

    package func send(copying bytes: UnsafeRawBufferPointer) {
        write([UInt8](bytes))
        flush()
    }
}
