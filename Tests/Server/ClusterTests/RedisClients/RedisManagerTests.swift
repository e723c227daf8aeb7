import Admin
import AdminClient
import Foundation
import Glibc
import RESP
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// WebSocket servers that scale through Redis Pub/Sub, each process at another node.
    @Suite struct RedisManagerTests {
        private static let hasServers = Python.has("redis, aiohttp")
        private static let hasSocketIO = Python.has("redis, aiohttp, socketio")

        /// An instance of the chat server at a node.
        private func withInstance(
            _ cluster: ProcessCluster,
            _ index: Int,
            _ options: [String] = [],
            _ body: (Int, Lines) async throws -> Void
        ) async throws {
            let port = freePort()
            let environment = [
                "REDIS_URL": "redis://127.0.0.1:\(cluster.nodes[index].resp)/0", "REDIS_PUBSUB_ENABLED": "true",
            ]
            let arguments = [String(port)] + options
            try await Python.with("redis_websocket_manager.py", arguments, environment: environment) { _, lines in
                let isUp = try await eventually(within: 30) {
                    lines.contains("listening") && lines.contains("subscribe chat_system")
                }
                #expect(isUp, "\(lines.all)")
                try await body(port, lines)
            }
        }

        /// Subscribes, and collects the messages from then on.
        private func listen(_ client: VencejoClient, to room: String) async throws -> Shared<[String]> {
            let heard = Shared<[String]>([])
            let isSubscribed = Shared(false)
            let events = client.subscribe(room)
            Task {
                for await event in events {
                    switch event {
                    case .subscribed: isSubscribed.change { $0 = true }
                    case .message(let message):
                        heard.change { $0.append(String(decoding: message.data, as: UTF8.self)) }
                    default: break
                    }
                }
            }
            #expect(try await eventually(within: 20) { isSubscribed.value })
            return heard
        }

        @Test(
            """
            a RedisWebSocketManager at two nodes by its REDIS_URL: everybody, rooms, \
            a batch, redis-cli and a browser at a third node
            """,
            .enabled(if: hasServers, "needs Python with redis and aiohttp; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(3))
        )
        func manager() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                try await withInstance(cluster, 0) { first, lines in
                    try await withInstance(cluster, 1) { second, otherLines in
                        let isReady = try await eventually(within: 30) {
                            lines.contains("psubscribe chat_system:*")
                                && otherLines.contains("psubscribe chat_system:*")
                        }
                        #expect(isReady)
                        let ana = try PlainSocket.connect(first, "/ws")
                        let ben = try PlainSocket.connect(second, "/ws")
                        let browser = try await cluster.client(2, alone: true)
                        let heard = try await listen(browser, to: "chat_system")

                        ana.send(#"{"content":"to all é","user":"ana"}"#)
                        ben.send(#"{"content":"to a room","user":"ben","room":"blue"}"#)
                        for socket in [ana, ben] {
                            let toAll = try await socket.await { $0["content"] as? String == "to all é" }
                            #expect(toAll["type"] as? String == "message" && toAll["user"] as? String == "ana")
                            _ = try await socket.await { $0["content"] as? String == "to a room" }
                        }
                        ana.send(#"{"batch":50,"user":"ana"}"#)
                        let outside = try await RedisSocket.connect(cluster.nodes[2].resp)
                        // An external publisher. Two instances and the browser receive its messages.
                        let json = #"{"type":"message","content":"last","user":"cli"}"#
                        for socket in [ana, ben] { _ = try await socket.await { $0["content"] as? Int == 49 } }
                        #expect(try await outside.call("PUBLISH", "chat_system", json).number == 3)
                        for socket in [ana, ben] {
                            _ = try await socket.await { $0["content"] as? String == "last" }
                            let numbers = socket.objects.compactMap { $0["content"] as? Int }
                            #expect(numbers == Array(0..<50), "in order, each once")
                            #expect(socket.objects.count == 53, "nothing twice: \(socket.received)")
                        }
                        // What the browser publishes reaches the manager's clients, too.
                        let fromBrowser = #"{"type":"message","content":"from the browser","user":"bea"}"#
                        _ = try await browser.publish("chat_system", Array(fromBrowser.utf8))
                        for socket in [ana, ben] {
                            _ = try await socket.await { $0["content"] as? String == "from the browser" }
                        }
                        let isAll = try await eventually(within: 20) { heard.value.count >= 53 }
                        #expect(isAll && heard.value.count == 53, "all but what went to the room: \(heard.value.count)")

                        let instance = AdminClient(host: "127.0.0.1", port: first)
                        #expect(try await instance.get("/health/redis").text == #"{"status": "healthy"}"#)
                        let told = try await instance.get("/stats").body
                        let stats = try #require(
                            try JSONSerialization.jsonObject(with: Data(told)) as? [String: Any]
                        )
                        #expect(stats["connected_clients"] as? Int ?? 0 >= 2, "\(stats)")
                        #expect(stats["pubsub_channels"] as? Int == 1 && stats["pubsub_patterns"] as? Int == 1)
                        outside.close()
                        for socket in [ana, ben] { socket.close() }
                        await browser.close()
                    }
                }
            }
        }

        @Test(
            "with resp.channel_prefix, the rooms of a RedisWebSocketManager are those of Vencejo's own clients",
            .enabled(if: hasServers, "needs Python with redis and aiohttp; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(3))
        )
        func sharedRooms() async throws {
            let options = redisClients(sections: "[resp]\nchannel_prefix = \"chat_system\"")
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await withInstance(cluster, 0) { port, lines in
                    #expect(try await eventually(within: 30) { lines.contains("psubscribe chat_system:*") })
                    let ana = try PlainSocket.connect(port, "/ws")
                    // Clients of /ws receive broadcasts.
                    let ben = try PlainSocket.connect(cluster.nodes[1].gateway, "/ws")
                    let browser = try await cluster.client(2, alone: true)
                    let heard = try await listen(browser, to: "blue")

                    ana.send(#"{"content":"to all","user":"ana"}"#)
                    _ = try await ben.await { $0["content"] as? String == "to all" }
                    ben.send(#"{"type":"message","content":"to ana","user":"ben"}"#)
                    _ = try await ana.await { $0["content"] as? String == "to ana" }
                    ana.send(#"{"content":"to blue","user":"ana","room":"blue"}"#)
                    #expect(try await eventually(within: 20) { heard.value.contains { $0.contains("to blue") } })
                    _ = try await browser.publish("blue", Array(#"{"type":"message","content":"from blue"}"#.utf8))
                    _ = try await ana.await { $0["content"] as? String == "from blue" }
                    #expect(ana.objects.count == 4, "nothing twice: \(ana.received)")

                    // Keys and other programs' channels have nothing to do with the rooms.
                    let outside = try await RedisSocket.connect(cluster.nodes[1].resp)
                    #expect(try await outside.call("SET", "chat_system:blue", "a key").text == "OK")
                    #expect(try await outside.call("PUBLISH", "blue", "{}").number == 0)
                    let script = "return redis.call('publish', 'chat_system:blue', ARGV[1])"
                    try await outside.call("EVAL", script, "0", #"{"type":"message","content":"scripted"}"#)
                    #expect(try await eventually(within: 20) { heard.value.contains { $0.contains("scripted") } })
                    #expect(heard.value.count == 3)
                    let second = try await outside.call("SUBSCRIBE", "chat_system:ws_broadcast")
                    #expect("\(second)".contains("the room for broadcasts is the channel chat_system"), "\(second)")
                    outside.close()
                    for socket in [ana, ben] { socket.close() }
                    await browser.close()
                }
            }
        }

        @Test(
            "the manager as usually written receives nothing: SUBSCRIBE treats its pattern as a name",
            .enabled(if: hasServers, "needs Python with redis and aiohttp; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(3))
        )
        func defect() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                try await withInstance(cluster, 0, ["as-described"]) { port, lines in
                    #expect(lines.contains("subscribe chat_system:*"))
                    let ana = try PlainSocket.connect(port, "/ws")
                    let outside = try await RedisSocket.connect(cluster.nodes[1].resp)
                    #expect(try await outside.call("PUBLISH", "chat_system", "{}").number == 0)
                    #expect(try await outside.call("PUBLISH", "chat_system:blue", "{}").number == 0)
                    // It is subscribed to the channel with that literal name.
                    #expect(try await outside.call("PUBLISH", "chat_system:*", #"{"content":"here"}"#).number == 1)
                    _ = try await ana.await { $0["content"] as? String == "here" }
                    #expect(ana.objects.count == 1)
                    outside.close()
                    ana.close()
                }
            }
        }

        @Test(
            "python-socketio's Redis managers: two servers at two nodes, an emitter at a third",
            .thorough,
            .enabled(if: hasSocketIO, "needs Python with python-socketio and aiohttp; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(3))
        )
        func socketIO() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                let ports = freePorts(2).map { String($0) }
                let urls = cluster.nodes.map { "redis://127.0.0.1:\($0.resp)/0" }
                try await Python.with("socketio_server.py", [ports[0], urls[0]]) { _, first in
                    try await Python.with("socketio_server.py", [ports[1], urls[1]]) { _, second in
                        let isUp = try await eventually(within: 30) {
                            first.contains("listening") && second.contains("listening")
                        }
                        #expect(isUp, "\(first.all) \(second.all)")
                        let result = try await Python.run("socketio_clients.py", ports + [urls[2]])
                        #expect(
                            result.exit == .code(0) && result.lines.last == "good",
                            "\(result.lines) \(first.all) \(second.all)"
                        )
                    }
                }
            }
        }
    }
}
