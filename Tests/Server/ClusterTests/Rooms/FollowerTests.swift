import AdminClient
import Foundation
import Glibc
import TestKit
import Testing

@testable import vencejo

/// An SDK's process, which follows a room with one of its subscription options.
private struct Follower {
    static let options = ["filter", "delta"]

    let option: String
    let process: ChildProcess
    let lines: Lines

    init(_ option: String, _ executable: String, _ arguments: [String]) throws {
        let output = Lines()
        self.option = option
        lines = output
        process = try ChildProcess.start(executable, arguments, environment: Executable.environment()) {
            output.append($0)
        }
    }

    /// Python with both formats, and JavaScript if it is installed.
    static func startAll(url: String, room: String) throws -> [Follower] {
        var followers: [Follower] = []
        for option in options {
            for format in ["json", "protobuf"] {
                let arguments = [Python.runner, "Followers/follow.py", url, room, option, format]
                followers.append(try Follower(option, Python.executable, arguments))
            }
            guard let node = installed("node"), let sdk = ProcessInfo.processInfo.environment["VENCEJO_CENTRIFUGE_JS"]
            else { continue }
            let arguments = ["--experimental-websocket", Python.script("Followers/follow.mjs"), url, room, option, sdk]
            followers.append(try Follower(option, node, arguments))
        }
        return followers
    }

    /// Consecutive texts differ in the last byte of a character, and in the first byte of another.
    static func text(_ number: Int) -> String {
        let same = String(repeating: "the same again, ", count: 8)
        return "\(same)\(number % 2 == 0 ? "é" : "è")\(same)\(number % 2 == 0 ? "é" : "©")\(same)\(number)"
    }

    func hasExactly(through last: Int) -> Bool {
        let numbers = (1...last).filter { option != "filter" || $0 % 10 == 0 }
        return lines.all.filter { $0.hasPrefix("got ") } == numbers.map { "got " + Follower.text($0) }
    }
}

extension RealProcesses {
    @Suite struct FollowerTests {
        private static let room = "followed:a"

        /// Publishes through a node, and retries during a failover.
        private func publish(_ numbers: ClosedRange<Int>, at node: Int, _ cluster: ProcessCluster) async throws {
            for number in numbers {
                let body = """
                    {"channel":"\(FollowerTests.room)","data":{"text":"\(Follower.text(number))"},\
                    "tags":{"rest":"\(number % 10)"},"idempotency_key":"\(number)"}
                    """
                let isPublished = try await eventually(within: 30) {
                    guard let answer = try? await cluster.post(node, "/api/publish", body) else { return false }
                    return answer.text.contains("\"result\"")
                }
                try #require(isPublished)
            }
        }

        private func expect(_ followers: [Follower], through last: Int) async throws {
            for follower in followers {
                let isExact = try await eventually(within: 60) { follower.hasExactly(through: last) }
                try #require(isExact, "\(follower.option), through \(last): \(follower.lines.all.suffix(5))")
            }
        }

        @Test(
            "SDKs with filters or deltas get exactly their messages through kill -9 of the owner and of their node",
            .enabled(if: Python.has("centrifuge"), "needs Python with centrifuge-python; see VENCEJO_PYTHON"),
            .timeLimit(.minutes(5))
        )
        func failovers() async throws {
            var options = ProcessCluster.Options()
            options.sections = """
                [[namespace]]
                prefix = "followed:"
                class = "guaranteed"
                delta = true
                publish_rate = 0
                anonymous_subscribe = true
                anonymous_publish = true

                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                let owner = try #require(await cluster.owner(of: FollowerTests.room))
                let (own, third) = ((owner + 1) % 3, (owner + 2) % 3)
                let followers = try Follower.startAll(url: cluster.nodes[own].url, room: FollowerTests.room)
                defer { for follower in followers { follower.process.signal(SIGKILL) } }
                for follower in followers {
                    let isSubscribed = try await eventually(within: 60) { follower.lines.all.contains("subscribed") }
                    try #require(isSubscribed, "\(follower.lines.all)")
                }
                try await publish(1...25, at: third, cluster)
                await cluster.kill(owner)
                try await publish(26...55, at: third, cluster)
                try await expect(followers, through: 55)
                try cluster.start(owner)
                try await cluster.awaitReady()
                await cluster.kill(own)
                try await publish(56...85, at: third, cluster)
                try cluster.start(own)
                try await expect(followers, through: 85)
                try await publish(86...100, at: third, cluster)
                try await expect(followers, through: 100)
                for follower in followers where follower.option == "delta" {
                    #expect(follower.lines.all.contains("delta"), "some messages have arrived as deltas")
                }
            }
        }
    }
}
