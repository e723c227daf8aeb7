import Primitives
import RESPServer
import Testing

@testable import Broker
@testable import Node
@testable import SWIM

@Suite struct AnnouncedAddressTests {
    @Test("Redis clients are given the announced addresses, also of nodes that only gossip knows")
    func topology() async throws {
        let scene = try NodeScene()
        let text = """
            [resp]
            announce = [
                { node = "n1", resp_port = 6001, sentinel_port = 26001 },
                { node = "n2", host = "outside", cluster_port = 7002, sentinel_port = 26002 },
            ]
            """
        var (members, seen) = ([ClusterNode](), [Member]())
        for number: UInt64 in [2, 3] {
            let (id, name) = (NodeID(number), "n\(number)")
            members.append(ClusterNode(id: id, name: name, host: "inside", meshPort: 1, zone: "", weight: 1))
            var member = try NodeScene.member(number)
            member.metadata = try MemberMetadata(
                node: id,
                name: name,
                host: "inside",
                meshPort: 1,
                respPort: 6379,
                clusterPort: 7379,
                sentinelPort: 26379
            )
            seen.append(member)
        }
        try await scene.run(text) { node in
            node.respServer.observe(members, seen: seen, peers: [])
            let nodes = node.respServer.node.topology?.nodes ?? []
            let addresses = nodes.map { "\($0.host) \($0.port) \($0.clusterPort) \($0.sentinelPort)" }
            #expect(addresses == ["127.0.0.1 6001 0 0", "outside 6379 7002 26002", "inside 6379 7379 26379"])
        }
    }

    @Test("a node that drains is not offered, nor one that starts, unless clients would know only one address")
    func servingStates() async throws {
        let cases: [(states: [ServingState], offered: [Bool])] = [
            ([.serving, .starting], [true, true, false]), ([.draining, .serving], [true, false, true]),
            ([.starting, .draining], [true, true, false]),
        ]
        let members = [2, 3].map {
            ClusterNode(id: NodeID($0), name: "n\($0)", host: "h", meshPort: 1, zone: "", weight: 1)
        }
        let peers = members.map { BrokerStatus.Peer(id: $0.id, isUp: true, isSuspected: false) }
        try await NodeScene().run { node in
            for (states, offered) in cases {
                var seen = [try NodeScene.member(2), try NodeScene.member(3)]
                for index in seen.indices { states[index].write(to: &seen[index].metadata, placementVersion: 5) }
                #expect(seen.map { ServingState($0.metadata) } == states)
                node.respServer.observe(members, seen: seen, peers: peers)
                #expect(node.respServer.node.topology?.nodes.map(\.admitsClients) == offered)
            }
        }
    }

    @Test("an announced address that cannot work is refused, with its key")
    func refusals() async throws {
        let scene = try NodeScene()
        let cases: [(value: String, problem: String)] = [
            ("'a:1'", "must be a list of"), ("['a:1']", "must be a table"),
            ("[{ host = 'a' }]", "resp.announce.node: missing"),
            ("[{ node = 'n1', port = 1 }]", "resp.announce.port: unknown key"),
            ("[{ node = 'n1', cluster_port = 65536 }]", "resp.announce.cluster_port: must be 0...65535"),
            ("[{ node = 'n1', host = 'a:1' }]", "resp.announce[0].host"),
            ("[{ node = 'n1' }, { node = 'n1' }]", "is listed twice"),
            ("[{ node = 'n1', resp_port = 65535 }]", "more than 65535"),
        ]
        for (value, problem) in cases {
            let failure = await NodeScene.failure {
                _ = try scene.configuration("[resp]\nreplica_port_offset = 1\nannounce = \(value)")
            }
            #expect(failure.contains(problem), "\(failure)")
        }
    }
}
