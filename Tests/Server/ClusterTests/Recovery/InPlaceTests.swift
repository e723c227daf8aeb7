import Admin
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Disks that are restored in place, so that the directory keeps its identity.
    @Suite struct InPlaceTests {
        private static let room = "place"

        /// Returns the position of the last message.
        @discardableResult
        private static func publish(_ cluster: ProcessCluster, _ count: Int = 1) async throws -> RoomPosition {
            let client = try await cluster.client(0, alone: true) { $0.requestMilliseconds = 20_000 }
            var last: RoomPosition?
            for number in 0..<count { last = try await client.publish(room, Array("\(number)".utf8)).position }
            await client.close()
            return try #require(last)
        }

        @Test(
            "a cluster whose files are all overwritten with older ones starts new epochs, and says so",
            .timeLimit(.minutes(2))
        )
        func files() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAtNewestLevel()
                try await Self.publish(cluster, 3)
                for index in 0...2 { try await cluster.takeImage(index) }
                let lost = try await Self.publish(cluster, 4)
                try await Task.sleep(for: .milliseconds(500))
                // One of them is restored while it runs.
                await cluster.kill(0)
                await cluster.kill(1)
                try await cluster.restore(2, .overwritten)
                #expect(await cluster.child(2)?.wait() == .code(70))
                #expect(cluster.log(2).contains { $0.contains("was overwritten") })
                try await cluster.restore(0, .synced)
                try await cluster.restore(1, .overwritten)
                try await cluster.startAndAwaitReady()
                let next = try await Self.publish(cluster)
                #expect(next.offset == 4 && next.epoch != lost.epoch)
                for index in 0...2 { #expect(try await cluster.hasEvent("its files were overwritten", at: [index])) }
                #expect(try await eventually(within: 10) { try await cluster.hasEvent("may be missing") })
            }
        }

        @Test(
            "peers detect a block-level restore from the progress they saved, but do not flag a power failure",
            .timeLimit(.minutes(2))
        )
        func blocks() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAtNewestLevel()
                try await Self.publish(cluster, 3)
                for index in 0...2 { try await cluster.takeImage(index) }
                let last = try await Self.publish(cluster, 4)
                try await cluster.awaitMarks()
                for index in 0...2 { await cluster.kill(index) }
                for index in 1...2 { try await cluster.restore(index, .blocks) }
                // n2 queries the others first, because its machine rebooted. n3 is notified after it has started.
                try cluster.reboot(1)
                try cluster.start(2)
                #expect(try await eventually(within: 20) { (try? await cluster.status(2)) != nil })
                try cluster.start(0)
                #expect(await cluster.child(2)?.wait() == .code(70))
                #expect(cluster.log(2).contains { $0.contains("n1 knows that the disk of n3 went back in time") })
                for index in 1...2 { try cluster.start(index) }
                try await cluster.awaitReady()
                let restored = try await Self.publish(cluster)
                #expect(restored.offset == last.offset + 1)
                #expect(try await cluster.hasEvent("knows that the disk of n2 went back in time", at: [1]))
                for index in 1...2 {
                    #expect(try await eventually(within: 20) { try await cluster.hasEvent("caught up", at: [index]) })
                }

                try await Task.sleep(for: .milliseconds(200))
                for index in 0...2 { await cluster.kill(index) }
                for index in 0...2 { try cluster.reboot(index) }
                try await cluster.startAndAwaitReady()
                #expect(try await Self.publish(cluster).epoch == restored.epoch)
                #expect(try await !cluster.hasEvent("was restored or moved"))
            }
        }

        @Test(
            "a restore that nobody could notice in time saves the writes that it undoes, and raises an alert",
            .timeLimit(.minutes(3)),
            arguments: [(restored: 1, intact: 2), (restored: 2, intact: 1)]
        )
        func fork(restored: Int, intact: Int) async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAtNewestLevel()
                try await cluster.publishOnce()
                await cluster.kill(0)
                try await cluster.takeImage(restored)
                let lost = try await cluster.publishOnce(by: intact)
                try await cluster.awaitMarks()
                for index in 1...2 { await cluster.kill(index) }
                try await cluster.restore(restored, .blocks)
                for index in [0, restored] { try cluster.start(index) }
                try await cluster.awaitReady([0, restored])
                #expect(try await cluster.publishOnce() == lost)

                try cluster.start(intact)
                #expect(await cluster.child(restored)?.wait() == .code(70))
                try cluster.start(restored)
                let folder = cluster.nodes[intact].data + "/diverged/"
                let isSaved = try await eventually(within: 60) {
                    ((try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []).contains { name in
                        (try? String(contentsOfFile: folder + name, encoding: .utf8))?.contains("lobby") == true
                    }
                }
                #expect(isSaved)
                try await cluster.awaitReady()
                #expect(try await cluster.publishOnce(by: intact).epoch != lost.epoch)
                let isRaised = try await eventually(within: 30) {
                    try await cluster.status(intact).conditions?.contains { $0.name == "WritesReplaced" } == true
                }
                #expect(isRaised)
            }
        }

        @Test(
            "an operator can declare a restore with a file, and chown does not count as one",
            .timeLimit(.minutes(1))
        )
        func said() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAtNewestLevel()
                let (first, data) = (try await Self.publish(cluster), cluster.nodes[0].data)
                await cluster.kill(0)
                #expect(try await Executable.run("/bin/chown", ["-R", "\(getuid())", data]).exit == .code(0))
                try await cluster.startAndAwaitReady()
                #expect(try await Self.publish(cluster).epoch == first.epoch)
                await cluster.kill(0)
                try Data().write(to: URL(fileURLWithPath: data + "/RESTORED"))
                try await cluster.startAndAwaitReady()
                #expect(try await Self.publish(cluster).epoch != first.epoch)
                #expect(!FileManager.default.fileExists(atPath: data + "/RESTORED"))
            }
        }
    }
}
