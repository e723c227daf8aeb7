import Keys
import Primitives
import RESP

/// Keys that have produced large replies on this node. Such a reply delays all other clients of its partition.
///
/// Only replies that pass through the node are examined, so this costs nothing until one is large.
struct BigKeys {
    /// A reply, identified by the index of its command in the batch.
    typealias Reply = (index: Int, bytes: Int, elements: Int)

    /// The reply sizes that indicate a big key. 0 disables a limit.
    struct Limits: Sendable {
        var bytes = 1 << 20 { didSet { update() } }
        var elements = 10_000 { didSet { update() } }
        /// Replies shorter than this cannot reach either limit.
        private(set) var shortest = 0

        init() { update() }

        private mutating func update() {
            // The shortest element is a null of RESP3, with three bytes.
            shortest = min(bytes > 0 ? bytes : .max, elements > 0 ? elements * 3 : .max)
        }

        func areReached(bytes size: Int, elements count: Int) -> Bool {
            bytes > 0 && size >= bytes || elements > 0 && count >= elements
        }
    }

    /// The last large reply for a key.
    struct Entry: Sendable {
        var database: Int
        /// Cut off after `keyBytes`.
        var key: [UInt8]
        /// The row of the command in the `CommandRegistry`.
        var row: Int
        var bytes: Int
        var elements: Int
        var microseconds: UInt64
        var time: Timestamp
        /// How many large replies there were.
        var count = 1
    }

    static let capacity = 32
    static let keyBytes = 256

    /// The newest comes last.
    private(set) var entries: [Entry] = []

    /// Evicts the least recently read key if the list is full. That key may have been split up since.
    mutating func add(_ entry: Entry) {
        var entry = entry
        entry.key = Array(entry.key.prefix(BigKeys.keyBytes))
        if let known = entries.firstIndex(where: { $0.database == entry.database && $0.key == entry.key }) {
            entry.count += entries.remove(at: known).count
        } else if entries.count == BigKeys.capacity {
            entries.removeFirst()
        }
        entries.append(entry)
    }
}

extension RESPEdge {
    /// Records the keys of the batch's single-key commands that produced these large replies.
    func noteBigKeys(in batch: Batch, _ replies: [BigKeys.Reply], database: Int, microseconds: UInt64) {
        let large = replies.filter { registry.rows[batch.rows[$0.index]].hasOneKey }
        guard !large.isEmpty else { return }
        let calls = batch.calls
        guard calls.count == batch.rows.count else { return assertionFailure("a batch built by this node must decode") }
        metrics.bigReplies += UInt64(large.count)
        for (index, bytes, elements) in large {
            node.noteBigKey(
                BigKeys.Entry(
                    database: database,
                    key: calls[index][1],
                    row: batch.rows[index],
                    bytes: bytes,
                    elements: elements,
                    microseconds: microseconds,
                    time: wall
                )
            )
        }
    }
}

extension CommandContext {
    /// The part of MEMORY DOCTOR about big keys, the largest first.
    var bigKeysReport: String {
        let entries = shard.node.bigKeys.filter(maySee).sorted { $0.bytes > $1.bytes }
        guard !entries.isEmpty else {
            return "No big key was read on this node. The limits are big-key-bytes and big-key-elements (CONFIG).\n"
        }
        let lines = entries.map { entry in
            let command = registry.commands[entry.row]
            let elements = entry.elements > 0 ? " in \(entry.elements) elements" : ""
            return """
                 * \(RESPConnection.quoted(entry.key)) in database \(entry.database): \(command.name.uppercased()) \
                returned \(entry.bytes) bytes\(elements) after \(entry.microseconds) microseconds, \
                \((shard.wall - min(shard.wall, entry.time)) / 1000) s ago (large replies: \(entry.count)). \
                Split it into several keys, or \(CommandContext.advice(for: command.group)).

                """
        }
        return "Big keys that were read on this node:\n" + lines.joined()
    }

    /// Key names often contain session ids, so a user only sees the keys that it may read.
    private func maySee(_ entry: BigKeys.Entry) -> Bool {
        if user.allowsEverything { return true }
        let (command, number) = registry.aclSubject(entry.row, [])
        var call = [Array(command.name.utf8), entry.key]
        // SET only reads with this option.
        if command.name == "set" { call += [[], Array("get".utf8)] }
        return entry.key.count < BigKeys.keyBytes && user.refusal(number, command, call) == nil
    }

    private static func advice(for group: Command.Group) -> String {
        switch group {
        case .string: "read it in ranges with GETRANGE"
        case .hash: "read it with HSCAN or HMGET"
        case .list: "read it in short ranges with LRANGE"
        case .set: "read it with SSCAN"
        case .sortedSet: "read it with ZSCAN, or with ZRANGE and LIMIT"
        case .stream: "read it with XRANGE and COUNT, and trim it with MAXLEN"
        default: "ask for less of it at a time"
        }
    }
}
