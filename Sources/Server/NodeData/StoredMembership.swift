import Cluster
import ClusterConfiguration
import LogFormat
import LogStorage
import NodeKit
import Primitives

/// What a data directory says about its node and its cluster. It is read without opening the log, which would repair
/// the log and count a start.
package struct StoredMembership: Sendable {
    package let node: NodeID
    package let members: MemberList
    /// The members, at the addresses that the node may dial even if its directory is a clone.
    package let peers: [MeshPeer]

    /// Returns nil if the directory belongs to no cluster, or cannot be read. Opening the log then says why.
    package init?(_ setup: any NodeStart) {
        func read(_ name: String) -> [UInt8]? {
            let file = "\(setup.own.dataDirectory)/meta/\(name)"
            guard let stored = try? PosixDisk().contents(of: file, limit: 4 << 20) else { return nil }
            return try? stored.withUnsafeBytes { try MetaFormat.decode(name: name, $0) }
        }
        guard let uuid = read(NodeIdentity.file), let list = read(MemberList.file),
            let members = try? MemberList(decoding: list)
        else { return nil }
        let listed = setup.configuration.nodes
        let isElsewhere = MemberAddresses.isElsewhere(
            setup.own,
            listed: listed,
            seeds: setup.join + setup.configuration.gossipSeeds,
            remembered: members,
            isCopy: true
        )
        let addresses = MemberAddresses(listed: listed, isRelocated: isElsewhere || read(MemberAddresses.file) != nil)
        node = NodeIdentity(uuid: uuid).node
        self.members = members
        peers = addresses.meshPeers(members, seen: [])
    }
}
