import ClientProtocol
import ClusterConfiguration
import EventLoops
import Locks
import Primitives
import RESP
import RedisAdapter
import RedisBackplane

/// Asks the other nodes of Redis mode through Redis, which is all that they share.
///
/// Every node listens to a channel of its own, so the channels say which nodes there are. A call goes to those of this
/// deployment (`CallAudience`). The answers come back in a stream, because Redis closes a subscriber's connection if
/// megabytes arrive at once, and rooms would then stall.
final class RedisSessionPeers: SessionPeers {
    /// The TTL of a reply stream, in milliseconds, in case the caller has stopped waiting.
    private static let answerLife: UInt64 = 5000
    private static let answersAtOnce = 1024
    /// Asks a node to read the revocations now.
    private static let revocationsMethod = "revocations"

    private let bridge: RedisBridge
    private let names: RedisNames
    private let node: String
    private let deployment: String
    /// Distinguishes this process from others. Nodes that are configured by environment variables may all have the same
    /// name.
    private let identity: UInt64
    private let answering = RankedLock(.registry, 0)

    init(bridge: RedisBridge, names: RedisNames, node: String, deployment: String, identity: UInt64) {
        self.deployment = deployment
        self.bridge = bridge
        self.names = names
        self.node = node
        self.identity = identity
    }

    var count: Int { 0 }

    func ask(_ call: SessionCall, within timeout: Interval) async -> [SessionReport] {
        guard bridge.configuration.redisPubSubEnabled else { return [] }
        guard let outcome = await ask(call.method.rawValue, Array(call.body), within: timeout) else {
            return [SessionReport(unreached: "Redis")]
        }
        return outcome.reports + (outcome.silent + outcome.absent).map(SessionReport.init(unreached:))
    }

    /// Makes the connected nodes read the revocations. Returns those that have not confirmed it, or nil if Redis fails.
    func announceRevocation() async -> (silent: [String], absent: [String])? {
        await ask(RedisSessionPeers.revocationsMethod, [], within: .seconds(3)).map { ($0.silent, $0.absent) }
    }

    private func ask(
        _ method: String,
        _ body: [UInt8],
        within timeout: Interval
    ) async -> (reports: [SessionReport], silent: [String], absent: [String])? {
        let end = MonotonicClock.now() + timeout
        let number = UInt64.random(in: 0..<UInt64.max)
        guard var open = try? await send(method, body, number) else { return nil }
        // A node that is reconnecting to Redis has clients, but no channel.
        let absent = bridge.configuration.nodes.map(\.id).filter { $0 != node && !open.contains($0) }
        var reports: [UInt64: SessionReport] = [:]
        var (last, pause) = (Array("0".utf8), 1)
        while !open.isEmpty, MonotonicClock.now() < end {
            try? await Task.sleep(for: .milliseconds(pause))
            pause = min(2 * pause, 50)
            let read = RESPCommand("XREAD", "STREAMS", RESPArgument(names.answers(to: number)), RESPArgument(last))
            let stream = try? await bridge.ask([read]).first?.elements
            // RESP2 nests the stream's name and its entries one level deeper than the map of RESP3 does.
            for entry in (stream?.count == 1 ? stream?.first?.elements : stream)?.last?.elements ?? [] {
                last = entry.elements?.first?.bytes ?? last
                guard let answer = entry.elements?.last?.elements?.last?.bytes.flatMap(Answer.init),
                    reports.updateValue(answer.report, forKey: answer.identity) == nil,
                    let row = open.firstIndex(of: answer.node)
                else { continue }
                open.remove(at: row)
            }
        }
        return (Array(reports.values), open, absent)
    }

    /// Returns the name of each process that has to answer.
    private func send(_ method: String, _ body: [UInt8], _ number: UInt64) async throws -> [String]? {
        let listing = try await bridge.ask([CallAudience.listing(names)]).first
        guard let audience = CallAudience(names, listing: listing) else { return nil }
        let targets = audience.targets(in: deployment, replies: try await bridge.ask(audience.queries))
        var question = ByteWriter([RedisNames.callMark])
        question.write(identity)
        question.write(number)
        question.writeString(method)
        question.writeRaw(body)
        // The reply to PUBLISH would also count an operator who listens to all channels.
        _ = try await bridge.ask(
            targets.map { RESPCommand("PUBLISH", RESPArgument($0.channel), RESPArgument(question.bytes)) }
        )
        var listeners = targets.flatMap { repeatElement($0.node, count: $0.processes) }
        if let own = listeners.firstIndex(of: node) { listeners.remove(at: own) }
        return listeners
    }

    /// Answers a call that has arrived on this node's channel. If too many are open, it gets no answer, and its sender
    /// names this node as unreached.
    func receive(_ question: [UInt8], _ sessions: ClusterSessions, _ revocations: RedisRevocations) {
        let isTaken = answering.withLock { count in
            guard count < RedisSessionPeers.answersAtOnce else { return false }
            count += 1
            return true
        }
        guard isTaken else { return }
        Task {
            await answer(question, sessions, revocations)
            answering.withLock { $0 -= 1 }
        }
    }

    private func answer(_ question: [UInt8], _ sessions: ClusterSessions, _ revocations: RedisRevocations) async {
        let call = try? question.decoded { (reader) throws(DecodeError) in
            _ = try reader.readByte()
            return (
                asker: try reader.read(UInt64.self), number: try reader.read(UInt64.self),
                method: try reader.readBytes(limit: 64, "method"),
                body: [UInt8](try reader.readRaw(count: reader.remaining))
            )
        }
        guard let call, call.asker != identity else { return }
        let method = String(decoding: call.method, as: UTF8.self)
        let report: [UInt8]?
        if method == RedisSessionPeers.revocationsMethod {
            report = (try? await revocations.refresh()).map { SessionReport().encoded() }
        } else {
            report = await sessions.answerPeer(method, call.body, withRoundTrips: true)
        }
        guard let report else { return }
        var answer = ByteWriter()
        answer.write(identity)
        answer.writeString(node)
        answer.writeRaw(report)
        let key = RESPArgument(names.answers(to: call.number))
        // If this fails, the caller reports this node as unreached.
        _ = try? await bridge.ask([
            RESPCommand("XADD", key, "*", "answer", RESPArgument(answer.bytes)),
            RESPCommand("PEXPIRE", key, RESPArgument(RedisSessionPeers.answerLife)),
        ])
    }

    fileprivate struct Answer {
        var identity: UInt64
        var node: String
        var report: SessionReport
    }
}

extension RedisSessionPeers.Answer {
    fileprivate init?(_ bytes: [UInt8]) {
        let answer = try? bytes.decoded { (reader) throws(DecodeError) in
            Self(
                identity: try reader.read(UInt64.self),
                node: String(decoding: try reader.readBytes(limit: 1024, "node"), as: UTF8.self),
                report: try SessionReport(from: &reader)
            )
        }
        guard let answer else { return nil }
        self = answer
    }
}
