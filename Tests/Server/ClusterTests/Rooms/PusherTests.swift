import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct PusherTests {
        private static let libraries = ["JS", "ECHO", "PHP"].compactMap {
            ProcessInfo.processInfo.environment["VENCEJO_PUSHER_" + $0]
        }

        private func options(_ mode: RunMode, webhookURL: String = "") -> ProcessCluster.Options {
            var options = mode.options
            options.sections = """
                [[namespace]]
                prefix = "staff."
                [[pusher_app]]
                id = 1
                key = "key1"
                secret = "secret1"
                previous_secret = "former1"
                webhook_url = "\(webhookURL)"
                [[pusher_app]]
                id = 2
                key = "key2"
                secret = "secret2"
                client_event_rate = 1
                [[pusher_app]]
                id = 3
                key = "key3"
                secret = "secret3"
                room_prefix = ""
                [[pusher_app]]
                id = 4
                key = "key4"
                secret = "secret4"
                subscription_count = \(mode == .cluster)
                """
            return options
        }

        /// Starts the nodes. Returns their ports, and what a script needs to kill the third and drain the second.
        private func start(_ cluster: ProcessCluster, in mode: RunMode) async throws -> (
            ports: String, faults: [String]
        ) {
            try await cluster.startAndAwaitReady()
            // A new owner may send webhooks again, and the scripts count them exactly.
            if mode == .cluster { try await cluster.awaitPreferredOwners() }
            let victim = try #require(cluster.child(2))
            return (
                cluster.nodes.map { String($0.gateway) }.joined(separator: ","),
                ["\(victim.pid)", try Executable.vencejo(), "drain", "n2", "--config", cluster.configurationPath]
            )
        }

        @Test(
            "pusher and pysher use every kind of channel at any node, through kill -9 and a drain",
            .enabled(if: Python.has("pusher, pysher"), "needs a Python with pusher and pysher"),
            arguments: RunMode.forProtocols
        )
        func python(_ mode: RunMode) async throws {
            let receiver = String(freePort())
            let url = mode == .cluster ? "http://127.0.0.1:\(receiver)/" : ""
            try await ProcessCluster.run(options(mode, webhookURL: url)) { cluster in
                let (ports, faults) = try await start(cluster, in: mode)
                let arguments = [ports, mode.rawValue, receiver] + faults
                let result = try await Python.run("Pusher/scenarios.py", arguments, within: 240)
                #expect(result.lines.last == "passed", "\(result.lines.suffix(30).joined(separator: "\n"))")
            }
        }

        @Test(
            "a Laravel application keeps its events and exact presence through kill -9 and a drain",
            .enabled(if: libraries.count == 3, "needs VENCEJO_PUSHER_JS, VENCEJO_PUSHER_ECHO and VENCEJO_PUSHER_PHP")
        )
        func laravel() async throws {
            let node = try #require(installed("node"))
            try await ProcessCluster.run(options(.cluster)) { cluster in
                let (ports, faults) = try await start(cluster, in: .cluster)
                let arguments: [String] = [Python.script("Pusher/laravel.mjs")] + Self.libraries + [ports] + faults
                let result = try await Executable.run(node, arguments, within: 240)
                #expect(result.lines.last == "passed", "\(result.lines.suffix(30).joined(separator: "\n"))")
            }
        }
    }
}
