import Foundation
import TestKit
import Testing

@testable import vencejo

/// The system's HAProxy, or the one that `scripts/test` has unpacked.
let haproxyProgram = ["/usr/sbin/haproxy", Checkout.root + "/.build/haproxy/usr/sbin/haproxy"].first {
    succeeds($0, ["-v"])
}

extension RealProcesses {
    @Suite(.enabled(if: Python.has("json"), "needs Python")) struct BalancerSampleTests {
        private func drill(_ program: String) async throws {
            try await ProcessCluster.run(ProcessCluster.Options()) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitNewestLevel()
                var arguments = [program, "\(freePort())"]
                for (index, node) in cluster.nodes.enumerated() {
                    let child = try #require(cluster.child(index))
                    arguments.append("\(node.gateway):\(node.admin):\(child.pid)")
                }
                let result = try await Python.run("Machines/balancer_faults.py", arguments, within: 300)
                #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
            }
        }

        @Test(
            "the nginx sample avoids a drained or frozen node, and uses an unready one only if there is no other",
            .thorough,
            .enabled(if: nginx != nil, "needs nginx")
        )
        func behindNginx() async throws { try await drill(try #require(nginx)) }

        @Test(
            "the HAProxy sample avoids a drained or frozen node, and uses an unready one only if there is no other",
            .thorough,
            .enabled(if: haproxyProgram != nil, "needs HAProxy")
        )
        func behindHAProxy() async throws { try await drill(try #require(haproxyProgram)) }

        @Test(
            "a Redis client that knows only the HAProxy sample's URL goes on while each node is killed in turn",
            .enabled(if: haproxyProgram != nil && Python.hasRedis, "needs HAProxy and redis-py")
        )
        func redisAddress() async throws { try await drillRedisAddress("kills") }

        @Test(
            "the Redis addresses of `vencejo init` and the HAProxy sample are safe, and outlast other faults",
            .thorough,
            .enabled(if: haproxyProgram != nil && Python.hasRedis, "needs HAProxy and redis-py"),
            arguments: ["drain", "freeze", "full_nodes", "idleness", "no_password", "no_quorum", "sentinels"]
        )
        func drillRedisAddress(_ name: String) async throws {
            let arguments = [try Executable.vencejo(), name]
            let result = try await Python.run("Redis/one_address.py", arguments, within: 300)
            #expect(result.exit == .code(0), "\(result.lines.suffix(40).joined(separator: "\n"))")
        }
    }
}
