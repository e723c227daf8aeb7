// The `==` that `RawRepresentable` gives its types is generic, and would look up `rawValue` at run time.

/// The identity of a node: the first eight bytes of the random UUID in its data directory. A node with a wiped disk is
/// therefore a new member, and no identity is used twice (etcd/raft: "IDs MUST be used only once").
@usableFromInline package struct NodeID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64

    @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }

    @inlinable package static func < (a: NodeID, b: NodeID) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: NodeID, b: NodeID) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package func _rawHashValue(seed: Int) -> Int { QuickHash.key(rawValue, seed: seed) }

    @usableFromInline package var description: String {
        rawValue < 10_000 ? String(rawValue) : String(rawValue, radix: 16)
    }
}

/// A Raft group. The control group is 0, and partition `p` is `p + 1`.
@usableFromInline package struct GroupID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt32

    @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
    @inlinable package init(partition: PartitionID) { self.rawValue = partition.rawValue + 1 }

    @inlinable package static var control: GroupID { GroupID(rawValue: 0) }

    /// The group's partition, or nil for the control group.
    @inlinable package var partition: PartitionID? {
        rawValue == 0 ? nil : PartitionID(rawValue: rawValue - 1)
    }

    @inlinable package static func < (a: GroupID, b: GroupID) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: GroupID, b: GroupID) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package func _rawHashValue(seed: Int) -> Int { QuickHash.key(UInt64(rawValue), seed: seed) }

    @usableFromInline package var description: String { rawValue == 0 ? "control" : "p\(rawValue - 1)" }
}

/// A partition: a contiguous range of hash slots with one Raft group and one log.
@usableFromInline package struct PartitionID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible
{
    @usableFromInline package var rawValue: UInt32

    @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
    @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }

    @inlinable package static func < (a: PartitionID, b: PartitionID) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static func == (a: PartitionID, b: PartitionID) -> Bool { a.rawValue == b.rawValue }
    @usableFromInline package func _rawHashValue(seed: Int) -> Int { QuickHash.key(UInt64(rawValue), seed: seed) }

    @usableFromInline package var description: String { "p\(rawValue)" }
}

/// Raft's term: a logical clock. Each term has at most one leader.
@usableFromInline package typealias Term = UInt64

/// A position in a Raft group's log. The first entry is 1.
@usableFromInline package typealias LogIndex = UInt64
