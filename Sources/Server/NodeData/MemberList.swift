import Broker
import LogStorage
import NodeKit
import Primitives
import SWIM

/// The members of the cluster and their addresses, as this node last knew them. After a restart, the node uses the list
/// to find the others. The control group has the authoritative list.
package struct MemberList: Sendable, Equatable {
    package var nodes: [ClusterNode]
    /// Nodes that `vencejo recover`, `restore` or `forget` removed by force.
    package var former: [FormerNode] = []
    /// The feature level that the cluster had agreed on. This disk may contain its formats.
    package var featureLevel: UInt16 = FeatureLevel.initial
    /// The gossip addresses of the members that this node has met.
    package var gossip: [NodeID: GossipAddress] = [:]

    package static let file = "members"
    /// The first format began with the number of nodes, which is never 0. A 0 is therefore followed by a format number.
    private static let format: UInt8 = 2

    package init(nodes: [ClusterNode], former: [FormerNode] = [], featureLevel: UInt16 = FeatureLevel.initial) {
        self.nodes = nodes
        self.former = former
        self.featureLevel = featureLevel
    }

    /// Updates the gossip addresses of the members.
    package mutating func learn(_ seen: [Member]) {
        gossip = gossip.filter { row in nodes.contains { $0.id == row.key } }
        for member in seen where nodes.contains(where: { $0.id == member.node }) {
            gossip[member.node] = member.address
        }
    }

    /// Returns nil if the node never belonged to a cluster.
    package static func load<D: Disk>(
        from store: LogStore<D>,
        own name: String,
        node: NodeID
    ) throws -> MemberList? {
        guard let bytes = try store.readMeta(file) else { return nil }
        let list: MemberList
        do {
            list = try MemberList(decoding: bytes)
        } catch {
            throw NodeError.damagedMeta(file)
        }
        if let own = list.nodes.first(where: { $0.id == node }), own.name != name {
            throw NodeError.foreignDirectory(name: name, owner: own.name)
        }
        return list
    }

    /// Throws if this version may not be able to read everything that the cluster has written here.
    func checkFeatureLevel() throws(NodeError) {
        let supported = FeatureLevel.newest
        if featureLevel > supported { throw .featureLevel(cluster: featureLevel, program: supported) }
    }

    package init(decoding bytes: [UInt8]) throws {
        self.init(nodes: [])
        try bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            var count = try reader.readCount(limit: 4096, "members")
            let isFirst = count > 0
            if !isFirst {
                let number = try reader.readByte()
                guard number == MemberList.format else {
                    throw DecodeError.unknown(field: "members", value: UInt64(number))
                }
                count = try reader.readCount(limit: 4096, "members")
            }
            for _ in 0..<count {
                let name = try reader.readString(limit: 255, "node name")
                let id = NodeID(try reader.read(UInt64.self))
                let host = try reader.readString(limit: 255, "host")
                nodes.append(ClusterNode(id: id, name: name, host: host, meshPort: try reader.read(UInt16.self)))
                if isFirst { continue }
                let address = try reader.readString(limit: GossipAddress.maxHostBytes, "gossip host")
                gossip[id] = GossipAddress(host: address, port: try reader.read(UInt16.self))
            }
            if !isFirst {
                for _ in 0..<(try reader.readCount(limit: ControlState.formerNodesMax, "former nodes")) {
                    let id = NodeID(try reader.read(UInt64.self))
                    former.append(FormerNode(id: id, name: try reader.readString(limit: 255, "node name")))
                }
                featureLevel = try reader.read(UInt16.self)
            }
            try reader.expectEnd()
        }
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(0)
        writer.write(MemberList.format)
        writer.writeVarint(UInt64(nodes.count))
        for node in nodes {
            writer.writeString(node.name)
            writer.write(node.id.rawValue)
            writer.writeString(node.host)
            writer.write(node.meshPort)
            writer.writeString(gossip[node.id]?.host ?? "")
            writer.write(gossip[node.id]?.port ?? 0)
        }
        writer.writeVarint(UInt64(former.count))
        for node in former {
            writer.write(node.id.rawValue)
            writer.writeString(node.name)
        }
        writer.write(featureLevel)
        return writer.bytes
    }

    /// The prefix of the refusal sent to a node that was removed by force. A node that receives it soon after startup
    /// exits. Older versions match this text, so it must not change.
    package static let givenUp = "this node was given up when its cluster was recovered from the loss of a majority"

    /// Returns the refusal for a node that was removed by force, or nil for any other node.
    package func dismissal(name: String, node: NodeID) -> String? {
        guard former.contains(where: { $0.id == node }) else { return nil }
        return "\(MemberList.givenUp), or by `vencejo forget` or `restore` (\(name), identity \(node)): its data is "
            + "outdated. Wipe it and start the node with --join"
    }

    /// Returns why a node is refused although it knows the secret, or nil if it is accepted.
    package func refusal(name: String, node: NodeID) -> String? {
        if let dismissal = dismissal(name: name, node: node) { return dismissal }
        guard let known = nodes.first(where: { $0.name == name }) else {
            return "\(name) does not belong to this cluster (yet): start it with --join"
        }
        guard known.id != node else { return nil }
        return "\(name) was identity \(known.id) and is now \(node): its data directory was replaced. "
            + "Restore the directory, or start it with --join to come back as a new node"
    }
}
