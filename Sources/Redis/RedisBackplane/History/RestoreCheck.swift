import Primitives
import RESP

/// Tells a restart from a restore on a server that syncs every write. The node keeps writing the time to a key of its
/// own. If the last such *receipt* is gone after a restart, the server's files have been replaced with older ones.
struct RestoreCheck {
    struct Receipt {
        fileprivate let key: RESPArgument
        fileprivate let time: Timestamp
    }

    /// In seconds. A longer outage counts as a restore.
    private static let lifetime: UInt64 = 7 * 86_400

    /// The last one that the server has acknowledged.
    private var receipt: Receipt?

    /// Reads the receipt, if there is one. Pass the reply to `isRestored`.
    var query: RESPCommand? { receipt.map { RESPCommand("MGET", $0.key) } }

    /// An error says nothing about the server's files.
    func isRestored(_ reply: RESPValue?) -> Bool {
        guard let receipt, let stored = reply?.elements?.first else { return false }
        return (stored.text.flatMap { Timestamp($0) } ?? 0) < receipt.time
    }

    func write(_ context: BackplaneContext) {
        guard context.storesMessages, let tag = context.localTag else { return }
        let key = RESPArgument(context.names.receipt(of: context.settings.node) + Array(tag.utf8))
        let command = RESPCommand("SET", key, RESPArgument(context.wall), "EX", RESPArgument(Self.lifetime))
        context.sendOnPublisher(command, for: .receipt(Receipt(key: key, time: context.wall)))
    }

    mutating func onWritten(_ receipt: Receipt, _ reply: RESPValue) {
        if reply.errorText == nil { self.receipt = receipt }
    }
}
