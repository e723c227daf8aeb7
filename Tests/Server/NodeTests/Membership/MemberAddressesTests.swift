import Broker
import ClusterConfiguration
import Primitives
import SWIM
import Testing

@testable import Node
@testable import NodeData

/// Where a node looks for the other members.
@Suite struct MemberAddressesTests {
    private var remembered: MemberList {
        var list = MemberList(nodes: [
            ClusterNode(id: NodeID(1), name: "n1", host: "192.0.2.1", meshPort: 7946),
            ClusterNode(id: NodeID(2), name: "n2", host: "two.example", meshPort: 7946),
        ])
        for number: UInt64 in 1...2 {
            list.gossip[NodeID(number)] = GossipAddress(host: "192.0.2.\(number)", port: 7947)
        }
        return list
    }

    /// `hosts` are those of n1, n2 … in the file of n1.
    private func isElsewhere(_ hosts: String..., seeds: [String] = [], isCopy: Bool) -> Bool {
        let listed = hosts.enumerated().map { index, host in
            var node = ClusterConfiguration.Node()
            node.id = "n\(index + 1)"
            node.host = host
            node.meshPort = 7946
            node.gossipPort = 7947
            return node
        }
        return MemberAddresses.isElsewhere(
            listed[0],
            listed: listed,
            seeds: seeds,
            remembered: remembered,
            isCopy: isCopy
        )
    }

    @Test("a node forgets the members' addresses only if its file leads to none of them", arguments: [false, true])
    func elsewhere(isCopy: Bool) {
        #expect(isElsewhere("198.51.100.1", "198.51.100.2", isCopy: isCopy))
        #expect(isElsewhere("198.51.100.1", isCopy: isCopy) == isCopy)
        #expect(!isElsewhere("192.0.2.1", isCopy: isCopy))
        #expect(!isElsewhere("198.51.100.1", "two.example", isCopy: isCopy))
        #expect(!isElsewhere("198.51.100.1", seeds: ["192.0.2.2"], isCopy: isCopy))
        #expect(!isElsewhere("198.51.100.1", seeds: ["two.example:7947"], isCopy: isCopy))
    }

    @Test("a member's host name is resolved again, because it may refer to another machine here")
    func names() {
        let addresses = MemberAddresses(listed: [], isRelocated: false)
        #expect(addresses.gossipSeeds(remembered, own: "n1") == ["two.example:7947"])
        #expect(addresses.gossipSeeds(remembered, own: "n2") == ["192.0.2.1:7947"])
    }

    @Test("gossip's addresses come before the file's, and a relocated node uses no remembered ones")
    func precedence() throws {
        var listed = ClusterConfiguration.Node()
        (listed.id, listed.host) = ("n1", "listed")
        let home = MemberAddresses(listed: [listed], isRelocated: false)
        let away = MemberAddresses(listed: [listed], isRelocated: true)
        var removed = remembered
        removed.former = [FormerNode(id: NodeID(2), name: "n2")]
        let peers = [
            home.meshPeers(remembered, seen: [try NodeScene.member(1)]), away.meshPeers(remembered, seen: []),
            home.meshPeers(removed, seen: []),
        ]
        #expect(peers.map { $0.map(\.host) } == [["seen", "two.example"], ["listed", ""], ["listed", ""]])
        #expect(away.gossipSeeds(remembered, own: "n1") == ["192.0.2.2:7947"])
        #expect([home.canDial("n2"), away.canDial("n1"), away.canDial("n2")] == [true, true, false])
    }

    @Test("an expected node that runs in another cluster for three seconds is a split brain, unlike a former member")
    func splitBrain() throws {
        var detector = SplitBrainDetector()
        var list = remembered
        list.former = [FormerNode(id: NodeID(3), name: "n3")]
        let others = [try NodeScene.member(6, .down), try NodeScene.member(7, isJoining: true)]
        let seen = try (1...5).map { try NodeScene.member($0) } + others
        let names: [[String]] = [0, 2999, 3000, 9000].map { (milliseconds: UInt64) in
            detector.see(seen, list, at: .zero + .milliseconds(milliseconds)) { $0 != "n5" }
            list = MemberList(nodes: [remembered.nodes[0]])
            return detector.names
        }
        #expect(names == [[], [], ["n4"], ["n4"]])
    }
}
