import Primitives

/// How long the replies of a batch may become.
///
/// A batch with `KeyBatch.isResumable` ends before the first command for which there is no room, and its client's node
/// sends the rest again. In other batches, such a command gets an error.
package struct ReplyAllowance: Sendable {
    /// The limit that errors name, and that applies to the calls of scripts.
    let limit: Int
    /// The longest reply to a command or a transaction.
    private let itemBytes: Int
    /// No further long reply is begun once there are this many bytes.
    private var room: Int
    /// A read that does not fit gets no error, because the caller will try again with a larger allowance.
    let isTrial: Bool

    /// Every batch may have replies of this many bytes, so that clients with short ones never notice the others.
    package static let shortBytes = KeyOutcome.keptMax
    package static let unlimited = ReplyAllowance(limit: .max, room: .max)

    /// - Parameters:
    ///   - limit: the longest reply to a command or a transaction.
    ///   - room: the bytes after which no further long reply is begun.
    package init(limit: Int, room: Int) { (self.limit, itemBytes, self.room, isTrial) = (limit, limit, room, false) }

    /// For a first attempt at a read-only batch. It has no replies at all if too few of them fit into `room`.
    package init(limit: Int, trying room: Int) {
        (self.limit, itemBytes, self.room, isTrial) = (limit, min(room, limit), room, true)
    }

    /// True if there is no room for a long reply behind this many bytes.
    func isSpent(at mark: Int) -> Bool { mark >= room }

    /// The limit of the writer for an item whose reply begins at `mark`.
    func end(ofItemAt mark: Int) -> Int { itemBytes == .max ? .max : mark + itemBytes }

    /// Charges the replies of a batch to the entry that it is in.
    mutating func charge(_ bytes: Int) { if bytes > ReplyAllowance.shortBytes, room != .max { room -= bytes } }

    /// A reply was built up to its limit, and then dropped. That took as long as any other reply of this length.
    mutating func exhaust() { room = 0 }
}

/// What it means for a command if its reply is too long.
enum ReplyKind {
    /// It changes nothing, so it can be refused afterwards.
    case read
    /// It returns whole values, for which there is no way to ask in parts. One such reply may have any length.
    case dump
    /// It returns what it removes. The reply takes no more memory than the data did, and is its only copy, so it may
    /// have any length.
    case removal
    /// It may write, and return data that stays where it is.
    case copyingWrite
    /// Any other write.
    case write

    private static let kinds: [Substring: ReplyKind] = [
        ("dump .export", ReplyKind.dump),
        ("lpop rpop lmpop blpop brpop blmpop spop getdel getset hgetdel", .removal),
        ("zpopmin zpopmax zmpop bzpopmin bzpopmax bzmpop", .removal),
        ("getex hgetex lmove lmovem rpoplpush sort georadius georadiusbymember", .copyingWrite),
        ("xreadgroup xclaim xautoclaim eval evalsha fcall .as .sizes .tell", .copyingWrite),
    ].reduce(into: [:]) { kinds, row in for name in row.0.split(separator: " ") { kinds[name] = row.1 } }

    init(command name: String, isReadOnly: Bool) { self = ReplyKind.kinds[name[...]] ?? (isReadOnly ? .read : .write) }

    /// The limit of the writer for a reply that begins at `mark`, within an item that should end at `limit`. A short
    /// reply always fits.
    @inline(__always)
    func end(at mark: Int, within limit: Int) -> Int {
        self == .removal || self == .dump && mark < limit ? .max : max(limit, mark + 512)
    }

    /// The error that replaces a reply that is too long.
    func refusal(limit: Int) -> String {
        let effect = self == .read || self == .dump ? "This read changed nothing" : "The command itself was executed"
        return "ERR reply too long: replies are limited to \(limit) bytes at once, which depends on the node's memory. "
            + "\(effect). Ask for less at a time"
    }
}
