import Admin
import Foundation
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Changes of machines, disks and files, two at a time and in any order. `VENCEJO_CHANGES` sets how many,
    /// `VENCEJO_SEED` which.
    @Suite struct RandomChangeTests {
        @Test("pairs of changes in any order lose nothing silently", .thorough, .timeLimit(.minutes(30)))
        func anyOrder() async throws {
            let environment = ProcessInfo.processInfo.environment
            let count = environment["VENCEJO_CHANGES"].flatMap { Int($0) } ?? 4
            var random = Xoshiro256(seed: environment["VENCEJO_SEED"].flatMap { UInt64($0) } ?? 1)
            // Drawn like cards from a deck, so that every kind occurs before any repeats.
            var changes: [ChangingCluster.Change] = []
            while changes.count < count + 1 { changes += ChangingCluster.Change.allCases.shuffled(by: &random) }
            let seed = random.next()
            try await ProcessCluster.run { processes in
                var cluster = try await ChangingCluster(processes, seed: seed)
                for first in stride(from: 0, to: count, by: 2) {
                    try await cluster.undergo(changes[first], changes[first + 1])
                }
            }
        }
    }
}

extension Array {
    fileprivate func shuffled(by random: inout Xoshiro256) -> [Element] {
        var (left, drawn) = (self, [Element]())
        while !left.isEmpty { drawn.append(left.remove(at: Int(random.below(UInt64(left.count))))) }
        return drawn
    }
}

/// Three nodes, what they have acknowledged, and what was done to them since they were last healthy.
private struct ChangingCluster {
    enum Change: CaseIterable {
        case kill, stopAll, powerFailure, oldFile, emptyDirectory, foreignDirectory, exchangedDisks, clone
        case restoreOne, restoreTwo, restoreAll, restoreRunning, newDisk, deletedDisk

        var needsAllRunning: Bool { [.clone, .restoreRunning, .deletedDisk].contains(self) }
        var replacesNode: Bool { self == .newDisk || self == .deletedDisk }
        var losesData: Bool {
            replacesNode || [.restoreOne, .restoreTwo, .restoreAll, .restoreRunning].contains(self)
        }
    }

    private static let rooms = ["any:0", "any:1", "any:2"]

    private let cluster: ProcessCluster
    private let files = FileManager.default
    private var random: Xoshiro256
    /// The setting that names the cluster.
    private var named: [String: String] = [:]
    private var messages: [String: [String]] = [:]
    private var tops: [String: RoomPosition] = [:]
    /// How many messages of each room are in every image. Nil if no images match the current members and messages.
    private var imaged: [String: Int]?

    private var restored: [Int: ProcessCluster.Restoring] = [:]
    private var joining: Int?
    /// The node whose starts use an outdated file.
    private var outdated: Int?
    private var hasOldFile: Int?

    init(_ cluster: ProcessCluster, seed: UInt64) async throws {
        self.cluster = cluster
        random = Xoshiro256(seed: seed)
        try await cluster.startAtNewestLevel()
        named = ["VENCEJO_CLUSTER_ID": try #require(try await cluster.status(0).clusterID)]
    }

    private mutating func pick(_ count: Int) -> Int { Int(random.below(UInt64(count))) }

    /// Makes both changes before the cluster may recover, where it can survive that.
    mutating func undergo(_ one: Change, _ other: Change) async throws {
        let (first, second) = other.needsAllRunning && !one.needsAllRunning ? (other, one) : (one, other)
        // Without one of its members, a cluster with a restored node rightly waits for `vencejo recover`.
        let isTooMuch = first.losesData && second.losesData && (first.replacesNode || second.replacesNode)
        try await prepare(for: [first, second])
        try await make(first)
        if isTooMuch || (second.needsAllRunning && first != .clone) {
            try await recover()
            try await prepare(for: [second])
        }
        try await make(second)
        try await recover()
    }

    private mutating func prepare(for changes: [Change]) async throws {
        let restores = changes.contains { $0.losesData && !$0.replacesNode }
        if imaged == nil && restores || pick(4) == 0 {
            imaged = messages.mapValues(\.count)
            // The last messages may be on two disks only.
            try await Task.sleep(for: .milliseconds(200))
            for index in [0, 1, 2].shuffled(by: &random) {
                try await cluster.takeImage(index)
                try await publish()
            }
        }
        try await publish()
        // A node that is not restored has everything, and knows the others' progress.
        if restores { try await cluster.awaitMarks() }
    }

    // MARK: Changes

    private mutating func make(_ change: Change) async throws {
        var order = [0, 1, 2].shuffled(by: &random)
        // An empty directory cannot be mixed up with anything.
        if let joining, change != .kill { order = order.filter { $0 != joining } + [joining] }
        let (index, node) = (order[0], cluster.nodes[order[0]])
        print("change: \(change), nodes in the order \(order.map { $0 + 1 })")
        switch change {
        case .kill: await cluster.kill(index)
        case .stopAll: for index in order { await cluster.stop(index) }
        case .powerFailure:
            for index in order { await cluster.kill(index) }
            for index in order { try cluster.reboot(index) }
        case .oldFile:
            // Two such files would be the majority.
            outdated = hasOldFile ?? outdated ?? index
            await cluster.kill(outdated ?? index)
        case .emptyDirectory, .foreignDirectory:
            await cluster.kill(index)
            let elsewhere = cluster.directory + "/elsewhere"
            try? files.removeItem(atPath: elsewhere)
            let arguments = serve(index) + ["--data", elsewhere]
            if change == .foreignDirectory { try await useAlone(index, arguments) }
            let reason = try await cluster.refusal(index, environment: named, arguments: arguments)
            #expect(reason.contains(elsewhere) && reason.contains("cluster.id"), "\(reason)")
        case .exchangedDisks:
            for index in order.prefix(2) { await cluster.kill(index) }
            try exchange(node.data, cluster.nodes[order[1]].data)
            for index in order.prefix(2) { #expect(try await cluster.refusal(index).contains("belongs to")) }
            try exchange(node.data, cluster.nodes[order[1]].data)
        case .clone: try await clone(index)
        case .restoreOne, .restoreTwo, .restoreAll:
            let chosen = order.prefix(change == .restoreOne ? 1 : change == .restoreTwo ? 2 : 3)
            for index in chosen { await cluster.kill(index) }
            for index in chosen { try await restore(index, ProcessCluster.Restoring.allCases[pick(4)]) }
        case .restoreRunning:
            try await restore(index, .overwritten)
            #expect(await cluster.child(index)?.wait() == .code(70))
            await cluster.kill(index)
        case .newDisk, .deletedDisk:
            if change == .newDisk { await cluster.kill(index) }
            try files.moveItem(atPath: node.data, toPath: node.data + ".gone")
            try files.removeItem(atPath: node.data + ".gone")
            if change == .deletedDisk { #expect(await cluster.child(index)?.wait() == .code(70)) }
            await cluster.kill(index)
            joining = index
            imaged = nil
        }
    }

    private mutating func restore(_ index: Int, _ way: ProcessCluster.Restoring) async throws {
        print("  n\(index + 1): \(way)")
        try await cluster.restore(index, way)
        if way == .blocks, pick(2) == 0 { try cluster.reboot(index) }
        restored[index] = way
    }

    private func exchange(_ one: String, _ other: String) throws {
        try files.moveItem(atPath: one, toPath: one + ".away")
        try files.moveItem(atPath: other, toPath: one)
        try files.moveItem(atPath: one + ".away", toPath: other)
    }

    /// Turns the directory into that of a separate cluster with one message.
    private func useAlone(_ index: Int, _ arguments: [String]) async throws {
        try cluster.start(index, environment: ["VENCEJO_CLUSTER_MODE": "standalone"], arguments: arguments)
        try await cluster.awaitReady([index])
        let client = try await cluster.client(index, alone: true)
        _ = try await client.publish(Self.rooms[0], Array("\"foreign\"".utf8))
        await client.close()
        await cluster.stop(index)
    }

    /// Runs a second process on a clone of the node's directory, on other ports.
    private mutating func clone(_ index: Int) async throws {
        var nodes = cluster.nodes
        nodes[index].data = cluster.directory + "/clone"
        try? files.removeItem(atPath: nodes[index].data)
        cluster.pause(index)
        try await cluster.copy(cluster.nodes[index].data, to: nodes[index].data)
        cluster.resume(index)
        let ports = freePorts(4)
        nodes[index].gateway = ports[0]
        nodes[index].mesh = ports[1]
        nodes[index].gossip = ports[2]
        nodes[index].admin = ports[3]
        let path = cluster.directory + "/moved.toml"
        try cluster.toml(nodes: nodes).write(toFile: path, atomically: true, encoding: .utf8)
        let lines = Lines()
        let clone = try cluster.launch(["serve", "--node", nodes[index].id, "--config", path]) { lines.append($0) }
        defer { clone.signal(SIGKILL) }
        #expect(try await eventually(within: 20) { lines.contains("duplicate") })
        try await publish()
        #expect(!lines.contains("node is up"))
        clone.signal(SIGKILL)
        _ = await clone.wait()
    }

    // MARK: Verification

    private func serve(_ index: Int, file: String? = nil) -> [String] {
        ["serve", "--node", cluster.nodes[index].id, "--config", file ?? cluster.configurationPath]
    }

    private mutating func start(_ index: Int) throws {
        var arguments = serve(index)
        if hasOldFile == index { hasOldFile = nil }
        if outdated == index {
            let path = cluster.directory + "/old.toml"
            try cluster.toml().replacingOccurrences(of: #"class = "guaranteed""#, with: #"class = "best_effort""#)
                .write(toFile: path, atomically: true, encoding: .utf8)
            arguments = serve(index, file: path)
            hasOldFile = index
        }
        for seed in cluster.nodes where joining == index && seed.id != cluster.nodes[index].id {
            arguments += ["--join", "127.0.0.1:\(seed.gossip)"]
        }
        try cluster.start(index, environment: named, arguments: arguments)
    }

    /// Starts the stopped nodes, waits until the cluster is healthy, and checks its data.
    private mutating func recover() async throws {
        // Mixing newer and older files leaves holes, and one log must be intact. The nodes would log this.
        if restored.values.count(where: { $0 == .overwritten }) == 3 { try await restore(0, .synced) }
        // No remaining node can detect the restore, so the operator must declare it.
        for (index, way) in restored where way == .blocks && restored.count == 3 {
            try Data().write(to: URL(fileURLWithPath: cluster.nodes[index].data + "/RESTORED"))
        }
        for index in [0, 1, 2].shuffled(by: &random) where cluster.child(index) == nil { try start(index) }
        var (unaware, lack) = (restored.filter { $0.value == .blocks }, "")
        let isWhole = try await eventually(within: 60) {
            for index in 0...2 {
                guard let exit = cluster.child(index)?.exit else { continue }
                // A node that learns of its data loss exits once, and its supervisor restarts it.
                guard exit == .code(70), unaware.removeValue(forKey: index) != nil else {
                    throw ClusterFailure("n\(index + 1) exited with \(exit)")
                }
                try start(index)
            }
            lack = await self.lack() ?? ""
            return lack.isEmpty
        }
        guard isWhole else { throw ClusterFailure("the cluster is not healthy: \(lack)") }
        try await check(floor: restored.count == 3 ? imaged : nil)
        // Messages that the images have may have been lost now.
        if restored.count == 3 { imaged = nil }
        restored = [:]
        joining = nil
        outdated = nil
    }

    /// Why the cluster is not healthy, or nil if it is.
    private func lack() async -> String? {
        for index in 0...2 {
            guard let report = try? await cluster.status(index) else { return "n\(index + 1) does not answer" }
            guard report.ready, report.nodes.count == 3, report.health?.healthy == true else {
                return "n\(index + 1): \(report.reason), \(report.health?.reason ?? "")"
            }
            if restored[index] != nil, !report.events.contains(where: { $0.text.contains("have caught up") }) {
                return "n\(index + 1) has not noticed that it was restored, or has not caught up"
            }
        }
        return nil
    }

    private mutating func publish() async throws {
        let client = try await cluster.client(pick(3), alone: true) { $0.requestMilliseconds = 30_000 }
        for room in Self.rooms {
            for _ in 0..<2 {
                let text = "\"\(UUID())\""
                tops[room] = try await client.publish(room, Array(text.utf8)).position
                messages[room, default: []].append(text)
                #expect(tops[room]?.offset == UInt64(messages[room]?.count ?? 0))
            }
        }
        await client.close()
    }

    /// Every node must show the same messages, including all acknowledged ones. If all disks were rolled back, at least
    /// the first `floor` of each room must remain, in a new epoch, and the loss must be reported.
    private mutating func check(floor: [String: Int]?) async throws {
        for room in Self.rooms {
            var seen: [[String]] = []
            let known = messages[room] ?? []
            for index in 0...2 {
                let client = try await cluster.client(index, alone: true) { $0.requestMilliseconds = 30_000 }
                let page = try await client.history(room, limit: 1000)
                seen.append(page.messages.map { String(decoding: $0.data, as: UTF8.self) })
                if seen[index].count < known.count { #expect(page.top.epoch != tops[room]?.epoch) }
                await client.close()
            }
            #expect(seen[1] == seen[0] && seen[2] == seen[0])
            let least = floor.map { $0[room] ?? 0 } ?? known.count
            #expect(seen[0].count >= least)
            #expect(known.starts(with: seen[0]))
            messages[room] = seen[0]
        }
        guard floor != nil else { return }
        let isReported = try await eventually(within: 10) { try await cluster.hasEvent("may be missing") }
        #expect(isReported)
    }
}
