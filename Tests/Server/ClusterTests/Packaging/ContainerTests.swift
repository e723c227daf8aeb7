import Foundation
import TestKit
import Testing

@testable import vencejo

private let store = Checkout.root + "/.build/containers"
private let isPrepared = FileManager.default.fileExists(atPath: store + "/ready") && Python.has("aiohttp")

extension RealProcesses {
    @Suite struct ContainerTests {
        @Test(
            "the image, the Compose files and the balancer samples lose nothing when containers are stopped or killed",
            .thorough,
            .enabled(if: isPrepared, "needs scripts/build-test-images and aiohttp"),
            arguments: ["image", "cluster", "redis", "balancers"]
        )
        func drill(_ name: String) async throws {
            let isolation = ["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
            let script = [Python.executable, Python.runner, "Containers/drills.py", store, name]
            let result = try await Executable.run("/usr/bin/unshare", isolation + script, within: 600)
            #expect(result.exit == .code(0), "\(result.lines.suffix(100).joined(separator: "\n"))")
        }

        @Test("the health command fails unless the node runs and passes the check")
        func health() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                func run(_ arguments: String...) async throws -> ChildProcess.Exit {
                    try await Executable.run(arguments + ["--config", cluster.configurationPath]).exit
                }
                let stopped = try await run("health")
                try await cluster.startAndAwaitReady()
                let ready = try await run("health")
                _ = try await run("drain", "n1")
                let exits = try await [stopped, ready, run("health"), run("health", "live")]
                #expect(exits == [.code(1), .code(0), .code(1), .code(0)])
            }
        }

        @Test(
            "a release is reproducible, has checksums and exact versions, and fails the scan if one is vulnerable",
            .thorough,
            .enabled(if: isPrepared, "needs scripts/build-test-images and aiohttp")
        )
        func release() async throws {
            let result = try await Python.run("Containers/release.py", [try Executable.vencejo(), store], within: 600)
            #expect(result.exit == .code(0), "\(result.lines)")
        }
    }
}
