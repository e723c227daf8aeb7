import Admin
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// A node reports file system faults, and survives the harmless ones.
    @Suite struct FileSystemFaultTests {
        /// A library preloaded into the node. Each fault lasts while a file of its name is in `FOLDER`.
        private static let source = """
            #define _GNU_SOURCE
            #include <errno.h>
            #include <sys/stat.h>
            #include <sys/syscall.h>
            #include <unistd.h>
            #define IS(fault) (access(FOLDER "/" fault, F_OK) == 0)
            int fdatasync(int file) {
                while (IS("slow")) usleep(10000);
                return syscall(SYS_fdatasync, file);
            }
            int statx(int at, const char *path, int flags, unsigned mask, struct statx *file) {
                if (IS("stale")) { errno = ESTALE; return -1; }
                int result = syscall(SYS_statx, at, path, flags, mask, file);
                if (result == 0 && IS("birthless")) file->stx_mask &= ~STATX_BTIME;
                return result;
            }
            """

        /// Runs `body` with a single node that has the library.
        private static func run(with fault: String? = nil, _ body: (ProcessCluster) async throws -> Void) async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.partitions = 2
            try await ProcessCluster.run(options) { cluster in
                let (file, library) = (cluster.directory + "/faults.c", cluster.directory + "/faults.so")
                try source.write(toFile: file, atomically: true, encoding: .utf8)
                let command = ["clang", "-shared", "-fPIC", "-DFOLDER=\"\(cluster.directory)\"", "-o", library, file]
                let build = try await Executable.run("/usr/bin/env", command)
                try #require(build.exit == .code(0), "\(build.lines)")
                if let fault { try set(fault, true, cluster) }
                // The thread sanitizer's run preloads a library of its own.
                let preloaded = Executable.environment()["LD_PRELOAD"] ?? ""
                try cluster.start(0, environment: ["LD_PRELOAD": "\(library) \(preloaded)"])
                try await cluster.awaitReady()
                try await body(cluster)
            }
        }

        private static func set(_ fault: String, _ isOn: Bool, _ cluster: ProcessCluster) throws {
            let file = URL(fileURLWithPath: "\(cluster.directory)/\(fault)")
            if isOn { try Data().write(to: file) } else { try FileManager.default.removeItem(at: file) }
        }

        @Test(
            "a touch and a transient error are harmless, and a restart clears a persistent one",
            .timeLimit(.minutes(2))
        )
        func errors() async throws {
            try await Self.run { cluster in
                let first = try await cluster.publishOnce()
                let touch = ["find", cluster.nodes[0].data, "-exec", "touch", "-c", "{}", "+"]
                try Self.set("stale", true, cluster)
                #expect(try await eventually(within: 20) { cluster.log(0).contains { $0.contains("trying again") } })
                // The fifth failed check would end the node, and a busy machine can take as long for the touch.
                cluster.pause(0)
                _ = try await Executable.run("/usr/bin/env", touch)
                try Self.set("stale", false, cluster)
                cluster.resume(0)
                // The node checks once a second.
                try await Task.sleep(for: .milliseconds(1200))
                #expect(try await cluster.publishOnce().offset == 2)

                try Self.set("stale", true, cluster)
                #expect(await cluster.child(0)?.wait() == .code(70))
                let reason = cluster.log(0).last { $0.contains("stopping at once") } ?? ""
                #expect(reason.contains("Stale file handle") && reason.contains("Keep the directory"), "\(reason)")
                _ = try await Executable.run("/usr/bin/env", touch)
                try await cluster.startAndAwaitReady()
                #expect(try await cluster.publishOnce() == RoomPosition(epoch: first.epoch, offset: 3))
            }
        }

        @Test("files copied back without their timestamps are not mistaken for a touch", .timeLimit(.minutes(1)))
        func copiedWithoutTimes() async throws {
            try await Self.run { cluster in
                try await cluster.takeImage(0)
                try await cluster.publishOnce()
                await cluster.stop(0)
                _ = try await Executable.run("/bin/cp", ["-r", cluster.image(0) + "/.", cluster.nodes[0].data])
                try await cluster.startAndAwaitReady()
                #expect(try await cluster.hasEvent("its files were overwritten", at: [0]))
            }
        }

        @Test("vencejo status reports a slow disk, and warns of missing birth times", .timeLimit(.minutes(2)))
        func status() async throws {
            try await Self.run(with: "birthless") { cluster in
                try Self.set("slow", true, cluster)
                async let published = cluster.publishOnce()
                #expect(try await eventually(within: 15) { try await !cluster.status(0).diskHealthy })
                let text = try await Executable.run(["status", "--config", cluster.configurationPath]).lines.joined()
                try Self.set("slow", false, cluster)
                #expect(text.contains("disk slow") && text.contains("latency") && !text.contains("is full"), "\(text)")
                #expect(text.contains("reports no birth times"), "\(text)")
                #expect(try await cluster.hasEvent("the disk is slow", at: [0]))
                _ = try await published
            }
        }
    }
}
