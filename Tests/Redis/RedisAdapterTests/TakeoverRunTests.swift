import Admin
import Broker
import ClusterConfiguration
import Hubs
import Locks
import Primitives
import RESP
import RedisBackplane
import RedisTakeover
import TestKit
import Testing

@testable import Rooms

/// A node, and a Redis Cluster with one room that has the last of three messages and the key of the first.
private final class Deployment: TakeoverHost, TakeoverSource {
    struct State {
        var record: Takeover? = Takeover()
        var (isHealthy, keepsPause, pausedReads) = (true, true, 0)
        var refusal: RequestError?
        var (losesRace, revoked) = (false, 0)
        var (lastOffset, keyOffsets) = (UInt64(0), [UInt64]())
        /// By the start of the command. The last reply is repeated.
        var replies: [String: [RESPValue]] = [
            "PUBSUB": [words("chat_system~probe~n1")], "XRANGE chat_system:rev": [words("")], "INFO": [.null],
            "CLUSTER": [.simple("x a:1 myself,master - 0 0 7 connected 0-16382 16383")], "MGET": [words("50-0")],
            "SCAN 0 MATCH chat_system:s": [.array([.simple("0"), words("chat_system:stream:{room:r}")])],
            "SCAN 0 MATCH chat_system:m": [.array([.simple("0"), words("chat_system:message:8:{room:r}:k")])],
            "XINFO GROUPS": [.array([words("name vencejo last-delivered-id 50-0")])], "PTTL": [.integer(1000)],
            "XINFO STREAM": [
                .array([.simple("last-generated-id"), .simple("50-2"), .simple("first-entry"), words("50-2")])
            ],
            "XRANGE chat_system:s": [.array([.array([.simple("50-2"), words("data 1")])])],
        ]
    }

    let state = Lock(State())
    let configuration = ClusterConfiguration()
    let members = [ClusterNode(id: NodeID(1), name: "n1")]
    let topology = RedisTopology.cluster

    static func words(_ text: String) -> RESPValue { .array(text.split(separator: " ").map { .simple(String($0)) }) }
    func isClusterHealthy() -> Bool { state.withLock { $0.isHealthy } }
    func source() -> (any TakeoverSource)? { self }
    func masters() -> [RedisAddress] { [RedisAddress(host: "a", port: 1)] }
    func adopt(revocations: [RevocationTable.Row]) {
        state.withLock { $0.revoked += revocations.count }
    }
    func logFailure(_ error: any Error) {}

    /// The node takes a moment to leave Redis once the pause has begun.
    func record() -> Takeover? {
        state.withLock { state in
            if state.record?.pause != nil { state.pausedReads += 1 }
            state.record?.users = state.pausedReads < 3 ? [Takeover.User(node: NodeID(1), start: 1)] : []
            if state.pausedReads >= 3, !state.keepsPause { state.record?.pause = nil }
            return state.record
        }
    }

    func replace(_ expected: Takeover, by wanted: Takeover?) -> Bool {
        #expect(wanted != nil || expected.users.isEmpty, "a node is still using Redis")
        if let pause = wanted?.pause { #expect(pause.limit >= Interval.seconds(10)) }
        return state.withLock { state in
            defer { state.losesRace = false }
            if !state.losesRace { state.record = wanted }
            return !state.losesRace
        }
    }

    func store(_ parts: [(room: RoomName, part: [UInt8])]) -> [Result<PublishOutcome, RequestError>] {
        parts.map { _, bytes in
            let part = bytes.withUnsafeBytes { try! RoomPart(decoding: $0, of: bytes[...]) }
            return state.withLock { state in
                state.lastOffset = max(state.lastOffset, part.first + UInt64(part.publications.count) - 1)
                state.keyOffsets += part.keys.map(\.offset)
                if let refusal = state.refusal { return .failure(refusal) }
                return .success(.appended(Position(epoch: part.epoch, offset: state.lastOffset)))
            }
        }
    }

    func ask(_ commands: [RESPCommand], at master: RedisAddress?) -> [RESPValue] {
        commands.map { command in
            let line = command.arguments.map { String(decoding: $0.bytes, as: UTF8.self) }.joined(separator: " ")
            return state.withLock { state in
                guard let (start, replies) = state.replies.first(where: { line.hasPrefix($0.key) }) else {
                    return .null
                }
                if replies.count > 1 { state.replies[start]?.removeFirst() }
                return replies[0]
            }
        }
    }
}

@Suite(.ownThread) struct TakeoverRunTests {
    @Test("a takeover either copies everything, or says why not and leaves the rooms in Redis, unpaused")
    func outcomes() async throws {
        let failover = [RESPValue](repeating: .simple("master_replid:a"), count: 6) + [.simple("master_replid:b")]
        let key = Deployment.words("chat_system:stream:{room:r}")
        let pages: [String: [RESPValue]] = [
            "SCAN 0 MATCH chat_system:s": [.array([.simple("7"), key])], "SCAN 7": [.array([.simple("0"), key])],
        ]
        let revocation = RESPValue.array([.simple("1-0"), Deployment.words("user a since 1 until \(Int64.max)")])
        let joining = ["n1", "n2"].map { Deployment.words("chat_system~probe~" + $0) }
        let resharding = [7, 8].map { RESPValue.simple("x a:1 myself - 0 0 \($0) connected 0-16383") }
        let revocations: [RESPValue] = (1...65).map { (number: Int) -> RESPValue in
            .array([.simple("\(number)-0"), Deployment.words("user u\(number) since 1 until \(Int64.max)")])
        }
        func listing(keyOf count: Int) -> [RESPValue] {
            let name = "chat_system:message:8:{room:r}:" + String(repeating: "k", count: count)
            return [.array([.simple("0"), Deployment.words(name)])]
        }
        let cases: [(String, (inout Deployment.State) -> Void)] = [
            ("1 rooms, 1 messages, keys [1]", { _ in }), ("is not healthy", { $0.isHealthy = false }),
            ("0 rooms", { $0.replies["XINFO STREAM"] = [.error("ERR no such key")] }),
            ("1 rooms", { $0.replies["XRANGE chat_system:rev"] = [.error("NOPERM key")] }),
            ("Redis says: BUSY", { $0.replies["XRANGE chat_system:s"] = [.error("BUSY")] }),
            ("not in the cluster yet: n2.", { $0.replies["PUBSUB"] = [Deployment.words("chat_system~probe~n2")] }),
            ("no master", { $0.replies["CLUSTER"] = [.simple("x a:1 myself - 0 0 7 connected 0-16382")] }),
            ("are moving", { $0.replies["CLUSTER"] = [.simple("x a:1 myself - 0 0 7 connected 0-16383 [5->-y]")] }),
            ("has failed over", { $0.replies["INFO"] = failover }), ("took too long", { $0.keepsPause = false }),
            ("another node is finishing", { $0.record?.pause = Takeover.Pause(number: 1, limit: .zero) }),
            ("are full", { $0.refusal = .diskFull }), ("raise it", { $0.refusal = .refused(.limitReached) }),
            ("too busy", { $0.refusal = .busy }), ("1 messages", { $0.losesRace = true }),
            ("1 rooms, 1 messages", { $0.replies.merge(pages) { _, new in new } }),
            ("1 revoked", { $0.replies["XRANGE chat_system:rev"] = [.array([revocation])] }),
            ("Redis says: BUSY", { $0.replies["XRANGE chat_system:rev"] = [.error("BUSY")] }),
            ("Redis says: BUSY", { $0.replies["XINFO STREAM"] = [.error("BUSY")] }),
            ("0 rooms", { $0.replies["XINFO STREAM"] = [.error("WRONGTYPE")] }),
            ("keys []", { $0.replies["PTTL"] = [.integer(0)] }),
            ("yet: n2.", { $0.replies["PUBSUB"] = joining }), ("moved slots", { $0.replies["CLUSTER"] = resharding }),
            ("65 revoked", { $0.replies["XRANGE chat_system:rev"] = [.array(revocations), .array([])] }),
            ("keys [1]", { $0.replies["SCAN 0 MATCH chat_system:m"] = listing(keyOf: 255) }),
            ("keys []", { $0.replies["SCAN 0 MATCH chat_system:m"] = listing(keyOf: 256) }),
            ("keys [1]", { $0.replies["PTTL"] = [.integer(1)] }),
            ("says: NOPERM", { $0.replies["CLUSTER"] = [.error("NOPERM")] }),
        ]
        for (wanted, change) in cases {
            let deployment = Deployment()
            deployment.state.withLock { change(&$0) }
            let run = TakeoverRun(deployment)
            var report = await run.answer(begins: false)
            #expect(report.state == .redis, "asking starts nothing")
            report = await run.answer(begins: true)
            while report.state == .copying || report.state == .paused {
                try await Task.sleep(for: .milliseconds(10))
                report = await run.answer(begins: false)
            }
            let (record, keys, revoked) = deployment.state.withLock { ($0.record, $0.keyOffsets, $0.revoked) }
            let counts = "\(report.rooms) rooms, \(report.messages) messages, keys \(keys), \(revoked) revoked"
            let outcome = report.failure ?? counts
            #expect(outcome.contains(wanted) && (record == nil) == (report.failure == nil), "\(outcome)")
            #expect(record?.pause?.number == (wanted.hasPrefix("another") ? 1 : nil), "\(outcome)")
        }
    }
}
