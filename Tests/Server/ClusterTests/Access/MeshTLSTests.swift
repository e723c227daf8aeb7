import AdminClient
import Foundation
import HistoryChecker
import Node
import NodeMonitoring
import SystemOpenSSL
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// `[mesh]` with mTLS.
    @Suite(.enabled(if: Certificates.canBeMade, "needs openssl")) struct MeshTLSTests {
        /// Three nodes that use `node.crt`, issued by the test CA.
        private func options(_ certificates: Certificates) -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.sections = """
                [mesh]
                tls_ca = "\(certificates.path("ca.crt"))"
                tls_certificate = "\(certificates.path("node.crt"))"
                tls_key = "\(certificates.path("node.key"))"
                """
            return options
        }

        private func failedHandshakes(_ cluster: ProcessCluster, _ index: Int) async throws -> Int {
            Int(try #require(try await cluster.metric("mesh_handshakes_failed_total", of: index)))
        }

        /// Lines of a node's log from `start` on that contain all these words.
        private func lines(_ cluster: ProcessCluster, _ index: Int, from start: Int = 0, _ words: String...) -> Int {
            cluster.log(index).dropFirst(start).count { line in words.allSatisfy { line.contains($0) } }
        }

        @Test(
            """
            three processes form a cluster over TLS, and their certificates are rotated one by one under load: \
            nothing acknowledged is lost, repeated or reordered
            """,
            .timeLimit(.minutes(10))
        )
        func rotation() async throws {
            let certificates = try Certificates()
            try certificates.issue("node", "subjectAltName=DNS:one")
            try await ProcessCluster.run(options(certificates)) { cluster in
                try await cluster.startAndAwaitReady()
                let load = try await Load.start(cluster, ["tls:a", "tls:b"])
                try await Task.sleep(for: .seconds(1))
                try certificates.issue("node", "subjectAltName=DNS:two")
                for index in cluster.nodes.indices {
                    #expect(await cluster.stop(index) == .code(0))
                    try cluster.start(index)
                    try await cluster.awaitReady()
                }
                let report = try await load.finish()
                print("over TLS: \(Load.summary(report))")
                #expect(report.isValid, "\(report.violations.prefix(10))")
                #expect(load.recorder.failures == [])
                #expect(report.statistics.unknownOutcome == 0)
                #expect(report.statistics.acknowledged > 100)
                for index in cluster.nodes.indices {
                    #expect(lines(cluster, index, "link up", "TLSv1.3") >= 2)
                    #expect(lines(cluster, index, "link up", "tls=none") == 0)
                }
            }
        }

        @Test(
            "a node without TLS or with an untrusted certificate is rejected, logged and counted",
            .timeLimit(.minutes(5)),
            arguments: ["plain", "untrusted"]
        )
        func refused(_ fault: String) async throws {
            let certificates = try Certificates()
            try certificates.issue("node", "subjectAltName=DNS:one")
            let otherCA = try Certificates()
            try otherCA.issue("node", "subjectAltName=DNS:other")
            var environment: [String: String] = [:]
            for (name, file) in [("CA", "ca.crt"), ("CERTIFICATE", "node.crt"), ("KEY", "node.key")] {
                environment["VENCEJO_MESH_TLS_\(name)"] = fault == "plain" ? "" : otherCA.path(file)
            }
            try await ProcessCluster.run(options(certificates)) { cluster in
                try await cluster.startAndAwaitReady()
                await cluster.kill(2)
                let before = try await failedHandshakes(cluster, 0)
                let start = cluster.log(2).count
                let up = lines(cluster, 0, "link up", "n3")
                try cluster.start(2, environment: environment)
                // n1 and n2 dial, because their names sort first.
                let (there, here) =
                    fault == "plain"
                    ? ("it speaks TLS and this node does not", "the peer does not speak TLS")
                    : ("alert", "certificate of the peer")
                #expect(
                    try await eventually(within: 30) {
                        let told = lines(cluster, 0, "handshake refused", "n3", here) > 0
                        return told && lines(cluster, 2, from: start, "handshake refused", there) > 0
                    }
                )
                #expect(try await failedHandshakes(cluster, 0) > before)
                #expect(lines(cluster, 0, "link up", "n3") == up)
                #expect(await cluster.admin(2).unreadiness() != nil)
                // With valid certificates it is admitted again.
                await cluster.kill(2)
                try cluster.start(2)
                try await cluster.awaitReady()
            }
        }

        @Test(
            "a node knows when its certificate expires, and loads a renewed one automatically",
            .timeLimit(.minutes(3))
        )
        func renewal() async throws {
            let certificates = try Certificates()
            try certificates.issue("node", "subjectAltName=DNS:one")
            var options = options(certificates)
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let metrics = try await cluster.admin(0).get("/metrics").text
                #expect(metrics.contains("mesh_certificate_seconds_left{node=\"n1\"} 1"), "two days")
                try certificates.issue("node", "subjectAltName=DNS:two")
                let isRead = try await eventually(within: 30) {
                    cluster.log(0).contains { $0.contains("reloaded the mesh certificate") }
                }
                #expect(isRead, "\(cluster.log(0).suffix(3))")
            }
        }

        @Test("each certificate that expires soon gets a warning that names its setting")
        func warnings() {
            func expiry(days: Double) -> CertificateExpiry {
                CertificateExpiry(secondsLeft: Int64(days * 86_400), lifetime: 365 * 86_400)
            }
            #expect(NodeWarnings.expiry(clients: expiry(days: 31), mesh: expiry(days: 31)).isEmpty)
            #expect(NodeWarnings.expiry(clients: nil, mesh: nil).isEmpty)
            let found = NodeWarnings.expiry(clients: expiry(days: 12), mesh: expiry(days: -0.5))
            #expect(found.count == 2)
            #expect(found.first?.hasPrefix("a certificate for clients (tls.certificates) expires in 12 days: ") == true)
            #expect(found.last?.contains("(mesh.tls_ca), expired 12 hours ago: ") == true)
        }

        @Test("an unusable TLS file fails startup with an error that names the setting")
        func files() async throws {
            let certificates = try Certificates()
            try certificates.issue("node", "subjectAltName=DNS:one")
            try await ProcessCluster.run(options(certificates)) { cluster in
                for (name, file, wanted) in [
                    ("KEY", certificates.path("server.key"), "mesh.tls_key = "),
                    ("CERTIFICATE", "/nowhere/node.crt", "mesh.tls_certificate = "),
                    ("CA", "/nowhere/ca.crt", "mesh.tls_ca = "), ("KEY", "", "mesh.tls_key: missing"),
                ] {
                    let start = cluster.log(0).count
                    let child = try cluster.start(0, environment: ["VENCEJO_MESH_TLS_\(name)": file])
                    #expect(await child.wait() != .code(0))
                    let text = cluster.log(0).dropFirst(start).joined(separator: "\n")
                    #expect(text.contains(wanted) && (file.isEmpty || text.contains(file)), "\(text)")
                }
            }
        }
    }
}
