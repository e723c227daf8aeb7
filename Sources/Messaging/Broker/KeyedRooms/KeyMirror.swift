import DequeModule
import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// A keyed room that shows the keys of Redis clients with a prefix.
package struct MirrorSettings: Equatable, Sendable {
    package let prefix: [UInt8]
    package let room: RoomName

    package init(prefix: [UInt8], room: RoomName) {
        self.prefix = prefix
        self.room = room
    }
}

/// Keeps a room's table equal to the keys that it mirrors. It runs at the room's owner, the table's only writer.
///
/// Like a client that caches keys, it is told the names of those that change, and reads them. Whenever it may have
/// missed a name, such as after a failover on either side, it compares all keys and all rows. So no change stays
/// unnoticed, although several changes of one key may become one publication.
final class KeyMirror {
    private enum Question {
        case scan
        case values([[UInt8]])
    }

    private static let batchMax = 1000
    /// With more changed keys than this, comparing everything takes less memory.
    private static let changedMax = 100_000

    private let settings: MirrorSettings
    private let context: ShardContext
    /// The keys that have to be read, by key partition.
    private var changed: [Deque<[UInt8]>]
    private var isChanged: Set<[UInt8]> = []
    /// The key partition to read from next.
    private var turn = 0
    /// How far the comparison of all keys is.
    private var scan: (partition: Int, cursor: [UInt8])?
    /// The row after which the comparison of all rows continues.
    private var review: [UInt8]?
    /// Everything has to be compared again when the comparison in progress has ended.
    private var needsRescan = true
    /// When the changes that the room has refused are looked for again.
    private var nextComparison = Instant.distantFuture
    private var asked: (number: UInt64, question: Question)?
    private var answer: Result<KeyOutcome, RequestError>?
    private var nextAttempt = Instant.zero

    init(_ settings: MirrorSettings, _ context: ShardContext) {
        self.settings = settings
        self.context = context
        changed = Array(repeating: [], count: context.settings.keyPartitions)
    }

    var room: RoomName { settings.room }
    var isComparing: Bool { needsRescan || scan != nil || review != nil || asked != nil || !isChanged.isEmpty }

    func note(_ changes: KeyChanges) {
        if changes.isEverything { needsRescan = true }
        for key in changes.keys where key.starts(with: settings.prefix) {
            if isChanged.count < KeyMirror.changedMax { note(key) } else { needsRescan = true }
        }
    }

    private func note(_ key: [UInt8]) {
        guard !key.isEmpty, key.count <= TableTerms.keyBytesMax, isChanged.insert(key).inserted else { return }
        changed[KeyShare.partition(ofSlot: HashSlot.slot(of: key), changed.count)].append(key)
    }

    /// The room has not taken a change, because the tables of its partition are full.
    func wasRefused() {
        context.counters.publishesRefused += 1
        nextComparison = min(nextComparison, context.now + .seconds(10))
    }

    func take(_ result: Result<KeyOutcome, RequestError>, to number: UInt64) {
        if asked?.number == number { answer = result }
    }

    /// Returns the next changes. Those that it has returned before must have been applied to `table`.
    func next(in table: KeyedTable) -> [PublishCommand] {
        var commands: [PublishCommand] = []
        if let result = answer.take(), let question = asked.take()?.question {
            commands = evaluate(KeyMirror.elements(of: result), question, table)
        }
        if asked == nil, nextAttempt <= context.now { ask(table) }
        return commands
    }

    // MARK: Questions

    private func ask(_ table: KeyedTable) {
        if nextComparison <= context.now { (needsRescan, nextComparison) = (true, .distantFuture) }
        if needsRescan, scan == nil, review == nil { (needsRescan, scan, review) = (false, (0, Array("0".utf8)), []) }
        // A comparison adds to the changed keys, so it only continues while these are few.
        if isChanged.count < KeyMirror.batchMax, let after = review {
            let page = table.page(after: after[...], limit: KeyMirror.batchMax, bytes: .max, at: 0)
            for row in page.publications { note(Array(MessageBody.key(of: row.body) ?? [])) }
            review = page.next
        }
        turn = (turn + 1) % (changed.count + 1)
        let busy = (0..<changed.count).lazy.map { (self.turn + $0) % self.changed.count }
            .first { !self.changed[$0].isEmpty }
        if let scan, busy == nil || turn == 0 && isChanged.count < KeyMirror.changedMax / 2 {
            let special = Array("*?[]\\".utf8)
            let pattern = settings.prefix.flatMap { special.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0] }
            let words = [Array("MATCH".utf8), pattern + "*".utf8, Array("COUNT".utf8), Array("5000".utf8)]
            send([Array("SCAN".utf8), scan.cursor] + words, to: scan.partition, .scan)
        } else if let busy {
            let keys = Array(changed[busy].prefix(KeyMirror.batchMax))
            changed[busy].removeFirst(keys.count)
            isChanged.subtract(keys)
            send([Array(".describe".utf8)] + keys, to: busy, .values(keys))
        }
    }

    private func send(_ arguments: [[UInt8]], to keyPartition: Int, _ question: Question) {
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: arguments)]
        let token = RequestToken(session: .node, command: context.random.next())
        let partition = PartitionID(UInt32(context.settings.partitions + keyPartition))
        asked = (token.command, question)
        context.post(
            .keyRead(hub: context.settings.shard, token, partition, batch: batch.encoded()[...]),
            to: context.settings.hub.map.shard(of: partition)
        )
    }

    // MARK: Answers

    /// Nil if the read has failed.
    private static func elements(of result: Result<KeyOutcome, RequestError>) -> [RESPValue]? {
        guard case .success(.replied(let bytes)) = result else { return nil }
        var parser = RESPReplyParser()
        var position = 0
        return bytes.withUnsafeBytes { try? parser.next($0, from: &position) }?.elements
    }

    private func evaluate(_ reply: [RESPValue]?, _ question: Question, _ table: KeyedTable) -> [PublishCommand] {
        if reply == nil { nextAttempt = context.now + .milliseconds(100) }
        switch question {
        case .scan:
            guard let reply, reply.count == 2, let cursor = reply[0].bytes, let partition = scan?.partition else {
                return []
            }
            for key in reply[1].elements ?? [] { note(key.bytes ?? []) }
            let next = cursor == Array("0".utf8) ? partition + 1 : partition
            scan = next < changed.count ? (next, cursor) : nil
            return []
        case .values(let keys):
            for key in keys.dropFirst(reply?.count ?? 0) { note(key) }
            return zip(keys, reply ?? []).compactMap { change(of: $0, to: $1, table) }
        }
    }

    private func change(of key: [UInt8], to description: RESPValue, _ table: KeyedTable) -> PublishCommand? {
        let row = table.publication(of: key[...], at: 0)
        // The row may have been written under a different prefix setting.
        guard let fields = description.elements, fields.count == 4, key.starts(with: settings.prefix) else {
            return row == nil ? nil : PublishCommand(room, MessageBody(removing: key))
        }
        let value = MirroredValue(
            type: fields[0].text ?? "",
            deadline: UInt64(clamping: fields[1].number ?? 0),
            version: UInt64(truncatingIfNeeded: fields[2].number ?? 0),
            parts: fields[3].elements?.map { $0.bytes ?? [] }
        )
        var message = MessageBody(payload: value.json[...])
        message.key = key
        let command = PublishCommand(room, message)
        return command.body == row?.body ? nil : command
    }
}
