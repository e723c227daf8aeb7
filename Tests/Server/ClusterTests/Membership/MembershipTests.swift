import Admin
import AdminClient
import Foundation
import Glibc
import HistoryChecker
import Node
import NodeKit
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Members that join and leave while messages flow.
    @Suite struct MembershipTests {
        private static let rooms = ["member:a", "member:b", "member:c"]

        /// The nodes that hold each partition's replicas.
        private typealias Table = [Int: [String]]

        /// `founders` of `nodes` form the cluster; the others are there to join it.
        private static func options(_ founders: Int, of nodes: Int, partitions: Int = 16) -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = nodes
            options.founders = founders
            options.partitions = partitions
            options.clusterKeys = "threads = 1\nparallel_syncs = 8"
            return options
        }

        private static func form(_ cluster: ProcessCluster) async throws {
            let founders = Array(cluster.founders.indices)
            for index in founders { try cluster.start(index) }
            try await cluster.awaitReady(founders)
        }

        /// Waits until the nodes `indices` are ready, list each other and nobody else, agree on one placement, and hold
        /// the replicas that it assigns them and no others.
        @discardableResult
        private static func settle(
            _ cluster: ProcessCluster,
            _ indices: [Int],
            within seconds: Double = 90
        ) async throws -> Table {
            let names = indices.map { cluster.nodes[$0].id }.sorted()
            var table: Table = [:]
            var why = ""
            let isSettled = try await eventually(within: seconds) {
                var tables: [Int: Table] = [:]
                var epochs: Set<UInt64> = []
                for index in indices {
                    let name = cluster.nodes[index].id
                    if let exit = cluster.child(index)?.exit { throw ClusterFailure("\(name) exited with \(exit)") }
                    guard let report = try? await cluster.status(index) else {
                        why = "\(name) does not answer"
                        return false
                    }
                    why = "\(name): " + (problem(report, names) ?? "its placement differs from the others'")
                    if problem(report, names) != nil { return false }
                    let alive = try? await cluster.metric("gossip_members", of: index, label: #"state="alive""#)
                    if alive != Double(names.count) {
                        why = "\(name) receives gossip from \(alive ?? -1) nodes"
                        return false
                    }
                    epochs.insert(report.placementEpoch)
                    tables[index] = Table(uniqueKeysWithValues: report.partitions.map { ($0.id, $0.replicas) })
                }
                table = tables[indices[0]] ?? [:]
                return epochs.count == 1 && tables.values.allSatisfy { $0 == table }
            }
            guard isSettled else { throw ClusterFailure("not settled within \(seconds) s: \(why)") }
            return table
        }

        /// Why the reporting node has not settled, or nil if it has.
        private static func problem(_ report: StatusReport, _ names: [String]) -> String? {
            if !report.ready { return report.reason }
            if report.nodes.map(\.name) != names { return "lists \(report.nodes.map(\.name))" }
            if let away = report.nodes.first(where: { $0.state != "up" && $0.state != "self" }) {
                return "\(away.name) is \(away.state)"
            }
            // Members are admitted first and get replicas afterwards.
            if let new = names.first(where: { name in !report.partitions.contains { $0.replicas.contains(name) } }) {
                return "\(new) has no replicas"
            }
            for row in report.partitions {
                if row.owner == nil { return "partition \(row.id) has no owner" }
                if row.faulty || row.replicas.contains(report.node) != (row.role != "none") {
                    return "its replica of partition \(row.id) is \(row.faulty ? "being filled" : row.role)"
                }
            }
            return nil
        }

        /// The number of replicas on each node.
        private static func shares(_ table: Table) -> [String: Int] {
            table.values.reduce(into: [:]) { shares, row in for node in row { shares[node, default: 0] += 1 } }
        }

        /// Runs a `vencejo` command against the cluster and returns its output.
        @discardableResult
        private static func command(_ cluster: ProcessCluster, _ arguments: String...) async throws -> [String] {
            let result = try await Executable.run(arguments + ["--config", cluster.configurationPath])
            guard result.exit == .code(0) else { throw ClusterFailure("\(arguments): \(result)") }
            return result.lines
        }

        /// Waits until the given number of further publishes are acknowledged.
        private static func flow(_ load: Load, _ count: Int = 50) async throws {
            let goal = load.acknowledged + count
            #expect(try await eventually(within: 60) { load.acknowledged >= goal }, "publishes continue")
        }

        private static func judge(_ load: Load, _ what: String) async throws {
            let report = try await load.finish()
            print("\(what): \(Load.summary(report))")
            #expect(report.isValid, "\(report.violations.prefix(10))")
            #expect(load.recorder.failures == [])
            #expect(report.statistics.declaredGaps == 0)
            #expect(report.statistics.acknowledged > 100)
        }

        // MARK: Join

        @Test(
            """
            a fourth node joins three under load: all agree, about a quarter moves, nothing is lost, \
            nobody is disconnected
            """,
            .timeLimit(.minutes(5))
        )
        func fourth() async throws {
            try await ProcessCluster.run(Self.options(3, of: 4, partitions: 64)) { cluster in
                try await Self.form(cluster)
                let before = try await Self.settle(cluster, [0, 1, 2])
                let load = try await Load.start(cluster, Self.rooms, at: [0, 1, 2])
                try await Self.flow(load)
                let clock = ContinuousClock()
                let began = clock.now
                try cluster.start(3, join: 1)
                let after = try await Self.settle(cluster, [0, 1, 2, 3])
                print("a fourth node carries its share after \(clock.now - began)")
                try await Self.flow(load)
                #expect(load.recorder.disconnects == 0, "subscribers' connections stay open")
                try await Self.judge(load, "a fourth node joins")

                let shares = Self.shares(after)
                let total = shares.values.reduce(0, +)
                let moved = after.reduce(0) { sum, row in
                    sum + row.value.count { before[row.key]?.contains($0) != true }
                }
                print("3 to 4 nodes: \(moved) of \(total) replicas moved; then \(shares.sorted { $0.key < $1.key })")
                #expect(after.count == before.count)
                #expect(total == 3 * after.count)
                #expect(shares.count == 4)
                #expect(shares.values.allSatisfy { Double($0) <= 1.1 * Double(total) / 4 }, "\(shares)")
                #expect(Double(moved) <= 1.2 * Double(total) / 4)
            }
        }

        @Test(
            "one node grows into three without a restart; then any one may die and publishes continue",
            .thorough,
            .timeLimit(.minutes(5))
        )
        func growth() async throws {
            try await ProcessCluster.run(Self.options(1, of: 3, partitions: 8)) { cluster in
                try await Self.form(cluster)
                let load = try await Load.start(cluster, Self.rooms, at: [0])
                try await Self.flow(load)
                try cluster.start(1, join: 0)
                try await Self.settle(cluster, [0, 1])
                try cluster.start(2, join: 1)
                let table = try await Self.settle(cluster, [0, 1, 2])
                #expect(table.values.allSatisfy { $0.count == 3 }, "\(table)")
                try await Self.flow(load)
                #expect(load.recorder.disconnects == 0)
                for victim in [0, 1, 2] {
                    await cluster.kill(victim)
                    try await Self.flow(load)
                    try cluster.start(victim, join: (victim + 1) % 3)
                    try await Self.settle(cluster, [0, 1, 2])
                }
                try await Self.judge(load, "one node grows into three, each dies once")
            }
        }

        @Test(
            "nodes whose files list only themselves find each other after a full restart",
            .timeLimit(.minutes(3))
        )
        func unlistedPeers() async throws {
            try await ProcessCluster.run(Self.options(1, of: 2, partitions: 4)) { cluster in
                try await Self.form(cluster)
                try cluster.start(1, join: 0)
                try await Self.settle(cluster, [0, 1])
                for index in [0, 1] { await cluster.kill(index) }
                // `--join` was for the first start. Neither file names the other node.
                let own = cluster.directory + "/n2.toml"
                try cluster.start(1, arguments: ["serve", "--config", own])
                try cluster.start(0)
                try await Self.settle(cluster, [0, 1])
            }
        }

        @Test(
            "a cluster recovers when all nodes restart at addresses unknown to their files and the log",
            .timeLimit(.minutes(3))
        )
        func moved() async throws {
            try await ProcessCluster.run(Self.options(1, of: 2, partitions: 4)) { cluster in
                try await Self.form(cluster)
                try cluster.start(1, join: 0)
                try await Self.settle(cluster, [0, 1])
                for index in [0, 1] { await cluster.kill(index) }
                for (index, port) in freePorts(2).enumerated() {
                    var node = cluster.nodes[index]
                    node.mesh = port
                    let file = "\(cluster.directory)/moved-\(node.id).toml"
                    try cluster.toml(nodes: [node]).write(toFile: file, atomically: true, encoding: .utf8)
                    try cluster.start(index, arguments: ["serve", "--config", file])
                }
                try await Self.settle(cluster, [0, 1])
            }
        }

        // MARK: Leave

        @Test(
            """
            a node leaves under load: it exits by itself and nothing is lost; it comes back only with a wiped \
            directory, as a new node
            """,
            .timeLimit(.minutes(5))
        )
        func leave() async throws {
            try await ProcessCluster.run(Self.options(4, of: 4)) { cluster in
                try await Self.form(cluster)
                try await Self.settle(cluster, [0, 1, 2, 3])
                let load = try await Load.start(cluster, Self.rooms)
                try await Self.flow(load)
                let clock = ContinuousClock()
                let began = clock.now
                try await Self.command(cluster, "leave", "n4")
                let hasExited = try await eventually(within: 90) { cluster.child(3)?.exit != nil }
                #expect(hasExited, "n4 stops when it is empty")
                #expect(cluster.child(3)?.exit == .code(0))
                print("leave: n4 is gone after \(clock.now - began)")
                await cluster.kill(3)
                try await Self.settle(cluster, [0, 1, 2])
                try await Self.flow(load)
                try await Self.judge(load, "a node leaves")

                let again = try await Executable.run(["serve", "--node", "n4", "--config", cluster.configurationPath])
                #expect(again.exit == .code(3))
                let said = again.lines.joined(separator: "\n")
                #expect(said.contains("does not belong to its cluster any more") && said.contains("--join"), "\(said)")

                try FileManager.default.removeItem(atPath: cluster.nodes[3].data)
                try cluster.start(3, join: 0)
                let table = try await Self.settle(cluster, [0, 1, 2, 3])
                #expect((Self.shares(table)["n4"] ?? 0) > 0)
            }
        }

        @Test(
            "a forgotten node exits when it comes back with its old disk",
            .thorough,
            .timeLimit(.minutes(5)),
            // Of two nodes, the one whose name sorts first dials.
            arguments: [0, 2]
        )
        func forget(_ index: Int) async throws {
            try await ProcessCluster.run(Self.options(3, of: 3, partitions: 4)) { cluster in
                try await Self.form(cluster)
                try await Self.settle(cluster, [0, 1, 2])
                await cluster.kill(index)
                let name = cluster.nodes[index].id
                let forget = ["forget", name, "--config", cluster.configurationPath]
                // At first, the others still consider it alive.
                let isForgotten = try await eventually(within: 60) {
                    try await Executable.run(forget).exit == .code(0)
                }
                #expect(isForgotten)
                try await Self.settle(cluster, [0, 1, 2].filter { $0 != index })

                try cluster.start(index)
                let hasExited = try await eventually(within: 60) { cluster.child(index)?.exit != nil }
                #expect(hasExited)
                #expect(cluster.child(index)?.exit == .code(NodeError.leftStatus))
                #expect(cluster.log(index).contains { $0.contains("vencejo forget") && $0.contains("--join") })
                await cluster.kill(index)
            }
        }

        @Test(
            "all nodes report a partition without a quorum, and forget no node whose disk it may need",
            .timeLimit(.minutes(5))
        )
        func neededDisk() async throws {
            try await ProcessCluster.run(Self.options(5, of: 5)) { cluster in
                try await Self.form(cluster)
                let table = try await Self.settle(cluster, [0, 1, 2, 3, 4])
                // Two of this partition's three replicas are down, while the cluster as a whole still has a quorum. The
                // owner is up, and the other nodes do not learn that it cannot make progress.
                let away = try #require(table[0]).suffix(2)
                let indices = cluster.nodes.indices.filter { away.contains(cluster.nodes[$0].id) }
                for index in indices { await cluster.kill(index) }
                for index in cluster.nodes.indices where !indices.contains(index) {
                    #expect(
                        try await eventually(within: 60) { try await cluster.status(index).partitions[0].owner == nil }
                    )
                }
                for name in away {
                    let forget = ["forget", name, "--config", cluster.configurationPath]
                    let isRefused = try await eventually(within: 60) {
                        let answer = try await Executable.run(forget)
                        #expect(answer.exit != .code(0))
                        return answer.lines.contains { $0.contains("no owner") && $0.contains("p0") }
                    }
                    #expect(isRefused)
                }
                for index in indices { try cluster.start(index) }
                try await Self.settle(cluster, [0, 1, 2, 3, 4])
            }
        }

        @Test(
            "a node with a wiped disk is refused with a reason, and joins as a new member under its name",
            .timeLimit(.minutes(5))
        )
        func wiped() async throws {
            try await ProcessCluster.run(Self.options(3, of: 3)) { cluster in
                try await Self.form(cluster)
                try await Self.settle(cluster, [0, 1, 2])
                let formerly = try await cluster.status(0).nodes.first { $0.name == "n3" }?.id
                let load = try await Load.start(cluster, Self.rooms)
                try await Self.flow(load)
                await cluster.kill(2)
                try FileManager.default.removeItem(atPath: cluster.nodes[2].data)
                try cluster.start(2)
                // The node exits on the first refusal, whichever of the others it comes from.
                for indices in [[2], [0, 1]] {
                    let isLogged = try await eventually(within: 30) {
                        indices.contains { index in
                            cluster.log(index).contains { $0.contains("data directory was replaced") }
                                && cluster.log(index).contains { $0.contains("--join") }
                        }
                    }
                    #expect(isLogged, "\(indices) say what to do")
                }
                #expect(await cluster.admin(2).unreadiness() != nil)
                #expect(try await cluster.status(0).nodes.first { $0.name == "n3" }?.id == formerly)
                await cluster.kill(2)

                try cluster.start(2, join: 0)
                let table = try await Self.settle(cluster, [0, 1, 2])
                #expect(table.values.allSatisfy { $0.contains("n3") }, "its replicas are filled again")
                let now = try await cluster.status(0).nodes.first { $0.name == "n3" }?.id
                #expect(now != nil)
                #expect(now != formerly)
                try await Self.flow(load)
                try await Self.judge(load, "a wiped node joins again")
            }
        }

        @Test(
            "two disks are replaced, the second as soon as vencejo status allows it, and nothing is lost",
            .thorough,
            .timeLimit(.minutes(5))
        )
        func twoDisks() async throws {
            try await ProcessCluster.run(Self.options(3, of: 3)) { cluster in
                try await Self.form(cluster)
                try await Self.settle(cluster, [0, 1, 2])
                let client = try await cluster.client(2, alone: true)
                let rooms = (0..<20).map { "disks:\($0)" }
                for room in rooms { _ = try await client.publish(room, Array("1".utf8)) }
                for index in [0, 1] {
                    await cluster.kill(index)
                    try FileManager.default.removeItem(atPath: cluster.nodes[index].data)
                    try cluster.start(index, join: 2)
                    var status = try await Executable.run(["status", "--config", cluster.configurationPath])
                    #expect(status.exit == .code(1), "the new disk is empty")
                    _ = try await eventually(within: 60) {
                        status = try await Executable.run(["status", "--config", cluster.configurationPath])
                        return status.exit == .code(0)
                    }
                    #expect(status.exit == .code(0), "\(status.lines)")
                    // A leadership that returns to the new node leaves its partition without an owner for a moment.
                    #expect(
                        try await eventually(within: 5) {
                            try await cluster.admin(2).get("/health/cluster").status == 200
                        }
                    )
                }
                for room in rooms {
                    let page = try await client.history(room)
                    #expect(page.messages.map { String(decoding: $0.data, as: UTF8.self) } == ["1"])
                }
                await client.close()
            }
        }

        // MARK: Foreign nodes

        @Test(
            """
            a node with a different secret is rejected, and one with a cloned data directory is rejected and exits
            """,
            .timeLimit(.minutes(5))
        )
        func foreignNodes() async throws {
            try await ProcessCluster.run(Self.options(3, of: 5)) { cluster in
                try await Self.form(cluster)
                try await Self.settle(cluster, [0, 1, 2])
                let load = try await Load.start(cluster, Self.rooms, at: [0, 1, 2])
                try await Self.flow(load)

                try cluster.start(3, join: 0, secret: "a-secret-that-nobody-else-has")
                let isCounted = try await eventually(within: 30) {
                    try await cluster.metric("gossip_refused_total", of: 0, label: #"reason="unknown_key""#) ?? 0 > 2
                }
                #expect(isCounted, "its seed drops its packets and reports it")
                for index in [0, 1, 2] {
                    let report = try await cluster.status(index)
                    #expect(report.nodes.map(\.name) == ["n1", "n2", "n3"])
                    #expect(!report.events.contains { $0.text.contains("n4") })
                }
                #expect(await cluster.admin(3).unreadiness() != nil)
                await cluster.kill(3)

                // n1's directory as it is at this moment.
                let copy = cluster.nodes[4]
                try FileManager.default.copyItem(atPath: cluster.nodes[0].data, toPath: copy.data)
                try? FileManager.default.removeItem(atPath: copy.data + "/lock")
                var double = copy
                double.id = "n1"
                let path = cluster.directory + "/double.toml"
                try cluster.toml(nodes: [double]).write(toFile: path, atomically: true, encoding: .utf8)
                try cluster.start(
                    4,
                    arguments: ["serve", "--config", path, "--join", "127.0.0.1:\(cluster.nodes[1].gossip)"]
                )
                let hasExited = try await eventually(within: 60) { cluster.child(4)?.exit != nil }
                #expect(
                    hasExited && cluster.child(4)?.exit != .code(0),
                    "the clone does not run alongside its original"
                )
                #expect(cluster.log(4).contains { $0.contains("was a data directory copied?") }, "and it says why")
                try await Self.flow(load, 200)
                await cluster.kill(4)
                try await Self.settle(cluster, [0, 1, 2])
                try await Self.flow(load)
                #expect(load.recorder.disconnects == 0)
                try await Self.judge(load, "foreign nodes")
            }
        }

        // MARK: Commands

        @Test(
            "vencejo move takes a partition to a node without a replica, under load, and events record it",
            .timeLimit(.minutes(5))
        )
        func move() async throws {
            try await ProcessCluster.run(Self.options(3, of: 4)) { cluster in
                try await Self.form(cluster)
                try cluster.start(3, join: 2)
                let table = try await Self.settle(cluster, [0, 1, 2, 3])
                let room = try #require(
                    (0..<1000).lazy.map { "move:\($0)" }.first { room in
                        table[cluster.partition(of: room)]?.contains("n4") == false
                    }
                )
                let partition = cluster.partition(of: room)
                let load = try await Load.start(cluster, [room])
                try await Self.flow(load)
                try await Self.command(cluster, "move", "\(partition)", "n4")
                let isMoved = try await eventually(within: 60) { await cluster.owner(of: room) == 3 }
                #expect(isMoved, "n4 owns partition \(partition)")
                try await Self.flow(load)
                let report = try await load.finish()
                print("move: \(Load.summary(report))")
                #expect(report.isValid, "\(report.violations.prefix(10))")
                #expect(load.recorder.failures == [])
                #expect(load.recorder.disconnects == 0)
                #expect((report.statistics.silences.map(\.length.milliseconds).max() ?? .max) < 2000)

                let after = try await Self.settle(cluster, [0, 1, 2, 3])
                #expect(after[partition]?.first == "n4" && after[partition]?.count == 3)
                let answer = try await Self.command(cluster, "rebalance", "--dry-run", "--json").joined()
                let plan = try PlacementPlan(json: Array(answer.utf8))
                #expect(plan.moves.allSatisfy { after[$0.partition] == $0.from }, "\(plan)")
                let path = "/rebalance?dry_run=true"
                let reply = try await cluster.admin(0).send("POST", path, json: [], timeout: .seconds(10))
                #expect(try PlacementPlan(json: Array(reply.text.utf8)).moves.count == plan.moves.count)

                let lines = try await Self.command(cluster, "events", "--ungrouped", "--last", "1000")
                #expect(lines.contains { $0.contains("  member  n4 belongs to the cluster") }, "\(lines)")
                // Reported by n4, which is not in the file.
                #expect(lines.contains { $0.contains("  n4  owner  n4 owns p\(partition) in term") }, "\(lines)")
            }
        }

        // MARK: Nine nodes

        @Test(
            "nine nodes settle, and gossip traffic per node does not grow with the cluster",
            .thorough,
            .timeLimit(.minutes(5))
        )
        func nine() async throws {
            try await ProcessCluster.run(Self.options(3, of: 9)) { cluster in
                try await Self.form(cluster)
                var rates: [Int: Double] = [:]
                let clock = ContinuousClock()
                for count in [3, 5, 9] {
                    let nodes = Array(0..<count)
                    for index in nodes where cluster.child(index) == nil { try cluster.start(index, join: index % 3) }
                    let began = clock.now
                    try await Self.settle(cluster, nodes)
                    print("\(count) nodes settle in \(clock.now - began)")
                    #expect(clock.now - began < .seconds(60))
                    #expect(try await Self.hasNoNews(cluster, nodes), "the membership updates have spread")
                    let name = "gossip_bytes_out_total"
                    let start = clock.now
                    let before = try await Self.sum(cluster, nodes, name)
                    let streams = try await Self.sum(cluster, nodes, name, #"over="stream""#)
                    try await Task.sleep(for: .seconds(10))
                    let divisor = Double(count) * ((clock.now - start) / .seconds(1))
                    let rate = (try await Self.sum(cluster, nodes, name) - before) / divisor
                    let compared = (try await Self.sum(cluster, nodes, name, #"over="stream""#) - streams) / divisor
                    print("\(count) nodes: each sends \(Int(rate)) bytes of gossip a second, \(Int(compared)) by TCP")
                    rates[count] = rate
                }
                let few = try #require(rates[3])
                let many = try #require(rates[9])
                #expect(few > 0)
                #expect(many <= 1.5 * few)
            }
        }

        /// The sum of a counter over these nodes.
        private static func sum(_ cluster: ProcessCluster, _ nodes: [Int], _ name: String, _ label: String = "")
            async throws -> Double
        {
            var sum = 0.0
            for index in nodes { sum += try await cluster.metric(name, of: index, label: label) ?? 0 }
            return sum
        }

        /// Waits for a second in which nearly all datagrams were probes and acks. Membership updates use other
        /// datagrams.
        private static func hasNoNews(_ cluster: ProcessCluster, _ nodes: [Int]) async throws -> Bool {
            try await eventually(within: 30) {
                var counts: [Double] = []
                for round in 0..<2 {
                    if round == 1 { try await Task.sleep(for: .seconds(1)) }
                    counts.append(try await sum(cluster, nodes, "gossip_messages_out_total", #"over="datagram""#))
                    counts.append(try await sum(cluster, nodes, "gossip_probes_total", #"kind="sent""#))
                }
                return counts[2] - counts[0] < 2.5 * (counts[3] - counts[1])
            }
        }
    }
}
