import Foundation
import Primitives
import Testing

@testable import bench

@Suite("The fault matrix")
struct FaultTests {
    @Test("every cell cuts what its name says, and nothing else")
    func drops() {
        typealias Drop = FaultNetwork.Drop
        #expect(FaultCell.kill.drops(victim: 1, nodes: 3) == [])
        // The victim's packets arrive, and it receives nothing.
        #expect(FaultCell.sendOnly.drops(victim: 1, nodes: 3) == [Drop(from: 0, to: 1), Drop(from: 2, to: 1)])
        #expect(FaultCell.receiveOnly.drops(victim: 1, nodes: 3) == [Drop(from: 1, to: 0), Drop(from: 1, to: 2)])
        #expect(FaultCell.pair.drops(victim: 4, nodes: 5) == [Drop(from: 4, to: 0), Drop(from: 0, to: 4)])
        let blackhole = FaultCell.blackhole.drops(victim: 0, nodes: 5)
        #expect(blackhole.count == 8 && blackhole.allSatisfy { ($0.from == 0) != ($0.to == 0) && $0.percent == 100 })
        #expect(FaultCell.loss.drops(victim: 0, nodes: 5).allSatisfy { $0.percent == 20 })
        // Two of five, one of three; what stays on one side is not cut.
        #expect(FaultCell.split.side(of: 4, nodes: 5) == [4, 0])
        #expect(FaultCell.split.side(of: 2, nodes: 3) == [2])
        let split = FaultCell.split.drops(victim: 4, nodes: 5)
        #expect(split.count == 12)
        #expect(split.allSatisfy { [4, 0].contains($0.from) != [4, 0].contains($0.to) })
    }

    @Test("a node's rules drop its inbound packets, replace all earlier rules, and can be cleared")
    func rules() {
        let hosts = ["10.77.0.1", "10.77.0.2", "10.77.0.3"]
        let drops = [FaultNetwork.Drop(from: 0, to: 1), FaultNetwork.Drop(from: 2, to: 1, percent: 20)]
        let text = FaultNetwork.rules(of: 1, hosts: hosts, drops)
        #expect(text.contains("flush chain ip faults input; add rule ip faults input ip saddr 10.77.0.1 drop; "))
        #expect(text.hasSuffix("add rule ip faults input ip saddr 10.77.0.3 numgen random mod 100 < 20 drop"))
        #expect(FaultNetwork.rules(of: 0, hosts: hosts, drops).hasSuffix("flush chain ip faults input"))
    }

    @Test("an MTU black hole drops only large packets, and only between the victim and other nodes")
    func largePackets() {
        let drops = FaultCell.mtu.drops(victim: 0, nodes: 3)
        let text = FaultNetwork.rules(of: 1, hosts: ["a", "b", "c"], drops)
        #expect(
            text.hasSuffix("flush chain ip faults input; add rule ip faults input ip saddr a meta length > 1400 drop")
        )
        #expect(drops.count == 4)
    }

    @Test("a cell with a balancer runs once for each, and the others once for each victim")
    func plan() {
        let plan = FaultMatrix.plan([.kill, .link, .join], [.control, .owner], [.haproxy, .nginx])
        let expected = ["kill control", "kill owner", "link control haproxy", "link control nginx", "join newcomer"]
        #expect(plan.map { $0.names.joined(separator: " ") } == expected)
    }

    @Test("both pools of a balancer's sample get every node, and its rules stay")
    func samples() throws {
        let nodes = (1...5).map { number in
            ClusterFile.Node(
                id: "n\(number)",
                host: "h\(number)",
                gatewayPort: 1,
                meshPort: 2,
                adminPort: 3,
                dataDirectory: ""
            )
        }
        let root = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
        let rules: [FaultBalancer: String] = [.haproxy: "server n5 h5:1 cookie n5", .nginx: "auth_request"]
        for (balancer, rule) in rules {
            let sample = try String(contentsOfFile: "\(root)/\(balancer.sample)", encoding: .utf8)
            let text = balancer.adapt(sample, to: nodes)
            #expect(text.components(separatedBy: " h5:1").count == 3)
            #expect(text.contains(rule) && !text.contains(":8000"))
        }
    }

    @Test("one slow client of the victim misses the goal, and a balancer that did not run meets none")
    func balancedGoals() {
        var plan = FaultMatrix.plan([.link, .cutOff, .lossy], [.owner], [.nginx])
        plan[0].silence.readyPublishers = [50, 1900]
        plan[1].silence.victimSubscribers = [50, 10_001]
        plan[2].reason = "no nginx found"
        let summary = FaultSummary(outcomes: plan, logs: FaultMatrix.LogComparison(text: "", isEqual: true))
        let verdicts: [String] = summary.goals.filter { $0.isMet != nil }.map { "\($0.name): \($0.verdict)" }
        #expect(verdicts == ["one blocked link 16 s: met", "cut-off node 16 s: not met"])
    }

    @Test("a silence counts from its beginning, and to the end of the window")
    func silences() {
        let milliseconds: [UInt64] = [10, 20, 30, 130, 140].map { $0 * 1_000_000 }
        func longest(_ began: UInt64, _ end: UInt64) -> Double {
            FaultSilence.longest(milliseconds, began * 1_000_000, end * 1_000_000)
        }
        #expect(longest(0, 50) == 20)
        #expect(longest(60, 135) == 100)
        #expect(longest(135, 400) == 260)
        #expect(FaultSilence.longest([], 5_000_000, 7_000_000) == 2)
        #expect(percentile(99, of: []) == nil)
        #expect(percentile(50, of: [3, 1, 2]) == 2)
        #expect(percentile(99, of: (1...200).map(Double.init)) == 198)
        #expect(percentile(100, of: [3, 1, 2]) == 3)
    }

    @Test("node events are counted by kind")
    func incidents() {
        var count = IncidentCount()
        for (kind, text) in [
            ("peer", "n1 is suspected after 401 ms of silence"), ("peer", "n1 is heard again"),
            ("owner", "n2 owns p7 in term 3, 431 ms after its last owner was heard"),
            ("owner", "n2 owns p8 in term 3, 77 ms after its last owner was heard"),
            ("owner", "n2 no longer owns p7 (term 4); n1 leads"),
            ("quorum", "p3 has no owner: guaranteed publishes are refused"), ("quorum", "p3 has an owner again"),
        ] { count.add(NodeStatus.Event(time: 1, kind: kind, text: text)) }
        #expect(count.suspected == 1 && count.heardAgain == 1 && count.quorumLost == 1)
        #expect(count.takeovers == 2 && count.slowestTakeover == 431)
    }

    @Test("ownerships are counted over nodes that answer, that do not, and that restart")
    func ownerships() {
        var before = OwnershipCount([])
        var after = before
        before.won = [10, 20, 30, nil]
        after.won = [12, nil, 4, 7]
        #expect(after.since(before) == 2 + 4)
        #expect(NodeStatus.ownershipsWon(in: "# HELP x\nvencejo_ownerships_won_total{node=\"n1\"} 41\n") == 41)
        #expect(NodeStatus.ownershipsWon(in: "nothing") == nil)
    }

    @Test("a placement has settled when every node has exactly its assigned replicas")
    func settled() throws {
        func status(
            _ node: String,
            epoch: Int = 2,
            names: [String],
            replicas: [String],
            role: String
        ) throws -> NodeStatus {
            let members = names.map { #"{"name":"\#($0)"}"# }.joined(separator: ",")
            let list = replicas.map { #""\#($0)""# }.joined(separator: ",")
            let text = #"""
                {"node":"\#(node)","degraded":false,"placementEpoch":\#(epoch),"nodes":[\#(members)],"events":[],
                "partitions":[{"id":0,"owner":"n1","replicas":[\#(list)],"role":"\#(role)","degraded":false}]}
                """#
            return try JSONDecoder().decode(NodeStatus.self, from: Data(text.utf8))
        }
        let both = ["n1", "n2"]
        let old = try status("n1", epoch: 1, names: ["n1"], replicas: ["n1"], role: "leader")
        let first = try status("n1", names: both, replicas: both, role: "leader")
        let second = try status("n2", names: both, replicas: both, role: "follower")
        #expect(NodeStatus.isSettled([first, second], "n2", isMember: true))
        #expect(!NodeStatus.isSettled([first, second], "n2", isMember: false))
        #expect(NodeStatus.isSettled([old], "n2", isMember: false))
        #expect(!NodeStatus.isSettled([old, second], "n2", isMember: true))
        let empty = try status("n2", names: both, replicas: both, role: "none")
        #expect(!NodeStatus.isSettled([first, empty], "n2", isMember: true))
        let surplus = try status("n3", names: both, replicas: both, role: "follower")
        #expect(!NodeStatus.isSettled([first, second, surplus], "n2", isMember: true))
        #expect(!NodeStatus.isSettled([first, nil], "n2", isMember: true))
        let ahead = try status("n2", epoch: 9, names: both, replicas: both, role: "follower")
        var asked = 0
        let statuses = [first, ahead, second].lazy.map { status -> NodeStatus? in
            asked += 1
            return status
        }
        #expect(!NodeStatus.isSettled(statuses, "n2", isMember: true))
        #expect(asked == 2)

        let change = PlacementChange(from: old, to: first, seconds: 1)
        #expect(change.moved == 1 && change.replicas == 2 && change.share == 0.5 && change.mostToMean == 1)
    }

    @Test("an isolated node that acknowledges, refuses permanently or stays silent is detected")
    func isolation() {
        var finding = IsolationProbe.Finding()
        finding.degradedAfter = 1.7
        finding.refusedForNow = 8
        finding.bestEffortRooms = 8
        finding.bestEffortDelivered = 8
        #expect(finding.faults == [])
        finding.acknowledged = 1
        #expect(finding.faults.count == 1)
        finding = IsolationProbe.Finding()
        finding.bestEffortRooms = 8
        #expect(finding.faults.count == 3)
    }
}
