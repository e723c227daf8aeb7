import Admin
import AdminClient
import Foundation
import Primitives
import TestKit
import Testing

@testable import vencejo

/// Where `scripts/test` installs Helm, etcd and the Kubernetes control plane.
private let tools = Checkout.root + "/.build/kubernetes/bin"

extension RealProcesses {
    @Suite(
        .enabled(
            if: Namespaces.areMissing == nil && Python.has("redis, tomllib, websockets"),
            "needs namespaces and Python clients"
        )
    )
    struct ChartTests {
        private func run(_ script: String, _ arguments: String...) async throws {
            let isolation = ["--net", "--pid", "--mount-proc", "--kill-child"]
            let drill = [Python.executable, Python.runner, "Orchestrators/\(script)", try Executable.vencejo()]
            let result = try await Executable.run("/usr/bin/unshare", isolation + drill + arguments, within: 1800)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(80).joined(separator: "\n"))")
        }

        @Test(
            "the Helm chart scales, updates, loses a volume and restores a backup without losing a write",
            .thorough,
            .enabled(if: FileManager.default.isExecutableFile(atPath: tools + "/helm"), "needs Helm and Kubernetes")
        )
        func kubernetes() async throws { try await run("chart_drill.py", tools) }

        @Test("machines that run fly.toml form one cluster, and a spare joins it again", .thorough)
        func fly() async throws { try await run("fly_drill.py") }
    }

    @Suite struct BootstrapTests {
        @Test("an empty node with discovery founds a cluster only on request, and only if no node is missing")
        func founding() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try cluster.start(0, environment: ["VENCEJO_GOSSIP_DISCOVERY": "127.0.0.1"])
                func answer(_ nodes: Int) async -> String {
                    let path = "/bootstrap?nodes=\(nodes)"
                    return (try? await cluster.admin(0).send("POST", path, json: [], timeout: .seconds(10)).text) ?? ""
                }
                try #require(try await eventually(within: 60) { await answer(3).contains("only 1 of 3 nodes") })
                #expect(try await cluster.status(0).clusterID == nil)
                _ = await answer(1)
                try await cluster.awaitReady()
                #expect(await answer(1).contains("n1 belongs to a cluster"))
            }
        }
    }
}
