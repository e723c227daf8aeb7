import Primitives
import RESP

/// One connection's pending output, and the detection of slow clients.
struct ClientOutput {
    /// CLIENT REPLY.
    enum ReplyMode {
        case on
        case off
        /// The reply to the next command is not sent.
        case skipNext
        case skip
    }

    /// What is written at the end of the turn, ahead of the messages in the connection's list.
    private(set) var bytes = OutputBuffer()
    /// Messages that are held back until a reply is complete.
    private var held: [UInt8] = []
    private(set) var isHolding = false
    private var replyMode = ReplyMode.on

    /// The writability that the stream last reported.
    private(set) var isWritable = true
    private var softLimitSince: Instant?
    /// The size of unread push messages other than Pub/Sub messages.
    private var pushedBytes = 0
    /// How many bytes the last sweeps found unread, and since when.
    private var unread = (bytes: 0, since: Instant.zero)
    private var isSlow = false

    /// Output of this size is not sent together with that of other connections, so it need not wait for them.
    private static var long: Int { 16 << 10 }
    /// Up to this size, the memory of long replies passes from one connection of a shard to the next.
    static var sharedMax: Int { 256 << 10 }

    var isLong: Bool { bytes.count >= ClientOutput.long }

    @inline(__always) mutating func append(_ more: UnsafeRawBufferPointer) { bytes.append(more) }

    mutating func append(_ more: [UInt8]) {
        // Copying a reply of many megabytes would stall the shard's other connections.
        if bytes.isEmpty, more.count > 64 << 10 { bytes = OutputBuffer(more) } else { bytes.append(more) }
    }

    /// Long bytes are moved instead of copied. `more` must be emptied afterwards.
    @inline(__always)
    mutating func append(taking more: inout OutputBuffer) {
        guard bytes.isEmpty, more.count >= ClientOutput.long else { return more.withUnsafeBytes { bytes.append($0) } }
        swap(&bytes, &more)
    }

    mutating func append(integer: Int) {
        var writer = RESPWriter()
        swap(&writer.buffer, &bytes)
        writer.integer(integer)
        swap(&writer.buffer, &bytes)
    }

    /// Returns what has to be written. `wasWritten` may get it back.
    @inline(__always) mutating func take() -> OutputBuffer { exchange(&bytes, with: OutputBuffer()) }

    /// Keeps the memory of output that the stream has no reference to. Large memory becomes `spare` if that is smaller.
    @inline(__always)
    mutating func wasWritten(_ written: consuming OutputBuffer, spare: inout OutputBuffer) {
        if isWritable { pushedBytes = 0 }
        written.truncate(to: 0)
        if written.capacity <= 4096 {
            if bytes.isEmpty { bytes = written }
        } else if written.capacity > spare.capacity {
            spare = written
        }
    }

    mutating func discard() { (bytes, held) = (OutputBuffer(), []) }

    // MARK: CLIENT REPLY

    var wantsReply: Bool { replyMode == .on || replyMode == .skipNext }
    /// True if the reply to this one command is left out.
    var skipsReply: Bool { replyMode == .skip }

    mutating func setReplyMode(_ mode: ReplyMode) {
        if mode != .skipNext || replyMode != .off { replyMode = mode }
    }

    /// Called when a command was answered.
    mutating func passReply() {
        switch replyMode {
        case .skipNext: replyMode = .skip
        case .skip: replyMode = .on
        case .on, .off: break
        }
    }

    // MARK: Holding messages back

    mutating func beginHolding() { isHolding = true }

    /// Returns false if more is held back than the limit allows.
    mutating func hold(_ message: [UInt8], _ limit: RESPSettings.OutputLimit) -> Bool {
        assert(isHolding, "the message would never be written")
        held.append(contentsOf: message)
        return limit.hard == 0 || UInt64(held.count) <= limit.hard
    }

    /// Returns the messages that were held back.
    mutating func endHolding() -> [UInt8] {
        isHolding = false
        defer { held = [] }
        return held
    }

    // MARK: Slow readers

    mutating func setWritable(_ isWritable: Bool) {
        self.isWritable = isWritable
        guard isWritable else { return }
        softLimitSince = nil
        pushedBytes = 0
    }

    /// Counts an unsolicited push message.
    mutating func countPush(_ size: Int) { pushedBytes += size }

    /// Called about once a second with the number of bytes that the kernel has not taken.
    mutating func noteUnread(_ count: Int, at now: Instant) {
        if count != unread.bytes { unread = (count, now) }
    }

    /// Replies only count towards the hard limit once the client has stopped reading, because backpressure already
    /// bounds them. Push messages keep coming, so they always count.
    ///
    /// - Parameters:
    ///   - waiting: the bytes in the stream, and those that are about to be written.
    ///   - isListener: the client is a subscriber or a monitor.
    mutating func exceeds(_ limit: RESPSettings.OutputLimit, waiting: Int, isListener: Bool, at now: Instant) -> Bool {
        let queued = UInt64(waiting + held.count)
        let isStuck = now - unread.since >= .seconds(60) && unread.bytes > 0
        let counted = isListener || isStuck ? queued : UInt64(pushedBytes)
        if limit.hard > 0, counted > limit.hard { return true }
        guard limit.soft > 0, queued > limit.soft else {
            softLimitSince = nil
            return false
        }
        let since = softLimitSince ?? now
        softLimitSince = since
        return now - since >= .seconds(limit.seconds)
    }

    /// Records that the client reads too slowly. Returns true the first time, so that it is counted once.
    mutating func markSlow() -> Bool {
        defer { isSlow = true }
        return !isSlow
    }
}
