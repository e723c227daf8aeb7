import Primitives
import RESP
import Testing

@testable import Keys

/// The state machine of a key partition, twice: an owner, whose reads bypass the log, and a replica.
struct PartitionPair {
    static let relay = RelayID(rawValue: 9)

    var owner = KeyPartition(partition: PartitionID(0))
    var other = KeyPartition(partition: PartitionID(0))
    var time: Timestamp = 1_700_000_000_000
    var random: Xoshiro256
    private var index: LogIndex = 0
    private var sequence: UInt64 = 0
    /// Events of the last entry.
    var events: [String] = []

    init(seed: UInt64 = 1, level: UInt16 = 1) {
        random = Xoshiro256(seed: seed)
        let first = random.next() | 1
        log { $0.begin(seed: first) }
        if level > 1 { log { $0.level(level) } }
    }

    /// Applies an entry to both, and returns the owner's effects.
    @discardableResult
    mutating func log(_ add: (inout KeyEntryWriter) -> Void) -> [KeyPartition.Effect] {
        index += 1
        var writer = KeyEntryWriter(timestamp: time, randomSeed: random.next())
        let uses = owner.takeUses()
        if !uses.isEmpty { writer.uses(uses) }
        add(&writer)
        var effects: [KeyPartition.Effect] = []
        var others: [KeyPartition.Effect] = []
        do {
            try owner.apply(index: index, data: writer.bytes, into: &effects)
            try other.apply(index: index, data: writer.bytes, into: &others)
        } catch {
            Issue.record("\(error)")
        }
        #expect("\(effects)" == "\(others)")
        events = effects.compactMap {
            guard case .notified(let event) = $0 else { return nil }
            return "\(event.event) \(String(decoding: event.key, as: UTF8.self))"
        }
        return effects
    }

    /// A batch of one command, or of a transaction.
    mutating func write(_ items: KeyBatch.Item..., ticket: UInt64 = 0) -> String {
        var batch = KeyBatch(kind: .commands)
        batch.items = items
        batch.ticket = ticket
        let number = sequence
        sequence += 1
        let effects = log {
            $0.batch(
                relay: PartitionPair.relay,
                sequence: number,
                acknowledgedBelow: number,
                batch.encoded()[...]
            )
        }
        for case .decided(_, number, let outcome) in effects {
            switch outcome {
            case .replied(let bytes): return KeyspaceSession.show(bytes)
            case .waits: return "waits"
            case .unknown: return "unknown"
            }
        }
        return "nothing"
    }

    mutating func callAsFunction(_ line: String, ticket: UInt64 = 0) -> String {
        write(.command(database: 0, arguments: KeyspaceSession.split(line)), ticket: ticket)
    }

    /// Reads at the owner, bypassing the log.
    mutating func read(_ line: String) -> String {
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: KeyspaceSession.split(line))]
        let outcome = batch.encoded().withUnsafeBytes {
            try? owner.read($0, from: PartitionPair.relay, now: time)
        }
        guard case .replied(let bytes) = outcome else { return "" }
        return KeyspaceSession.show(bytes)
    }

    /// Sets the memory limit to the current usage plus `bytes`.
    mutating func limit(_ bytes: Int, _ policy: String) {
        let bound = owner.keyspace.memoryEstimate + bytes
        #expect(self(".configure maxmemory \(bound) maxmemory-policy \(policy)") == "OK")
    }

    func recount(_ keys: Keyspace) -> Int {
        keys.databases.indices.reduce(Keyspace.emptyBytes) { $0 + keys.byteCount(of: $1) }
    }
}
