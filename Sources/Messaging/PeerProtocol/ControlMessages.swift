import Placement
import Primitives

/// An operator's request to the leader of the control group.
package enum ControlRequest: Equatable, Sendable {
    /// Show what `rebalance` would move.
    case plan
    /// Make a new placement table for the current nodes. It also replaces moves that operators made by hand.
    case rebalance
    /// Make the node the partition's preferred owner. It gets a replica if it has none.
    case move(PartitionID, NodeID)
    /// Remove all partitions from the node so that it can leave, or cancel that.
    case setLeaving(NodeID, Bool)
    case setWeight(NodeID, UInt8)
    /// Remove a node from the cluster that will not come back.
    case forget(NodeID)
    /// Change records of the cluster. Since feature level 2.
    case write(ClusterRecords.Change)
    /// Since feature level 4.
    case region(RegionRequest)
}

/// A change to a cluster's role in a pair of regions.
package enum RegionRequest: UInt8, Sendable {
    /// Have the primary stop writing, copy the rest, and take over.
    case promote
    /// Take over now, with new epochs.
    case forcePromote
    /// Let a fenced cluster replace its data with that of its successor.
    case follow
    /// Forget the standby, so that another one can pair with this cluster.
    case detach
}

package enum ControlReply: Equatable, Sendable {
    /// The change was proposed to the control group. `status` shows when it has taken effect.
    case accepted
    case plan([Move])
    /// Nothing was done, for this reason.
    case refused(String)
    /// Nothing was done, because no leader of the control group could be reached. Another node may know one.
    case unavailable(String)
    /// Nothing was done, because the node is not a member of the cluster. This is committed.
    case notMember
    /// Nothing was written, because another change was in flight or came first. Only for `write`.
    case outdated

    /// A change to one partition's replicas. Both lists begin with the preferred owner.
    package struct Move: Equatable, Sendable {
        package var partition: PartitionID
        package var from: [NodeID]
        package var to: [NodeID]

        package init(partition: PartitionID, from: [NodeID], to: [NodeID]) {
            self.partition = partition
            self.from = from
            self.to = to
        }

        /// Nodes that need a new replica of the partition.
        package var added: [NodeID] { to.filter { !from.contains($0) } }
    }
}

/// The work of a partition's owner within a second.
package struct PartitionLoad: Equatable, Sendable {
    package var partition: PartitionID
    /// Number of publishes, write batches on keys, and reads of keys.
    package var operations: UInt64
    /// Bytes of these operations.
    package var bytes: UInt64

    package init(partition: PartitionID, operations: UInt64, bytes: UInt64) {
        self.partition = partition
        self.operations = operations
        self.bytes = bytes
    }

    /// A single number to compare loads. One KiB counts as much as one operation.
    package var weight: Double { Double(operations) + Double(bytes) / 1024 }
}

extension ByteWriter {
    mutating func write(_ request: ControlRequest) {
        switch request {
        case .plan: write(UInt8(0))
        case .rebalance: write(UInt8(1))
        case .move(let partition, let node):
            write(UInt8(2))
            write(partition)
            write(node.rawValue)
        case .setLeaving(let node, let isLeaving):
            write(UInt8(3))
            write(node.rawValue)
            write(UInt8(isLeaving ? 1 : 0))
        case .setWeight(let node, let weight):
            write(UInt8(4))
            write(node.rawValue)
            write(weight)
        case .forget(let node):
            write(UInt8(5))
            write(node.rawValue)
        case .write(let change):
            write(UInt8(6))
            change.encode(into: &self)
        case .region(let request):
            write(UInt8(7))
            write(request.rawValue)
        }
    }

    mutating func write(_ reply: ControlReply) {
        switch reply {
        case .accepted: write(UInt8(0))
        case .plan(let moves):
            write(UInt8(1))
            writeVarint(UInt64(moves.count))
            for move in moves {
                write(move.partition)
                for list in [move.from, move.to] {
                    writeVarint(UInt64(list.count))
                    for node in list { write(node.rawValue) }
                }
            }
        case .refused(let reason):
            write(UInt8(2))
            writeString(reason)
        case .notMember: write(UInt8(3))
        case .unavailable(let reason):
            write(UInt8(4))
            writeString(reason)
        case .outdated: write(UInt8(5))
        }
    }
}

extension PeerDecoder {
    mutating func controlRequest() throws(DecodeError) -> ControlRequest {
        switch try reader.readByte() {
        case 0: return .plan
        case 1: return .rebalance
        case 2:
            let partition = try partition()
            return .move(partition, NodeID(try reader.read(UInt64.self)))
        case 3: return .setLeaving(NodeID(try reader.read(UInt64.self)), try flag("leaving"))
        case 4: return .setWeight(NodeID(try reader.read(UInt64.self)), try reader.readByte())
        case 5: return .forget(NodeID(try reader.read(UInt64.self)))
        case 6: return .write(try ClusterRecords.Change(from: &reader))
        case 7:
            guard let request = RegionRequest(rawValue: try reader.readByte()) else {
                throw .malformed("region request")
            }
            return .region(request)
        case let other: throw .unknown(field: "control request", value: UInt64(other))
        }
    }

    mutating func controlReply() throws(DecodeError) -> ControlReply {
        switch try reader.readByte() {
        case 0: return .accepted
        case 1:
            var moves: [ControlReply.Move] = []
            for _ in 0..<(try elements(atLeast: 3, "moves")) {
                let partition = try partition()
                let from = try replicaList()
                moves.append(ControlReply.Move(partition: partition, from: from, to: try replicaList()))
            }
            return .plan(moves)
        case 2: return .refused(try reader.readString(limit: 4096, "refusal"))
        case 3: return .notMember
        case 4: return .unavailable(try reader.readString(limit: 4096, "refusal"))
        case 5: return .outdated
        case let other: throw .unknown(field: "control reply", value: UInt64(other))
        }
    }

    mutating func partitionLoads() throws(DecodeError) -> [PartitionLoad] {
        let count = try elements(atLeast: 3, "loads")
        var loads: [PartitionLoad] = []
        loads.reserveCapacity(count)
        for _ in 0..<count {
            let partition = try partition()
            let operations = try reader.readVarint()
            loads.append(PartitionLoad(partition: partition, operations: operations, bytes: try reader.readVarint()))
        }
        return loads
    }

    private mutating func replicaList() throws(DecodeError) -> [NodeID] {
        var list: [NodeID] = []
        for _ in 0..<(try reader.readCount(limit: PlacementTable.maxReplicas, "replicas")) {
            list.append(NodeID(try reader.read(UInt64.self)))
        }
        return list
    }
}
