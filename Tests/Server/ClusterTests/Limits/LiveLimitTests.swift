import AdminClient
import ClusterConfiguration
import Foundation
import RESP
import TestKit
import Testing

@testable import Node
@testable import NodeSettings
@testable import vencejo

extension RealProcesses {
    @Suite struct LiveLimitTests {
        @Test("a reload reports which limits are in effect, and which need a restart")
        func outcome() throws {
            var new = ClusterConfiguration()
            let live = LiveSettings(new)
            new.limits.maxSize /= 2
            new.namespaces[0].publishRate += 1
            #expect(try live.apply(new) == .init(taken: ["limits.max_size", "namespace"], waiting: []))
            new.limits.maxSize *= 4
            new.namespaces[0].compression.toggle()
            #expect(try live.apply(new).waiting == ["limits.max_size"])
        }

        @Test("SIGHUP lowers sizes and rates for open connections, and raises them again", .timeLimit(.minutes(3)))
        func reload() async throws {
            var options = ProcessCluster.Options(nodes: 1, mode: "standalone")
            options.hasRedisClients = true
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                let socket = try PlainSocket.connect(cluster.nodes[0].gateway, "/connection/websocket")
                socket.read()
                socket.send(#"{"id":1,"connect":{}}"#)
                let large = String(repeating: "x", count: 300)
                var id = 1
                func errors(_ text: String) async throws -> Set<Int> {
                    var codes: Set<Int> = []
                    for _ in 0..<5 {
                        id += 1
                        socket.send(#"{"id":\#(id),"publish":{"channel":"best:a","data":"\#(text)"}}"#)
                        let reply = try await socket.await { $0["id"] as? Int == id }
                        if let code = (reply["error"] as? [String: Any])?["code"] as? Int { codes.insert(code) }
                    }
                    return codes
                }
                func reload(_ text: String, isLowered: Bool) async throws {
                    try text.write(toFile: cluster.configurationPath, atomically: true, encoding: .utf8)
                    cluster.child(0)?.signal(SIGHUP)
                    let hasChanged = try await eventually(within: 30) {
                        try await (redis.call("PUBLISH", "best:a", large) != .integer(0)) == isLowered
                    }
                    #expect(hasChanged)
                    #expect(try await eventually(within: 30) { try await errors(large) == (isLowered ? [107] : []) })
                    #expect(try await errors("small") == (isLowered ? [111] : []))
                    let upgrades = try (0..<5).map { _ in try PlainSocket.connect(cluster.nodes[0].gateway, "/ws") }
                    #expect(upgrades.contains { $0.status == 503 } == isLowered)
                }
                #expect(try await errors(large).isEmpty)
                let lowered = cluster.toml()
                    .replacing("publish_rate = 0", with: "publish_rate = 1\npublish_burst = 1\nmax_message_size = 200")
                try await reload(lowered + "\n[limits]\nupgrades_per_second = 1\n", isLowered: true)
                try await reload(cluster.toml(), isLowered: false)
            }
        }

        @Test("a flooded cluster sheds low priority, loses nothing, and recovers", .thorough, .timeLimit(.minutes(5)))
        func flood() async throws {
            // A few publishers would only be slowed down by the window.
            let result = try await BenchProgram.run(
                ["overload", "--seconds", "6", "--fan-out", "6", "--publishers", "600", "--alert-rate", "10"] + [
                    "--critical-p99", "10000", "--patience", "100",
                ],
                within: 280
            )
            // A busy machine may still be overloaded after the flood.
            #expect(result.report.breaches.allSatisfy { $0.contains("rejected after") }, "\(result.lines)")
            let rejected = try #require(result.report.details.first).rows.map { Double($0[3]) != 0 }
            #expect(!rejected[0] && rejected[2], "\(result.lines)")
            // Offered, and then accepted, rejected, held back and unanswered.
            let unprotected = result.report.details[0].rows[0].dropFirst().compactMap { Double($0) }
            try #require(unprotected.count == 5)
            #expect(unprotected[4] > 0, "a flooded cluster has publishes in flight: \(result.lines)")
        }
    }
}
