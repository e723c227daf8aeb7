import Primitives
import RESP

/// Tells a restart from a restore on a server that syncs every write. The node keeps writing the time to a key of its
/// own. If the last such *receipt* is gone after a restart, the server's files have been replaced with older ones.
///
/// A backup that has the last receipt looks complete, as when the node was already cut off. That is accepted, because
/// distrusting every silent outage would cost a gap after each power loss.
struct RestoreCheck {
    struct Receipt {
        fileprivate let key: RESPArgument
        fileprivate let time: Timestamp
        fileprivate let sentAt: Instant
    }

    /// In seconds. A longer outage counts as a restore.
    private static let lifetime: UInt64 = 7 * 86_400
    /// A longer time between two ticks counts as a pause of the process.
    private static let pause = Interval.seconds(1)

    /// The last one that the server has acknowledged.
    private var receipt: Receipt?
    /// Nil if the link was down, because no receipt was due then.
    private var lastTick: Instant?
    private var resumedAt = Instant.zero

    mutating func tick(at now: Instant, isUp: Bool) {
        if let lastTick, now - lastTick > Self.pause { resumedAt = now }
        lastTick = isUp ? now : nil
    }

    /// Reads the receipt, if there is one. Pass the reply to `mayBeRestored`.
    var query: RESPCommand? { receipt.map { RESPCommand("MGET", $0.key) } }

    /// A receipt from before a pause proves nothing, because a backup may have been taken during the pause. An error
    /// says nothing about the server's files.
    func mayBeRestored(_ reply: RESPValue?) -> Bool {
        guard let receipt, let stored = reply?.elements?.first else { return false }
        return receipt.sentAt < resumedAt || (stored.text.flatMap { Timestamp($0) } ?? 0) < receipt.time
    }

    func write(_ context: BackplaneContext) {
        guard context.storesMessages, let tag = context.localTag else { return }
        let key = RESPArgument(context.names.receipt(of: context.settings.node) + Array(tag.utf8))
        let command = RESPCommand("SET", key, RESPArgument(context.wall), "EX", RESPArgument(Self.lifetime))
        context.sendOnPublisher(command, for: .receipt(Receipt(key: key, time: context.wall, sentAt: context.now)))
    }

    mutating func onWritten(_ receipt: Receipt, _ reply: RESPValue) {
        if reply.errorText == nil { self.receipt = receipt }
    }
}
