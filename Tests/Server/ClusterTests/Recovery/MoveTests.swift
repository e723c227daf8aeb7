import Admin
import AdminClient
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Data directories that move to another disk, into a staging system, or out of use.
    @Suite struct MoveTests {
        private static func options(nodes: Int = 3) -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = nodes
            options.partitions = 2
            return options
        }

        /// Does what `mv` does between file systems.
        private static func move(_ cluster: ProcessCluster, _ index: Int) async throws {
            try await cluster.takeImage(index)
            try await cluster.restore(index, .replaced)
        }

        @Test("declared moves keep epochs, and need only a majority of the members", .thorough, .timeLimit(.minutes(3)))
        func declared() async throws {
            try await ProcessCluster.run(Self.options()) { cluster in
                try await cluster.startAtNewestLevel()
                let first = try await cluster.publishOnce()
                for index in 0...2 { await cluster.stop(index) }
                for index in 0...2 { try await Self.move(cluster, index) }
                for index in [0, 2] { #expect(try await cluster.adopt(index).exit == .code(0)) }
                // n3 is down, and nobody has declared the move of n2.
                for index in 0...1 { try cluster.start(index) }
                let isForwarded = try await eventually(within: 30) {
                    (try? await cluster.admin(0).get("/nodes/n2/status").text.contains("n2 is waiting for n3")) == true
                }
                #expect(isForwarded)
                #expect(try await cluster.admin(1).get("/health/live").status == 200)
                #expect(await cluster.admin(1).unreadiness()?.contains("vencejo adopt --node n2") == true)
                let status = try await Executable.run(["status", "--config", cluster.configurationPath])
                #expect(status.exit == .code(1) && status.lines.contains { $0.hasPrefix("n2 is waiting for n3") })

                #expect(try await cluster.adopt(1).exit == .code(0))
                try await cluster.awaitReady([0, 1])
                #expect(try await cluster.publishOnce() == RoomPosition(epoch: first.epoch, offset: 2))
                try cluster.start(2)
                try await cluster.awaitReady()
                #expect(try await cluster.publishOnce(by: 2) == RoomPosition(epoch: first.epoch, offset: 3))
                #expect(try await cluster.hasEvent("an operator has declared", at: [2]))
            }
        }

        @Test(
            "an outdated clone is not accepted as a move, even if the operator declares one",
            .thorough,
            .timeLimit(.minutes(3))
        )
        func outdated() async throws {
            try await ProcessCluster.run(Self.options()) { cluster in
                try await cluster.startAtNewestLevel()
                try await cluster.takeImage(1)
                // Only n1 and n2 get the message.
                await cluster.stop(2)
                try await cluster.publishOnce()
                try await cluster.awaitMarks()
                await cluster.kill(1)
                try await cluster.restore(1, .replaced)
                let unclean = try await cluster.adopt(1)
                #expect(unclean.exit == .code(1) && unclean.lines.joined().contains("while its node was running"))
                #expect(try await cluster.adopt(1, "--after-crash").exit == .code(0))
                try cluster.start(1)
                let isReported = try await eventually(within: 30) {
                    await cluster.admin(1).unreadiness()?.contains("went back in time") == true
                }
                #expect(isReported)
                #expect(try await cluster.adopt(1, "--after-crash").lines.joined().contains("known to be outdated"))
                try cluster.start(2)
                try await cluster.awaitReady()
                #expect(try await cluster.publishOnce(by: 1).offset == 2)
            }
        }

        @Test(
            "a clone that has participated becomes the original, and declarations do not carry over to clones",
            .timeLimit(.minutes(2))
        )
        func adoptedOnce() async throws {
            try await ProcessCluster.run(Self.options(nodes: 1)) { cluster in
                try await cluster.startAtNewestLevel()
                let first = try await cluster.publishOnce()
                await cluster.stop(0)
                try await Self.move(cluster, 0)
                #expect(try await cluster.adopt(0).exit == .code(0))
                try await Self.move(cluster, 0)
                try await cluster.startAndAwaitReady()
                let second = try await cluster.publishOnce()
                #expect(second.epoch != first.epoch)
                #expect(try await eventually(within: 20) { try await cluster.hasEvent("caught up", at: [0]) })
                await cluster.stop(0)
                try await cluster.startAndAwaitReady()
                #expect(try await cluster.publishOnce() == RoomPosition(epoch: second.epoch, offset: 3))
                #expect(try await !cluster.hasEvent("was restored or moved", at: [0]))
            }
        }

        @Test("a staging clone never contacts the original, not even for a node that it lacks", .timeLimit(.minutes(3)))
        func staging() async throws {
            try await ProcessCluster.run(Self.options()) { production in
                try await production.startAtNewestLevel()
                try await production.publishOnce()
                var options = Self.options()
                options.founders = 2
                options.environment = ["VENCEJO_CLUSTER_REPLICATION_FACTOR": "2"]
                for index in 0...2 { await production.kill(index) }
                for index in 0...1 {
                    try await production.takeImage(index)
                    options.dataDirectories[index] = production.image(index)
                }
                try await production.startAndAwaitReady()
                let before = (0...2).map { production.log($0).count }
                // The second start no longer detects a clone.
                try await ProcessCluster.run(options) { staging in
                    for index in 0...1 { #expect(try await staging.adopt(index, "--after-crash").exit == .code(0)) }
                    for offset: UInt64 in 2...3 {
                        for index in 0...1 { try staging.start(index) }
                        try await staging.awaitReady([0, 1])
                        #expect(try await staging.publishOnce().offset == offset)
                        for index in 0...1 { await staging.kill(index) }
                    }
                    #expect(!(staging.log(0) + staging.log(1)).contains { $0.contains("member=n3") })
                }
                let lines = (0...2).flatMap { production.log($0).dropFirst(before[$0]) }
                #expect(lines.filter { $0.contains("two nodes share") || $0.contains("handshake refused") } == [])
                #expect(try await production.publishOnce().offset == 2)
            }
        }

        @Test("after a restore the old nodes exit, whichever side starts first", .timeLimit(.minutes(3)))
        func restored() async throws {
            try await ProcessCluster.run(Self.options()) { cluster in
                try await cluster.startAtNewestLevel()
                try await cluster.publishOnce()
                let (file, config) = (cluster.directory + "/all.backup", ["--config", cluster.configurationPath])
                try #require(try await Executable.run(["backup", "--to", file] + config).exit == .code(0))
                for index in 0...2 { await cluster.kill(index) }
                // n2 dials one of the old nodes, and is dialled by the other.
                try FileManager.default.removeItem(atPath: cluster.nodes[1].data)
                try #require(try await Executable.run(["restore", file, "--node", "n2"] + config).exit == .code(0))
                for isOldFirst in [true, false] {
                    let old = try [0, 2].map { try cluster.start($0) }
                    if isOldFirst {
                        #expect(try await eventually(within: 30) { (try? await cluster.status(2)) != nil })
                        try cluster.start(1)
                    }
                    #expect(try await eventually(within: 30) { old.allSatisfy { $0.exit == .code(3) } })
                    try await cluster.awaitReady([1])
                }
                #expect(cluster.log(2).contains { $0.contains("this node was given up") })
                #expect(try await cluster.publishOnce(by: 1).offset == 2)
            }
        }
    }
}
