import Admin
import AdminClient
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct BalancerTests {
        @Test(
            "a full node returns 503 and is not ready until a client leaves, but its status stays healthy",
            .timeLimit(.minutes(3))
        )
        func full() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.environment = ["VENCEJO_LIMITS_MAX_CONNECTIONS": "2"]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let port = cluster.nodes[0].gateway
                let metrics = try await cluster.admin(0).get("/metrics").text
                for label in [#"closed_total{node="n1",code="3001"} 0"#, #"refused_total{node="n1",status="503"} 0"#] {
                    #expect(metrics.contains(label), "\(label)")
                }
                let first = try PlainSocket.connect(port, "/ws")
                let second = try PlainSocket.connect(port, "/ws")
                #expect(first.status == 101 && second.status == 101)
                #expect(await cluster.admin(0).unreadiness()?.contains("connection limit") == true)
                #expect(try PlainSocket.connect(port, "/connection/websocket").status == 503)
                #expect(try await cluster.status(0).ready)
                second.close()
                #expect(try await eventually(within: 20) { await cluster.admin(0).unreadiness() == nil })
                first.close()
            }
        }
    }
}
