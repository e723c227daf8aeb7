import Broker
import Keys
import PeerProtocol
import Primitives
import Rooms

/// A count and a checksum for each kind of state in a backup or a restored node.
package struct StateInventory: Sendable {
    /// Keys that expire before this time are excluded, so that an inventory taken later still matches.
    package let horizon: Timestamp
    private var tallies: [StateKind: StateTally] = [:]

    package init(horizon: Timestamp) { self.horizon = horizon }

    package private(set) subscript(kind: StateKind) -> StateTally {
        get { tallies[kind] ?? StateTally() }
        set { tallies[kind] = newValue }
    }

    package mutating func add(_ state: SnapshotState) {
        switch state {
        case .rooms(let rooms): add(rooms: rooms)
        case .keys(let keys): add(keys: keys.keyspace)
        }
    }

    mutating func add(rooms: PartitionState? = nil, keys: Keyspace? = nil, records: ClusterRecords? = nil) {
        for kind in StateKind.allCases {
            var tally = self[kind]
            switch kind {
            case .rooms, .messages, .deduplication, .cursors, .scheduled, .tableKeys:
                if let rooms { tally.add(kind, of: rooms) }
            case .keys: if let keys { KeyListing.forEachKey(of: keys, outliving: horizon) { tally.add(1, $0) } }
            case .functions:
                guard let keys else { break }
                let count = tally.count
                for source in KeyListing.functionSources(of: keys) { tally.add(1) { $0.writeRaw(source) } }
                // Every partition has all libraries.
                tally.count = max(count, tally.count - count)
            case .users:
                for (name, value) in records?.rows(RecordPrefix.users) ?? [:] {
                    tally.add(1) { writer in for part in [name, value] { writer.writeBytes(part) } }
                }
            case .revocations:
                for (user, record) in records?.revocations.rows ?? [] {
                    tally.add(1) { writer in for part in [user, record.encoded] { writer.writeBytes(part) } }
                }
            }
            self[kind] = tally
        }
    }

    /// Describes each kind in which a restored node differs from its backup.
    package func differences(from backup: StateInventory) -> [String] {
        StateKind.allCases.filter { self[$0] != backup[$0] }.map { kind in
            self[kind].count == backup[kind].count
                ? "the \(kind.title) differ from those of the backup"
                : "\(self[kind].count) \(kind.title), the backup has \(backup[kind].count)"
        }
    }

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        writer.write(horizon)
        for kind in StateKind.allCases {
            writer.write(self[kind].count)
            writer.write(self[kind].checksum)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.decoded { (reader) throws(DecodeError) in
            var inventory = StateInventory(horizon: try reader.read())
            for kind in StateKind.allCases {
                inventory[kind] = StateTally(count: try reader.read(), checksum: try reader.read())
            }
            return inventory
        }
    }
}
