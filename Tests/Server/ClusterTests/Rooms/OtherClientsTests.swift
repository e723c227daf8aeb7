import AdminClient
import Foundation
import Glibc
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension Lines {
    /// What centrifuge_recover.py has reported under that name.
    fileprivate func events(_ name: String) -> [[String: Any]] {
        all.compactMap { line in
            let object = try? JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
            return object?["event"] as? String == name ? object : nil
        }
    }

    /// The numbers in the messages that it was sent.
    fileprivate var publishedNumbers: [Int] {
        events("publication").compactMap { ($0["data"] as? [String: Any])?["n"] as? Int }
    }
}

extension RealProcesses {
    /// Unmodified third-party clients. They need a Python environment like the one that `scripts/test` creates:
    ///
    ///     python3 -m venv .build/venv
    ///     .build/venv/bin/pip install centrifuge-python pyjwt websockets redis python-socketio aiohttp
    @Suite struct OtherClientsTests {
        private static let hasPython = FileManager.default.isExecutableFile(atPath: Python.executable)

        @Test(
            "centrifuge-python: cut off by kill -9 of its node, it resumes and misses nothing",
            .enabled(if: hasPython, "needs Python with centrifuge-python; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(5)),
            arguments: RunMode.forProtocols
        )
        func centrifuge(_ mode: RunMode) async throws {
            try await ProcessCluster.run(mode.options) { cluster in
                try await cluster.startAndAwaitReady()
                let room = "python:room"
                let lines = Lines()
                let python = try ChildProcess.start(
                    Python.executable,
                    [Python.script("centrifuge_recover.py"), cluster.nodes[0].url, room],
                    environment: Executable.environment()
                ) { lines.append($0) }
                defer { python.signal(SIGKILL) }
                #expect(try await eventually(within: 30) { lines.events("subscribed").count == 1 }, "\(lines.all)")

                let publisher = try await cluster.client(2, alone: true)
                for number in 1...20 { _ = try await publisher.publish(room, Array("{\"n\":\(number)}".utf8)) }
                let isHeard = try await eventually(within: 20) { lines.events("publication").count == 20 }
                #expect(isHeard, "\(lines.all.suffix(5))")
                await cluster.kill(0)
                for number in 21...60 {
                    let data = Array("{\"n\":\(number)}".utf8)
                    let isPublished = try await eventually(within: 30) {
                        (try? await publisher.publish(room, data, idempotencyKey: "\(number)")) != nil
                    }
                    #expect(isPublished)
                }
                try cluster.start(0)
                try await cluster.awaitReady()
                let isResumed = try await eventually(within: 30) { lines.events("publication").count >= 60 }
                #expect(isResumed, "\(lines.all.suffix(9))")
                for number in 61...70 { _ = try await publisher.publish(room, Array("{\"n\":\(number)}".utf8)) }
                _ = try await eventually(within: 20) { lines.events("publication").count >= 70 }

                let others = lines.all.filter { !$0.contains("pub") }
                #expect(lines.publishedNumbers == Array(1...70), "in order, each once: \(others)")
                let offsets = lines.events("publication").compactMap { $0["offset"] as? Int }
                #expect(offsets == Array(1...70))
                let subscribed = try #require(lines.events("subscribed").last)
                #expect(subscribed["recovering"] as? Bool == true && subscribed["recovered"] as? Bool == true)
                #expect(lines.events("error").count < 50 && python.exit == nil)
                await publisher.close()
            }
        }

        @Test(
            "centrifuge-python with Protobuf gets 3001 when its node is drained, and misses nothing",
            .thorough,
            .enabled(if: hasPython, "needs Python with centrifuge-python; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(5)),
            arguments: RunMode.forProtocols
        )
        func centrifugeDrained(_ mode: RunMode) async throws {
            try await ProcessCluster.run(mode.options) { cluster in
                try await cluster.startAndAwaitReady()
                let room = "python:drain"
                try await Python.with("centrifuge_recover.py", [cluster.nodes[0].url, room, "protobuf"]) { _, lines in
                    #expect(try await eventually(within: 30) { lines.events("subscribed").count == 1 }, "\(lines.all)")
                    let publisher = try await cluster.client(2, alone: true)
                    for number in 1...20 { _ = try await publisher.publish(room, Array("{\"n\":\(number)}".utf8)) }
                    let config = ["--config", cluster.configurationPath]
                    let drained = try await Executable.run(["drain", "n1"] + config)
                    #expect(drained.exit == .code(0), "\(drained.lines)")
                    let isReported = try await eventually(within: 10) {
                        lines.events("connecting").contains { $0["code"] as? Int == 3001 }
                    }
                    #expect(isReported, "\(lines.all.filter { !$0.contains("pub") })")
                    for number in 21...60 { _ = try await publisher.publish(room, Array("{\"n\":\(number)}".utf8)) }
                    #expect(try await Executable.run(["undrain", "n1"] + config).exit == .code(0))
                    let isResumed = try await eventually(within: 30) { lines.events("publication").count >= 60 }
                    #expect(isResumed, "\(lines.all.suffix(9))")
                    #expect(lines.publishedNumbers == Array(1...60), "in order, each once")
                    let subscribed = try #require(lines.events("subscribed").last)
                    #expect(subscribed["recovering"] as? Bool == true && subscribed["recovered"] as? Bool == true)
                    await publisher.close()
                }
            }
        }

        @Test(
            "centrifuge-python refreshes two-second tokens, even after a key rotation, and stays connected",
            .thorough,
            .enabled(if: Python.has("centrifuge, jwt"), "needs Python with centrifuge-python and PyJWT"),
            .timeLimit(.minutes(3))
        )
        func tokens() async throws {
            let path = FileManager.default.temporaryDirectory.path + "/vencejo-keys-\(UUID()).json"
            defer { try? FileManager.default.removeItem(atPath: path) }
            func writeKeys(_ names: [String]) throws {
                let rows = names.map { name in
                    let secret = Data("\(name), a secret of the tests only".utf8).base64EncodedString()
                    return #"{"kty":"oct","kid":"\#(name)","k":"\#(secret.replacing("=", with: ""))"}"#
                }
                try Data(#"{"keys":[\#(rows.joined(separator: ","))]}"#.utf8)
                    .write(to: URL(fileURLWithPath: path), options: .atomic)
            }
            try writeKeys(["old"])
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.environment = ["VENCEJO_AUTH_TOKEN_KEYS": path, "VENCEJO_AUTH_API_KEY": "backend"]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let address = "127.0.0.1:\(cluster.nodes[0].gateway)"
                try await Python.with("centrifuge_tokens.py", [address, "backend", path]) { _, lines in
                    func count(_ key: String) -> Int { lines.events("token").count { $0["key"] as? String == key } }
                    #expect(try await eventually(within: 30) { count("old") >= 6 }, "\(lines.all.suffix(9))")
                    // The node knows the new key before anybody signs with it.
                    try writeKeys(["new", "old"])
                    try await Task.sleep(for: .seconds(7))
                    try writeKeys(["old", "new"])
                    #expect(try await eventually(within: 30) { count("new") >= 6 }, "\(lines.all.suffix(9))")

                    #expect(lines.events("connecting").count == 1 && lines.events("subscribing").count == 1)
                    #expect(lines.events("error").isEmpty && lines.events("disconnected").isEmpty, "\(lines.all)")
                    for room in ["$board", "#ann"] {
                        let heard = lines.events("publication").filter { $0["channel"] as? String == room }
                        let numbers = heard.compactMap { ($0["data"] as? [String: Any])?["n"] as? Int }
                        let first = numbers.first ?? 0
                        #expect(numbers.count > 20 && numbers == Array(first..<(first + numbers.count)), "\(room)")
                    }
                    let metrics = try await cluster.admin(0).get("/metrics").text
                    #expect(metrics.contains(#"tokens_total{node="n1",result="signature"} 0"#))
                }
            }
        }

        @Test(
            "an aiohttp backend for Centrifugo's connect proxy admits centrifuge-python",
            .enabled(if: Python.has("centrifuge, aiohttp"), "needs Python with centrifuge-python and aiohttp"),
            .timeLimit(.minutes(3))
        )
        func connectHook() async throws {
            let port = freePort()
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.environment = [
                "VENCEJO_AUTH_CONNECT_URL": "http://127.0.0.1:\(port)/connect",
                "VENCEJO_AUTH_ORIGINS": "https://chat.example.org",
            ]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let address = "127.0.0.1:\(cluster.nodes[0].gateway)"
                try await Python.with("centrifuge_hook.py", [address, String(port)]) { _, lines in
                    #expect(try await eventually(within: 30) { !lines.events("connected").isEmpty }, "\(lines.all)")
                    let connected = try #require(lines.events("connected").first)
                    #expect(connected["data"] as? [String: Int] == ["tenant": 7])
                    let asked = try #require(lines.events("asked").last)
                    #expect(asked["client"] as? String == connected["client"] as? String)
                    #expect((asked["agents"] as? [String])?.count == 1 && asked["session"] as? String == "1")
                    #expect(lines.events("error").count == 1 && lines.events("disconnected").isEmpty, "busy once")
                    let reason = "error 1000, busy"
                    #expect(cluster.log(0).contains { $0.contains("turned away") && $0.contains(reason) })
                }
            }
        }

        @Test(
            "the websockets library speaks /ws across nodes",
            .enabled(if: hasPython, "needs Python with websockets; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(3)),
            arguments: RunMode.forProtocols
        )
        func websockets(_ mode: RunMode) async throws {
            try await ProcessCluster.run(mode.options) { cluster in
                try await cluster.startAndAwaitReady()
                let urls = [0, 1].map { "ws://127.0.0.1:\(cluster.nodes[$0].gateway)/ws" }
                let result = try await Executable.run(Python.executable, [Python.script("plain_chat.py")] + urls)
                #expect(result.exit == .code(0), "\(result.lines)")
                #expect(result.lines.last == "good")
            }
        }
    }
}
