import Keys
import Primitives
import Rooms

/// The settings that have to be the same on all nodes, because each of them could make one node delete, hide or
/// misplace what others rely on. This is either what one node's file says, or what the cluster has agreed on.
package struct SharedSettings: Equatable, Sendable {
    package var namespaces: NamespaceTable
    /// Replicas of each partition.
    package var replicationFactor: Int
    package var keyMemory: MemoryLimit
    package var keyCategories: KeyCategories
    /// The owner of keys answers writes before a majority has them (`keys.ack`).
    package var answersKeysEarly: Bool
    /// See `PartitionState.idempotencyLimit`.
    package var idempotencyLimit: Int
    /// See `Keyspace.scriptInstructions`.
    package var scriptInstructions: Int
    /// Digests, by name, of settings that each node takes from its own file but that should still be equal. They are
    /// only compared.
    package var digests: [String: UInt64]

    package static let digestsMax = 256

    package init(
        namespaces: NamespaceTable = NamespaceTable([]),
        replicationFactor: Int = 3,
        keyMemory: MemoryLimit = MemoryLimit(),
        keyCategories: KeyCategories = KeyCategories(),
        answersKeysEarly: Bool = false,
        idempotencyLimit: Int = PartitionState.initialIdempotencyLimit,
        scriptInstructions: Int = Keyspace.initialScriptInstructions,
        digests: [String: UInt64] = [:]
    ) {
        self.namespaces = namespaces
        self.replicationFactor = replicationFactor
        self.keyMemory = keyMemory
        self.keyCategories = keyCategories
        self.answersKeysEarly = answersKeysEarly
        self.idempotencyLimit = idempotencyLimit
        self.scriptInstructions = scriptInstructions
        self.digests = digests
    }

    // MARK: Agreement

    /// Returns these settings without what nodes at this feature level cannot read.
    package func limited(to level: UInt16) -> SharedSettings {
        var limited = self
        limited.namespaces = namespaces.limited(to: level)
        if level < FeatureLevel.idempotencyMemory { limited.idempotencyLimit = PartitionState.initialIdempotencyLimit }
        if level < FeatureLevel.longScripts { limited.scriptInstructions = Keyspace.initialScriptInstructions }
        return limited
    }

    /// Returns these settings with every change that more than half of all `members` want.
    ///
    /// - Parameter proposals: the settings in the members' files, as far as they are known.
    package func changed(by proposals: [SharedSettings], members: Int) -> SharedSettings {
        var agreed = self
        func vote<Value: Equatable>(_ setting: WritableKeyPath<SharedSettings, Value>) {
            if let value = SharedSettings.majority(of: proposals, members, { $0[keyPath: setting] }) {
                agreed[keyPath: setting] = value
            }
        }
        vote(\.namespaces)
        vote(\.replicationFactor)
        vote(\.keyMemory)
        vote(\.keyCategories)
        vote(\.answersKeysEarly)
        vote(\.idempotencyLimit)
        vote(\.scriptInstructions)
        for name in Set(proposals.flatMap(\.digests.keys)).union(digests.keys) {
            if let digest = SharedSettings.majority(of: proposals, members, { $0.digests[name] }) {
                agreed.digests[name] = digest
            }
        }
        return agreed
    }

    /// Returns the value that more than half of all `members` propose. Takes linear time (Boyer-Moore majority vote).
    private static func majority<Value: Equatable>(
        of proposals: [SharedSettings],
        _ members: Int,
        _ value: (SharedSettings) -> Value
    ) -> Value? {
        var candidate: Value?
        var lead = 0
        for proposal in proposals {
            let value = value(proposal)
            if lead == 0 { candidate = value }
            lead += candidate == value ? 1 : -1
        }
        guard let candidate, proposals.count(where: { value($0) == candidate }) * 2 > members else { return nil }
        return candidate
    }

    // MARK: Encoding

    /// The tag of an encoded setting. Tags let later feature levels add settings. Numbers are never reused.
    private enum Row: UInt8, CaseIterable {
        case namespaces = 1
        case replicationFactor = 2
        case keyMemory = 3
        case keyCategories = 4
        case answersKeysEarly = 5
        case digests = 6
        // Since feature level 7.
        case idempotencyLimit = 7
        case scriptInstructions = 8
    }

    /// The later rows are left out while they have the values with which a partition begins.
    private var rows: [Row] {
        Row.allCases.filter { row in
            switch row {
            case .idempotencyLimit: idempotencyLimit != PartitionState.initialIdempotencyLimit
            case .scriptInstructions: scriptInstructions != Keyspace.initialScriptInstructions
            default: true
            }
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.write(row.rawValue)
            switch row {
            case .namespaces: namespaces.encode(into: &writer)
            case .replicationFactor: writer.writeVarint(UInt64(replicationFactor))
            case .keyMemory: keyMemory.encode(into: &writer)
            case .keyCategories: keyCategories.encode(into: &writer)
            case .answersKeysEarly: writer.write(UInt8(answersKeysEarly ? 1 : 0))
            case .idempotencyLimit: writer.writeVarint(UInt64(idempotencyLimit))
            case .scriptInstructions: writer.writeVarint(UInt64(scriptInstructions))
            case .digests:
                writer.writeVarint(UInt64(digests.count))
                for (name, digest) in digests.sorted(by: { $0.key < $1.key }) {
                    writer.writeString(name)
                    writer.write(digest)
                }
            }
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        self.init()
        for _ in 0..<(try reader.readCount(limit: 255, "shared settings")) {
            let number = try reader.readByte()
            switch Row(rawValue: number) {
            case .namespaces: namespaces = try NamespaceTable(from: &reader)
            case .replicationFactor: replicationFactor = try reader.readCount(limit: 16, "replication factor")
            case .keyMemory: keyMemory = try MemoryLimit(from: &reader)
            case .keyCategories: keyCategories = try KeyCategories(from: &reader)
            case .answersKeysEarly: answersKeysEarly = try reader.readByte() != 0
            case .idempotencyLimit: idempotencyLimit = try reader.readCount(limit: .max, "idempotency limit")
            case .scriptInstructions: scriptInstructions = try Keyspace.readScriptInstructions(&reader)
            case .digests:
                for _ in 0..<(try reader.readCount(limit: SharedSettings.digestsMax, "digests")) {
                    let name = try reader.readString(limit: 255, "setting")
                    digests[name] = try reader.read(UInt64.self)
                }
            case nil: throw .unknown(field: "shared setting", value: UInt64(number))
            }
        }
    }
}

/// The shared settings that the cluster has agreed on.
package struct AgreedSettings: Equatable, Sendable {
    /// Increased by every agreement, so that a node that replays its log does not go back to an earlier one.
    package var revision: UInt64
    package var settings: SharedSettings

    package init(revision: UInt64, settings: SharedSettings) {
        self.revision = revision
        self.settings = settings
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(revision)
        settings.encode(into: &writer)
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        revision = try reader.readVarint()
        settings = try SharedSettings(from: &reader)
    }
}
