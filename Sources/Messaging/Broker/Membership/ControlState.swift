import PeerProtocol
import Placement
import Primitives

/// The state that the control group agrees on: the cluster's nodes, the numbers of partitions and replicas, and the
/// placement table. It is a state machine: every change is a `ControlCommand` in the control group's log.
package struct ControlState: Equatable, Sendable {
    /// All members of the cluster, sorted by id.
    package private(set) var members: [ClusterNode] = []
    package private(set) var partitions = 0
    package private(set) var keyPartitions = 0
    package private(set) var replicationFactor = 0
    /// The first placement table. It gives the members of each group before the first entry of its log.
    package private(set) var genesis: PlacementTable?
    package private(set) var placement: PlacementTable?
    /// The nodes that `placement` was made for. While they stay the same, the table does too, even if an operator
    /// changed it.
    package private(set) var plannedFor: [PlacementNode] = []
    /// Nodes that were forgotten, or removed by force in a recovery after the loss of a majority. Their identities are
    /// never admitted again, whatever their disks hold. The newest is last.
    package private(set) var formerNodes: [FormerNode] = []
    /// The feature level of the cluster. Formats of a higher level are not used. It never goes down.
    package private(set) var featureLevel: UInt16 = FeatureLevel.initial
    /// What nodes have asked the cluster to remember.
    package private(set) var records = ClusterRecords()
    /// The settings that all nodes follow, whatever their own files say. Nil before feature level 3.
    package private(set) var agreed: AgreedSettings?
    /// The members whose weight an operator has set, sorted. The others have the weight of their files.
    package private(set) var weighted: [NodeID] = []
    /// Nil unless the cluster was founded as a standby, or has had one.
    package private(set) var region: RegionState?
    /// Incremented by every change.
    package private(set) var version: UInt64 = 0

    package static let formerNodesMax = 1024

    package init() {}

    package func member(_ id: NodeID) -> ClusterNode? { members.first { $0.id == id } }

    package func member(named name: String) -> ClusterNode? { members.first { $0.name == name } }

    /// False until the first members are known. `version` does not tell, because a standby's log begins with its role.
    var isFounded: Bool { placement != nil }

    // Called for each message of a peer. Without inlining, the caller copies the whole state.
    @inline(__always)
    package func isFormer(_ id: NodeID) -> Bool { formerNodes.contains { $0.id == id } }

    // MARK: Commands

    /// Returns true if the command changed something. A command that does not fit the state changes nothing, on all
    /// replicas alike.
    mutating func apply(_ command: ControlCommand) -> Bool {
        switch command {
        case .initialize(let nodes, let partitions, let keyPartitions, let replicationFactor, let table):
            // Two successive leaders may both propose it. The first command counts.
            guard placement == nil else { return false }
            members = nodes.sorted { $0.id < $1.id }
            self.partitions = partitions
            self.keyPartitions = keyPartitions
            self.replicationFactor = replicationFactor
            genesis = table
            placement = table
            plannedFor = ControlState.placementNodes(members)
        case .admit(let node, let replaced):
            guard placement != nil, replaced != node.id, !isFormer(node.id) else { return false }
            if let other = member(named: node.name), other.id != node.id, other.id != replaced { return false }
            if let row = members.firstIndex(where: { $0.id == node.id }) {
                guard members[row] != node else { return false }
                members[row] = node
            } else {
                members.removeAll { $0.id == replaced }
                weighted.removeAll { $0 == replaced }
                guard members.count < PlacementTable.maxNodes else { return false }
                members.append(node)
                members.sort { $0.id < $1.id }
            }
        case .setLeaving(let id, let isLeaving):
            guard let row = members.firstIndex(where: { $0.id == id }), members[row].isLeaving != isLeaving else {
                return false
            }
            members[row].isLeaving = isLeaving
        case .setWeight(let id, let weight):
            let isNew = featureLevel >= FeatureLevel.sharedSettings && !weighted.contains(id)
            guard let row = members.firstIndex(where: { $0.id == id }), members[row].weight != weight || isNew,
                (1...100).contains(weight)
            else { return false }
            members[row].weight = weight
            if isNew { weighted = (weighted + [id]).sorted() }
        case .remove(let id):
            guard members.count > 1, let row = members.firstIndex(where: { $0.id == id }) else { return false }
            let node = members.remove(at: row)
            weighted.removeAll { $0 == id }
            // A node that leaves learns from the leader that it is removed, so it still has to be heard.
            if featureLevel >= FeatureLevel.formerMembers, !node.isLeaving { giveUp([node]) }
        case .place(let table, let nodes):
            // The command was made from an older table. Its proposer tries again.
            guard let placement, table.version == placement.version + 1,
                table.replicas.count == placement.replicas.count
            else { return false }
            self.placement = table
            plannedFor = nodes.sorted { $0.id < $1.id }
        case .recover(let recovery):
            giveUp(members.filter { recovery.lost.contains($0.id) })
            members.removeAll { recovery.lost.contains($0.id) }
            weighted.removeAll { recovery.lost.contains($0) }
            records.skipRevisions()
            agreed?.revision += 1 << 32
            region?.revision += 1 << 32
        case .setFeatureLevel(let level):
            guard placement != nil, level > featureLevel else { return false }
            featureLevel = level
        case .write(let change):
            guard let changed = records.changed(by: change, at: featureLevel) else { return false }
            records = changed
        case .mark: return false
        case .foundStandby:
            guard placement == nil, region == nil else { return false }
            region = RegionState(role: .standby)
        case .setRegion(let state): region = state
        case .agree(let settings, let weighted):
            guard featureLevel >= FeatureLevel.sharedSettings, agreed?.settings != settings else { return false }
            if agreed == nil { self.weighted = weighted.filter { member($0) != nil }.sorted() }
            agreed = AgreedSettings(revision: (agreed?.revision ?? 0) + 1, settings: settings)
            replicationFactor = settings.replicationFactor
        }
        assert(zip(members, members.dropFirst()).allSatisfy { $0.id < $1.id }, "members are sorted and distinct")
        version += 1
        return true
    }

    /// Makes this the state of a new cluster, which `node` founds alone with everything that the old one had. Without
    /// records, it has no users of Redis clients and no revoked tokens.
    ///
    /// - Parameter count: the new number of key partitions, if it changes.
    mutating func found(by node: ClusterNode, keyPartitions count: Int? = nil) {
        guard let old = placement else { return }
        giveUp(members)
        members = [node]
        region = region?.forced.detached
        // The partitions of a backup may be ahead of its control group.
        region?.revision += 1 << 32
        // The identity of a cluster comes from its first table.
        let replicas = Array(repeating: [node.id], count: count.map { partitions + $0 } ?? old.replicas.count)
        keyPartitions = count ?? keyPartitions
        genesis = PlacementTable(version: 1, replicas: replicas)
        placement = PlacementTable(version: old.version + 1, replicas: replicas)
        plannedFor = ControlState.placementNodes(members)
        records.skipRevisions()
        version += 1
    }

    private mutating func giveUp(_ nodes: [ClusterNode]) {
        formerNodes += nodes.map { FormerNode(id: $0.id, name: $0.name) }
        formerNodes.removeFirst(max(0, formerNodes.count - ControlState.formerNodesMax))
    }

    static func placementNodes(_ members: [ClusterNode]) -> [PlacementNode] {
        members.map { PlacementNode(id: $0.id, zone: $0.zone, weight: $0.weight) }
    }

    // MARK: Snapshot

    /// The format number follows a zero byte. Snapshots of the first format have neither: they begin with the state's
    /// version, which is never zero.
    private static let format: UInt8 = 4

    /// What format 4 adds, in parts that have a number each. Numbers are never reused.
    private enum Part: UInt8 {
        case agreed = 1
        case weighted = 2
        case region = 3
    }

    /// The state without records has format 2, which every release reads. There are no records before feature level 2,
    /// and no parts before feature level 3.
    ///
    /// - Parameter hasRecords: other shards of the same node do not need them.
    func encodeSnapshot(hasRecords: Bool = true) -> [UInt8] {
        guard let genesis, let placement else { return [] }
        let hasRecords = hasRecords && records.revision > 0
        let parts = self.parts
        let format = !parts.isEmpty ? ControlState.format : hasRecords ? 3 : 2
        var writer = ByteWriter(capacity: 1024)
        writer.write(UInt8(0))
        writer.write(format)
        writer.writeVarint(version)
        writer.write(nodes: members)
        writer.writeVarint(UInt64(partitions))
        writer.writeVarint(UInt64(keyPartitions))
        writer.writeVarint(UInt64(replicationFactor))
        writer.write(genesis)
        writer.write(placement)
        writer.write(placementNodes: plannedFor)
        writer.writeVarint(UInt64(formerNodes.count))
        for node in formerNodes {
            writer.write(node.id.rawValue)
            writer.writeString(node.name)
        }
        writer.writeVarint(UInt64(featureLevel))
        if format > 2 { (hasRecords ? records : ClusterRecords()).encode(into: &writer) }
        if format > 3 {
            writer.writeVarint(UInt64(parts.count))
            for (part, bytes) in parts {
                writer.write(part.rawValue)
                writer.writeBytes(bytes)
            }
        }
        return writer.bytes
    }

    private var parts: [(Part, [UInt8])] {
        func encoded(_ write: (inout ByteWriter) -> Void) -> [UInt8] {
            var writer = ByteWriter(capacity: 256)
            write(&writer)
            return writer.bytes
        }
        var parts: [(Part, [UInt8])] = []
        if let agreed { parts.append((.agreed, encoded { agreed.encode(into: &$0) })) }
        if !weighted.isEmpty { parts.append((.weighted, encoded { $0.write(nodeIDs: weighted) })) }
        if let region { parts.append((.region, encoded { region.encode(into: &$0) })) }
        return parts
    }

    private mutating func take(_ number: UInt8, _ bytes: [UInt8]) throws(DecodeError) {
        switch Part(rawValue: number) {
        case .agreed: agreed = try bytes.decoded { reader throws(DecodeError) in try AgreedSettings(from: &reader) }
        case .weighted: weighted = try bytes.decoded { reader throws(DecodeError) in try reader.readNodeIDs() }
        case .region: region = try bytes.decoded { reader throws(DecodeError) in try RegionState(from: &reader) }
        case nil: throw .unknown(field: "part of the control state", value: UInt64(number))
        }
    }

    init(snapshot: [UInt8]) throws(DecodeError) {
        guard !snapshot.isEmpty else { return }
        let format = snapshot[0] != 0 ? 1 : snapshot.count > 1 ? snapshot[1] : 0
        guard (1...ControlState.format).contains(format) else {
            throw .unknown(field: "control snapshot format", value: UInt64(format))
        }
        self = try snapshot.decoded { reader throws(DecodeError) in
            var state = ControlState()
            if format > 1 { _ = try reader.readRaw(count: 2) }
            state.version = try reader.readVarint()
            state.members = try reader.readNodes()
            state.partitions = try reader.readCount(limit: 16384, "partitions")
            state.keyPartitions = try reader.readCount(limit: 16384, "key partitions")
            state.replicationFactor = try reader.readCount(limit: 16, "replication factor")
            state.genesis = try reader.readPlacementTable()
            state.placement = try reader.readPlacementTable()
            state.plannedFor = try reader.readPlacementNodes()
            guard format > 1 else { return state }
            for _ in 0..<(try reader.readCount(limit: ControlState.formerNodesMax, "former nodes")) {
                let id = NodeID(try reader.read(UInt64.self))
                state.formerNodes.append(FormerNode(id: id, name: try reader.readString(limit: 255, "node name")))
            }
            state.featureLevel = UInt16(try reader.readCount(limit: Int(UInt16.max), "feature level"))
            if format > 2 { state.records = try ClusterRecords(from: &reader) }
            guard format > 3 else { return state }
            for _ in 0..<(try reader.readCount(limit: 255, "parts of the control state")) {
                let part = try reader.readByte()
                try state.take(part, try reader.readBytes(limit: reader.remaining, "part of the control state"))
            }
            return state
        }
    }
}

/// A node that was removed by force, and may not return with its old data directory.
package struct FormerNode: Equatable, Sendable {
    package var id: NodeID
    package var name: String

    package init(id: NodeID, name: String) {
        self.id = id
        self.name = name
    }
}

/// A recovery by an operator, after some groups had lost their majority for good.
package struct QuorumRecovery: Equatable, Sendable {
    package var time: Timestamp
    package var lost: [NodeID]
    /// The partitions that continue from a single replica, which may lack acknowledged commands.
    package var partitions: [PartitionID]

    package init(time: Timestamp, lost: [NodeID], partitions: [PartitionID]) {
        self.time = time
        self.lost = lost
        self.partitions = partitions
    }
}

/// An entry of the control group's log.
package enum ControlCommand: Equatable, Sendable {
    /// The first command of a cluster.
    case initialize(
        nodes: [ClusterNode],
        partitions: Int,
        keyPartitions: Int,
        replicationFactor: Int,
        placement: PlacementTable
    )
    /// Adds a node to the cluster, or changes the address of a member. `replacing` is the former member of the same
    /// name, whose disk is lost.
    case admit(ClusterNode, replacing: NodeID?)
    /// True starts to empty the node, false cancels that.
    case setLeaving(NodeID, Bool)
    case setWeight(NodeID, Int)
    /// Removes the node from the cluster.
    case remove(NodeID)
    /// The next placement table, and the nodes that it was made for.
    case place(PlacementTable, for: [PlacementNode])
    /// Written to the log on disk by `RecoveryPlan`, never proposed.
    case recover(QuorumRecovery)
    /// All members support this feature level.
    case setFeatureLevel(UInt16)
    /// Since feature level 2.
    case write(ClusterRecords.Change)
    /// The last entry of a backup, and when it was made. Changes nothing. Since feature level 3.
    case mark(Timestamp)
    /// All nodes follow these settings from now on. `weighted` counts only the first time: the members that keep their
    /// weight, because an operator may have set it at a time when that was not recorded. Since feature level 3.
    case agree(SharedSettings, weighted: [NodeID])
    /// Makes a new cluster a standby. Has no effect after `initialize`.
    case foundStandby
    /// Since feature level 4.
    case setRegion(RegionState)

    /// Numbers are never reused.
    private enum Tag: UInt8 {
        case admit = 2
        case setLeaving = 3
        case setWeight = 4
        case remove = 5
        case place = 6
        case initialize = 7
        case recover = 8
        case setFeatureLevel = 9
        case write = 10
        case mark = 14
        case agree = 11
        case foundStandby = 15
        case setRegion = 16
    }

    func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 256)
        switch self {
        case .initialize(let nodes, let partitions, let keyPartitions, let replicationFactor, let table):
            writer.write(Tag.initialize.rawValue)
            writer.write(nodes: nodes)
            writer.writeVarint(UInt64(partitions))
            writer.writeVarint(UInt64(keyPartitions))
            writer.writeVarint(UInt64(replicationFactor))
            writer.write(table)
        case .admit(let node, let replaced):
            writer.write(Tag.admit.rawValue)
            writer.write(nodes: [node])
            writer.write(replaced?.rawValue ?? 0)
        case .setLeaving(let id, let isLeaving):
            writer.write(Tag.setLeaving.rawValue)
            writer.write(id.rawValue)
            writer.write(UInt8(isLeaving ? 1 : 0))
        case .setWeight(let id, let weight):
            writer.write(Tag.setWeight.rawValue)
            writer.write(id.rawValue)
            writer.writeVarint(UInt64(weight))
        case .remove(let id):
            writer.write(Tag.remove.rawValue)
            writer.write(id.rawValue)
        case .place(let table, let nodes):
            writer.write(Tag.place.rawValue)
            writer.write(table)
            writer.write(placementNodes: nodes)
        case .recover(let recovery):
            writer.write(Tag.recover.rawValue)
            writer.writeVarint(recovery.time)
            writer.writeVarint(UInt64(recovery.lost.count))
            for id in recovery.lost { writer.write(id.rawValue) }
            writer.writeVarint(UInt64(recovery.partitions.count))
            for partition in recovery.partitions { writer.writeVarint(UInt64(partition.rawValue)) }
        case .setFeatureLevel(let level):
            writer.write(Tag.setFeatureLevel.rawValue)
            writer.write(level)
        case .write(let change):
            writer.write(Tag.write.rawValue)
            change.encode(into: &writer)
        case .foundStandby: writer.write(Tag.foundStandby.rawValue)
        case .setRegion(let state):
            writer.write(Tag.setRegion.rawValue)
            state.encode(into: &writer)
        case .mark(let time):
            writer.write(Tag.mark.rawValue)
            writer.writeVarint(time)
        case .agree(let settings, let weighted):
            writer.write(Tag.agree.rawValue)
            settings.encode(into: &writer)
            writer.write(nodeIDs: weighted)
        }
        return writer.bytes
    }

    init(decoding data: [UInt8]) throws(DecodeError) {
        self = try data.decoded { reader throws(DecodeError) in
            let byte = try reader.readByte()
            switch Tag(rawValue: byte) {
            case .initialize:
                return .initialize(
                    nodes: try reader.readNodes(),
                    partitions: try reader.readCount(limit: 16384, "partitions"),
                    keyPartitions: try reader.readCount(limit: 16384, "key partitions"),
                    replicationFactor: try reader.readCount(limit: 16, "replication factor"),
                    placement: try reader.readPlacementTable()
                )
            case .admit:
                guard let node = try reader.readNodes().first else { throw .malformed("admitted node") }
                let replaced = try reader.read(UInt64.self)
                return .admit(node, replacing: replaced == 0 ? nil : NodeID(replaced))
            case .setLeaving:
                return .setLeaving(NodeID(try reader.read(UInt64.self)), try reader.readByte() != 0)
            case .setWeight:
                return .setWeight(NodeID(try reader.read(UInt64.self)), try reader.readCount(limit: 100, "weight"))
            case .remove: return .remove(NodeID(try reader.read(UInt64.self)))
            case .place: return .place(try reader.readPlacementTable(), for: try reader.readPlacementNodes())
            case .recover:
                var recovery = QuorumRecovery(time: try reader.readVarint(), lost: [], partitions: [])
                for _ in 0..<(try reader.readCount(limit: PlacementTable.maxNodes, "lost nodes")) {
                    recovery.lost.append(NodeID(try reader.read(UInt64.self)))
                }
                for _ in 0..<(try reader.readCount(limit: 32_768, "partitions")) {
                    recovery.partitions.append(PartitionID(UInt32(clamping: try reader.readVarint())))
                }
                return .recover(recovery)
            case .setFeatureLevel: return .setFeatureLevel(try reader.read(UInt16.self))
            case .write: return .write(try ClusterRecords.Change(from: &reader))
            case .foundStandby: return .foundStandby
            case .setRegion: return .setRegion(try RegionState(from: &reader))
            case .mark: return .mark(try reader.readVarint())
            case .agree:
                let settings = try SharedSettings(from: &reader)
                return .agree(settings, weighted: try reader.readNodeIDs())
            case nil: throw .unknown(field: "control command", value: UInt64(byte))
            }
        }
    }
}

extension ByteWriter {
    fileprivate mutating func write(nodeIDs: [NodeID]) {
        writeVarint(UInt64(nodeIDs.count))
        for id in nodeIDs { write(id.rawValue) }
    }

    fileprivate mutating func write(nodes: [ClusterNode]) {
        writeVarint(UInt64(nodes.count))
        for node in nodes {
            write(node.id.rawValue)
            writeString(node.name)
            writeString(node.host)
            write(node.meshPort)
            writeString(node.zone)
            writeVarint(UInt64(node.weight))
            write(UInt8(node.isLeaving ? 1 : 0))
        }
    }

    fileprivate mutating func write(placementNodes nodes: [PlacementNode]) {
        writeVarint(UInt64(nodes.count))
        for node in nodes {
            write(node.id.rawValue)
            writeString(node.zone)
            writeVarint(UInt64(node.weight))
        }
    }
}

extension ByteReader {
    fileprivate mutating func readNodeIDs() throws(DecodeError) -> [NodeID] {
        var ids: [NodeID] = []
        for _ in 0..<(try readCount(limit: PlacementTable.maxNodes, "nodes")) {
            ids.append(NodeID(try read(UInt64.self)))
        }
        return ids
    }

    fileprivate mutating func readNodes() throws(DecodeError) -> [ClusterNode] {
        var nodes: [ClusterNode] = []
        for _ in 0..<(try readCount(limit: PlacementTable.maxNodes, "nodes")) {
            let id = NodeID(try read(UInt64.self))
            let name = try readString(limit: 255, "node name")
            let host = try readString(limit: 255, "node host")
            let meshPort = try read(UInt16.self)
            var node = ClusterNode(
                id: id,
                name: name,
                host: host,
                meshPort: meshPort,
                zone: try readString(limit: 255, "zone"),
                weight: try readCount(limit: 100, "weight")
            )
            node.isLeaving = try readByte() != 0
            nodes.append(node)
        }
        return nodes
    }

    fileprivate mutating func readPlacementNodes() throws(DecodeError) -> [PlacementNode] {
        var nodes: [PlacementNode] = []
        for _ in 0..<(try readCount(limit: PlacementTable.maxNodes, "planned nodes")) {
            let id = NodeID(try read(UInt64.self))
            let zone = try readString(limit: 255, "zone")
            nodes.append(PlacementNode(id: id, zone: zone, weight: try readCount(limit: 100, "weight")))
        }
        return nodes
    }
}
