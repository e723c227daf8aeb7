import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct TableTests {
        private static let secret = "a secret for the tokens of the tests only"
        /// The SDK is only on npm, so it has to be fetched separately (CONTRIBUTING.md).
        private static let sdk = ProcessInfo.processInfo.environment["VENCEJO_CENTRIFUGE_JS"]

        /// Runs a script that gets the nodes' addresses, with those of the room's owner last. That node is killed
        /// when the script says "ready".
        private func run(_ script: String, _ arguments: [String], killing room: String, _ sections: String) async throws
        {
            var options = redisClients(keyPartitions: 2, sections: sections)
            options.clusterKeys = "threads = 2"
            options.environment = [
                "VENCEJO_AUTH_TOKEN_SECRET": TableTests.secret, "VENCEJO_AUTH_API_KEY": "backend",
                "VENCEJO_AUTH_DEFAULT_ACCESS": "allow",
                "VENCEJO_AUTH_WEBHOOK_SECRET": "whsec_" + Data(TableTests.secret.utf8).base64EncodedString(),
            ]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                try await cluster.awaitNewestLevel()
                let owner = try #require(await cluster.owner(of: room))
                let nodes = [1, 2, 0].map { cluster.nodes[(owner + $0) % 3] }
                let addresses = nodes.map { "127.0.0.1:\($0.gateway)" } + ["\(nodes[0].resp)"]
                try await Python.with(script, arguments + [TableTests.secret] + addresses) { python, lines in
                    func says(_ word: String) async throws -> Bool {
                        try await eventually(within: 80) { lines.all.contains(word) || python.exit != nil }
                            && lines.all.contains(word)
                    }
                    try #require(try await says("ready"), "\(lines.all)")
                    await cluster.kill(owner)
                    #expect(try await says("done"), "\(lines.all)")
                    print(lines.all.filter { $0.contains(" after ") })
                }
            }
        }

        @Test(
            "webhooks and a Redis consumer group get every event in order, while the receiver is down and a node dies",
            .enabled(
                if: Python.has("centrifuge, jwt, redis, standardwebhooks"),
                "needs Python with centrifuge-python, PyJWT, redis and standardwebhooks"
            ),
            .timeLimit(.minutes(3))
        )
        func lifecycle() async throws {
            let port = freePort()
            let sections = """
                [lifecycle]
                room = "$lifecycle"
                stream = "events"
                [[namespace]]
                prefix = "hall"
                lifecycle = true
                report = true
                [[namespace]]
                prefix = "board"
                keyed = true
                [[mirror]]
                key_prefix = "stock:"
                room = "stock"
                [[webhook]]
                name = "all"
                url = "http://127.0.0.1:\(port)/all"
                [[webhook]]
                name = "picky"
                url = "http://127.0.0.1:\(port)/picky"
                room = "orders"
                events = ["paid"]
                max_attempts = 3

                """
            try await run("lifecycle.py", ["\(port)"], killing: "$lifecycle", sections)
        }

        @Test(
            "a webhook gets all rooms of a prefix through a failover, with its own headers and both signatures",
            .enabled(if: Python.has("standardwebhooks"), "needs a Python with standardwebhooks"),
            .timeLimit(.minutes(3))
        )
        func prefixWebhook() async throws {
            let port = freePort()
            let new = "0123456789abcdef0123456789abcdef"
            let old = "whsec_YmJiYmJiYmJiYmJiYmJiYmJi"
            let sections = """
                [[webhook]]
                name = "chats"
                url = "http://127.0.0.1:\(port)/"
                room_prefix = "chat:"
                secret = "\(new)"
                previous_secret = "\(old)"
                headers = { X-Tenant = "shop" }
                batch_size = 50
                give_up_on = [422]

                """
            try await run("Backends/prefix_webhook.py", ["\(port)", new, old], killing: "chat:0", sections)
        }

        @Test("a webhook gets the rooms of a prefix on a node with more shards than partitions")
        func prefixWebhookWithManyShards() async throws {
            let receiver = try RawSocket(listeningOn: freePort())
            defer { receiver.shutDown() }
            let isCalled = Shared(false)
            Thread.detachNewThread {
                while let client = receiver.accept() {
                    if client.receive()?.starts(with: "POST /hook ".utf8) == true { isCalled.change { $0 = true } }
                    client.send("HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
                }
            }
            var options = ProcessCluster.Options()
            // With five shards, the mesh has shard 0 to itself, so the only partition is on shard 1.
            options.nodes = 1
            options.partitions = 1
            options.clusterKeys = "threads = 5"
            options.sections = """
                [[webhook]]
                name = "lobbies"
                url = "http://127.0.0.1:\(receiver.localPort)/hook"
                room_prefix = "lob"
                secret = "0123456789abcdef0123456789abcdef"

                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitNewestLevel()
                try await cluster.publishOnce()
                #expect(try await eventually(within: 60) { isCalled.value })
            }
        }

        @Test(
            "centrifuge-js in Chromium follows tables and members through a failover, and the outbox survives its page",
            .enabled(
                if: sdk != nil && installed("chromium") != nil && Python.has("jwt, redis"),
                "needs Chromium, a Python with PyJWT and redis, and centrifuge.js 5.7.1 in VENCEJO_CENTRIFUGE_JS"
            ),
            .timeLimit(.minutes(3))
        )
        func browser() async throws {
            let sections = """
                [[namespace]]
                prefix = "hall"
                presence = true
                join_leave = true
                presence_data = 100
                [[namespace]]
                prefix = "board"
                keyed = true
                [[mirror]]
                key_prefix = "stock:"
                room = "stock"

                """
            let files = [try #require(TableTests.sdk), Checkout.root + "/Sources/Server/Assets/outbox.js"]
            try await run("browser.py", files, killing: "board", sections)
        }
    }
}
