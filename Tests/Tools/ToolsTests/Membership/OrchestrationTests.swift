import Admin
import ClusterConfiguration
import Primitives
import Testing

@testable import Node
@testable import vencejo

@Suite struct OrchestrationTests {
    @Test("only the first of all nodes founds a cluster, and only if each has said that it is empty")
    func founding() {
        let peers = (0..<3).map { FoundingRule.Peer(name: "v-\($0)", address: "10.0.0.\($0)") }
        let cases: [(String?, (inout FoundingRule) -> Void)] = [
            (nil, { _ in }),
            (nil, { $0.resolved.append("fd00::1") }),
            ("only 1 of 3 nodes have met (v-0)", { ($0.others, $0.resolved) = ([], ["10.0.0.0"]) }),
            ("only 2 of 3 nodes have met (v-0, v-1)", { $0.others[1].isAlive = false }),
            ("v-0 belongs to a cluster", { $0.own.hasCluster = true }),
            (
                "v-3 belongs to a cluster",
                { $0.others += [.init(name: "v-3", address: "", isAlive: false, hasCluster: true)] }
            ),
            ("no gossip from 10.0.0.3, which may belong to a cluster", { $0.resolved.append("10.0.0.3") }),
            ("gossip.discovery does not resolve to 10.0.0.0 yet", { $0.resolved = [] }),
            ("two nodes have the same name", { $0.others.append(peers[0]) }),
            ("v-1 is the one to found the cluster", { $0.own.name = "v-9" }),
        ]
        for (objection, change) in cases {
            var rule = FoundingRule(own: peers[0], others: Array(peers[1...]), resolved: peers.map(\.address))
            change(&rule)
            #expect(rule.objection(expecting: 3) == objection)
        }
    }

    @Test("a pod hands its data over only while its StatefulSet wants fewer pods, but some")
    func stopping() {
        let lost = PodStop.Scale.unknown("down")
        let runs: [[(PodStop.Scale, PodStop.Standing, PodStop.Step)]] = [
            [(.replicas(4), .member, .stop)],
            [(.replicas(4), .leaving, .stop)],
            [(.replicas(0), .member, .stop)],
            [(.replicas(3), .outside, .stop)],
            [(.replicas(3), .member, .leave), (.replicas(3), .outside, .wait)],
            [(.replicas(3), .silent, .wait), (lost, .member, .leave), (lost, .leaving, .wait)],
            [(.replicas(3), .member, .leave), (.replicas(5), .leaving, .stay), (.replicas(5), .member, .stop)],
            [(.replicas(3), .needed, .leave)],
            [(.replicas(1), .member, .leave), (.denied("no"), .leaving, .fail("no"))],
            [(lost, .member, .wait), (lost, .member, .fail("down"))],
        ]
        for run in runs {
            var stop = PodStop(ordinal: 3, longestHold: .seconds(3600))
            let steps = run.enumerated().map { stop.step($1.0, $1.1, elapsed: $0 == 0 ? .zero : PodStop.timeout) }
            #expect(steps == run.map(\.2))
        }
    }

    @Test("a pod that will return waits while the cluster needs it, but leaves time for its drain")
    func holding() {
        let three = PodStop.Scale.replicas(3)
        let lost = PodStop.Scale.unknown("down")
        let runs: [[(UInt64, PodStop.Scale, PodStop.Standing, PodStop.Step)]] = [
            [(0, three, .needed, .hold), (1, three, .member, .stop)],
            [(59, lost, .member, .wait), (60, lost, .member, .fail("down"))],
            [(599, three, .needed, .hold), (600, three, .needed, .stop)],
            [(0, three, .needed, .hold), (1, .replicas(0), .needed, .stop)],
            [(0, three, .needed, .hold), (1, .denied("no"), .needed, .fail("no"))],
            [(100, lost, .needed, .hold), (101, lost, .member, .fail("down"))],
            [(0, three, .silent, .wait), (9, three, .silent, .wait), (10, three, .silent, .stop)],
            [(0, three, .silent, .wait), (5, three, .needed, .hold), (20, three, .silent, .wait)],
        ]
        for run in runs {
            var stop = PodStop(ordinal: 2, longestHold: .seconds(600))
            for (seconds, scale, standing, expected) in run {
                let step = stop.step(scale, standing, elapsed: .seconds(seconds))
                #expect(step == expected, "after \(seconds) s of \(run)")
            }
        }
    }

    @Test("the cluster needs a node while replicas are missing, unless that node is cut off or is itself the cause")
    func needed() {
        func standing(_ states: [String], missing: Int?, hasGoodDisk: Bool = true) -> PodStop.Standing {
            let nodes = states.enumerated().map { index, state in
                StatusReport.Node(
                    name: "v-\(index)",
                    id: "",
                    state: state,
                    host: "",
                    gatewayPort: 0,
                    zone: "",
                    owned: 0
                )
            }
            var report = StatusReport(
                node: "v-2",
                mode: "cluster",
                version: "",
                cluster: "",
                uptimeSeconds: 0,
                ready: true,
                reason: "",
                degraded: false,
                diskHealthy: hasGoodDisk,
                controlLeader: nil,
                placementEpoch: 1,
                connections: 0,
                sessions: 0,
                publishesAccepted: 0,
                messagesSent: 0,
                logBytes: 0,
                nodes: nodes,
                partitions: [],
                events: [],
                warnings: []
            )
            report.health = StatusReport.Health([], missingCopies: missing)
            return PodStop.Standing(report)
        }
        #expect(standing(["up", "up", "self"], missing: 0) == .member)
        #expect(standing(["down", "up", "self"], missing: 9) == .needed)
        #expect(standing(["down", "up", "self"], missing: nil) == .needed)
        #expect(standing(["up", "up", "self"], missing: 1) == .needed)
        #expect(standing(["up", "up", "self"], missing: 1, hasGoodDisk: false) == .member)
        #expect(standing(["down", "up", "self"], missing: 9, hasGoodDisk: false) == .needed)
        #expect(standing(["down", "suspected", "self"], missing: 27) == .member)
        #expect(standing(["down", "up", "leaving"], missing: 9) == .leaving)
        #expect(standing(["down", "down", "self", "up"], missing: 9) == .member)
        #expect(standing(["up", "up"], missing: 0) == .outside)
    }

    @Test(
        "discovery needs a bare name, gossip, and no list of nodes",
        arguments: [
            ("'peers:7947'", "without a port"), ("'peers'\nenabled = false", "needs gossip.enabled"),
            ("'peers'\n[[node]]\nid = 'b'\nhost = 'b'\ndata_dir = 'b'", "replaces the list of nodes"),
        ]
    )
    func refusal(rest: String, reason: String) {
        let text = "[[node]]\nid = 'a'\ndata_dir = 'a'\n[gossip]\ndiscovery = \(rest)"
        let error = #expect(throws: ConfigurationError.self) {
            try ClusterConfiguration.load(text: text, path: "test", environment: [:])
        }
        #expect(String(describing: error).contains(reason))
    }
}
