import Primitives
import RESP

/// The masters of a Redis Cluster that is the source of an import, and their hash slots.
package struct ClusterLayout: Equatable, Sendable {
    package struct Address: Equatable, Sendable {
        /// Empty for the host of the server that was asked.
        package let host: String
        package let port: Int
    }

    package struct Master: Equatable, Sendable {
        package let address: Address
        package var replicas: [Address]
        package var share: SlotShare
    }

    /// In the order of their first slots, so that a failover does not change a master's index.
    package private(set) var masters: [Master] = []

    /// Reads the reply to `CLUSTER SLOTS`, whose rows are `[first, last, master, replica, …]`. Returns nil if it has
    /// no slots, or is not such a reply.
    package init?(slots reply: RESPValue) {
        let rows = (reply.elements ?? []).map { $0.elements ?? [] }
        guard !rows.isEmpty, rows.allSatisfy({ $0.count >= 3 }) else { return nil }
        var identities: [RESPValue] = []
        for row in rows.sorted(by: { $0[0].number ?? 0 < $1[0].number ?? 0 }) {
            guard let first = row[0].number, let last = row[1].number, 0 <= first, first <= last,
                last < HashSlot.count, let address = ClusterLayout.address(row[2])
            else { return nil }
            // A master that has failed may have lost its address, but not its ID.
            let identity = RESPValue.array(Array((row[2].elements ?? []).prefix(3)))
            let index = identities.firstIndex(of: identity) ?? masters.count
            if index == masters.count {
                identities.append(identity)
                masters.append(Master(address: address, replicas: row[3...].compactMap(Self.address), share: .init()))
            }
            masters[index].share.add(UInt32(first)...UInt32(last))
        }
    }

    private static func address(_ node: RESPValue) -> Address? {
        guard let fields = node.elements, fields.count >= 2, let port = fields[1].number else { return nil }
        return Address(host: fields[0].text ?? "", port: Int(port))
    }

    /// The index of the master that has the key. Nil if no master has its slot.
    package func master(of key: [UInt8]) -> Int? {
        let slot = HashSlot.slot(of: key)
        return masters.firstIndex { $0.share.contains(slot: slot) }
    }

    /// Whether the slots are divided in the same way, whichever servers have them.
    package func hasSameShares(as other: ClusterLayout) -> Bool { masters.map(\.share) == other.masters.map(\.share) }

    /// Identifies the way in which the slots are divided.
    package var fingerprint: String {
        String(CopiedValue.hash(masters.map { Array($0.share.description.utf8) }), radix: 16)
    }

    /// Returns a slot that is moving to or from the server that has sent this reply to `CLUSTER NODES`.
    package static func movingSlot(nodes text: String) -> Int? {
        // For example `[93->-292f8b…]`.
        let marks = text.split(whereSeparator: \.isWhitespace).filter { $0.hasPrefix("[") && $0.hasSuffix("]") }
        return marks.lazy.compactMap { Int($0.dropFirst().prefix(while: \.isNumber)) }.first
    }
}

/// The slots of one master of a Redis Cluster. Its keys join those of the other masters in one keyspace, so a command
/// of its replication stream must affect no others.
package struct SlotShare: Equatable, Sendable, CustomStringConvertible {
    package enum Verdict: Equatable {
        case apply([[UInt8]])
        /// The command removes many of the master's keys without naming them, so the master must be copied again.
        case copyAgain
        /// The master has received a key of another master.
        case foreignKey([UInt8])
    }

    private var ranges: [ClosedRange<UInt32>] = []

    /// Ranges must be added in ascending order.
    fileprivate mutating func add(_ range: ClosedRange<UInt32>) {
        guard let last = ranges.last, last.upperBound + 1 == range.lowerBound else { return ranges.append(range) }
        ranges[ranges.count - 1] = last.lowerBound...range.upperBound
    }

    package var description: String { ranges.map { "\($0.lowerBound)-\($0.upperBound)" }.joined(separator: ",") }

    package func contains(_ key: [UInt8]) -> Bool { contains(slot: HashSlot.slot(of: key)) }

    fileprivate func contains(slot: UInt32) -> Bool { ranges.contains { $0.contains(slot) } }

    /// Returns the key of a snapshot's event if it belongs to another master.
    package func foreignKey(in event: RDBFileReader.Event) -> [UInt8]? {
        switch event {
        case .value(let key, _), .commands(let key, _): contains(key.name) ? nil : key.name
        default: nil
        }
    }

    package func judge(_ words: [[UInt8]]) -> Verdict {
        switch CommandTranslator.upper(words[0]) {
        case "FLUSHALL", "FLUSHDB", "SFLUSH": return .copyAgain
        case "RESTORE-ASKING" where words.count > 1 && !contains(words[1]): return .foreignKey(words[1])
        // Every master has its own copy of a library, so the others may have sent it already.
        case "FUNCTION" where words.count == 3:
            let (subcommand, replace) = (CommandTranslator.upper(words[1]), Array("REPLACE".utf8))
            if subcommand == "LOAD" { return .apply([words[0], words[1], replace, words[2]]) }
            return .apply(subcommand == "RESTORE" ? words + [replace] : words)
        default: return .apply(words)
        }
    }
}
