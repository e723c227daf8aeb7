import Admin
import Broker
import ClientProtocol
import ClusterConfiguration
import EventLoops
import Gateway
import JSON
import Locks
import NIOCore
import NodeKit
import PeerProtocol
import Primitives
import Rooms
import Sessions

/// Finds the connections of the whole cluster, for backends and operators. It passes each call to all shards and to all
/// other nodes, and merges their answers. There is no registry that could be stale after a crash.
final class ClusterSessions: Sendable {
    /// How long a subscription may wait for the room's owner before the call is answered. It then continues in the
    /// background.
    private static let joinTime = Interval.milliseconds(1500)
    /// How long another node has for its answer.
    private static let timeout = Interval.seconds(3)

    private let setup: NodeSetup
    private let identity: String
    private let shards: [GatewayShard]
    private let peers: any SessionPeers
    private let limiter = CallLimiter()

    init(_ setup: NodeSetup, identity: String, _ shards: [GatewayShard], _ peers: any SessionPeers) {
        self.setup = setup
        self.identity = identity
        self.shards = shards
        self.peers = peers
    }

    /// Runs the admin port's command `revoke` with these parameters.
    typealias Revoke = @Sendable ([String: String]) async -> CommandOutcome

    /// Lets the shards' backends make calls.
    func open(revoke: @escaping Revoke) async throws {
        for shard in shards {
            try await shard.loop.loop.submit {
                shard.edge.finder = Finder(sessions: self, revoke: revoke, loop: shard.loop.loop)
            }.get()
        }
    }

    // MARK: The whole cluster

    private func ask(_ call: SessionCall) async -> Result<SessionReport, ClientError> {
        guard AdminRequest(call).fits else {
            let message = "the call has more than \(AdminRequest.bodyLimit) bytes: shorten data, info or whitelist"
            return .failure(ClientError(code: 107, message: message))
        }
        // Each call uses one relay slot per peer. Leave some slots for operators.
        guard await limiter.begin(limit: max(1, 32 / max(4, peers.count))) else { return .failure(.tooManyRequests) }
        defer { limiter.end() }
        async let own = askHere(call)
        var report = SessionReport()
        for part in await peers.ask(call, within: ClusterSessions.timeout) + [own] { report.add(part, of: call) }
        guard !report.hasTooManyRooms else {
            return .failure(ClientError(code: 107, message: "there are too many rooms for one answer: use a pattern"))
        }
        return .success(report)
    }

    // MARK: This node

    private func askHere(_ call: SessionCall) async -> SessionReport {
        var answers: [(shard: GatewayShard, answer: EdgeAnswer)] = []
        for shard in shards {
            // Only a loop that has been shut down does not answer, and it has no clients.
            if let answer = try? await shard.loop.loop.submit({ shard.edge.execute(call) }).get() {
                answers.append((shard, answer))
            }
        }
        var report = SessionReport()
        for (_, answer) in answers { report.add(answer.report, of: call) }
        switch call.action {
        case .subscribe(let subscription): await awaitJoins(answers, RoomName(subscription.request.channel))
        case .info: report.nodes = [record(answers.map(\.answer))]
        default: break
        }
        return report
    }

    /// A backend that publishes after its call expects the client to get the message.
    private func awaitJoins(_ answers: [(shard: GatewayShard, answer: EdgeAnswer)], _ room: RoomName) async {
        let end = MonotonicClock.now() + ClusterSessions.joinTime
        for (shard, answer) in answers {
            var joining = answer.joining
            while !joining.isEmpty, MonotonicClock.now() < end {
                let asked = shard.loop.loop.scheduleTask(in: .milliseconds(1)) { [joining] in
                    shard.edge.stillJoining(joining, room)
                }
                joining = (try? await asked.futureResult.get()) ?? []
            }
        }
    }

    private func record(_ answers: [EdgeAnswer]) -> NodeRecord {
        var record = NodeRecord()
        record.identity = identity
        record.name = setup.own.id
        record.version = BuildInfo.version
        record.clients = answers.reduce(0) { $0 + $1.report.matched }
        record.users = Set(answers.flatMap(\.users)).count
        record.rooms = Set(answers.flatMap(\.rooms)).count
        record.subscriptions = answers.reduce(0) { $0 + $1.subscriptions }
        record.secondsUp = Int((MonotonicClock.now() - setup.started).seconds)
        return record
    }

    /// Returns the rooms with the most WebSockets at this node.
    func largestRooms(_ limit: Int) async -> [(String, Int)] {
        var counts: [RoomName: Int] = [:]
        for shard in shards {
            let own = try? await shard.loop.loop.submit { shard.edge.connectionsByRoom }.get()
            counts.merge(own ?? [:], uniquingKeysWith: +)
        }
        let largest = counts.sorted { a, b in
            a.value != b.value ? a.value > b.value : a.key.bytes.lexicographicallyPrecedes(b.key.bytes)
        }
        return largest.prefix(limit).map { ($0.key.description, $0.value) }
    }

    // MARK: The admin port

    /// Returns this node's part of a call that another node has forwarded. Nil if it is not such a call.
    func answerPeer(_ method: String, _ body: [UInt8], withRoundTrips: Bool) async -> [UInt8]? {
        guard let method = ServerMethod(rawValue: method),
            let call = try? SessionCall(method, body[...], limits: limits)
        else { return nil }
        return await askHere(call).encoded(withRoundTrips: withRoundTrips)
    }

    /// Answers `GET /clients` or `POST /disconnect` with the result of the server API's call for the same purpose.
    func answerOperator(disconnects: Bool, _ parameters: [String: String]) async -> CommandOutcome {
        let method = disconnects ? ServerMethod.disconnect : .connections
        let call: SessionCall?
        do throws(BodyRefusal) {
            call = try SessionCall(method, ClusterSessions.body(parameters)[...], limits: limits)
        } catch {
            return .invalid(error.message)
        }
        guard let call else { preconditionFailure("both methods are about connections") }
        switch await ask(call) {
        case .success(let report):
            var body: [UInt8] = []
            ServerAPI.append(.sessions(method, report), to: &body)
            return .done(String(decoding: body, as: UTF8.self))
        case .failure(let error): return .unavailable(error.message)
        }
    }

    private var limits: ClientProtocolLimits {
        var limits = ClientProtocolLimits()
        limits.channel = setup.configuration.limits.roomNameBytes
        return limits
    }

    /// Turns the parameters of an operator's request into the body of a call.
    private static func body(_ parameters: [String: String]) -> [UInt8] {
        func members(_ parameters: [String: String]) -> [String] {
            parameters.map { name, value in
                if ["limit", "code"].contains(name), let number = UInt64(value) { return "\(json: name):\(number)" }
                return "\(json: name == "room" ? "channel" : name):\(json: value)"
            }
        }
        let farewell = parameters.filter { ["code", "reason"].contains($0.key) }
        var all = members(parameters.filter { farewell[$0.key] == nil })
        if !farewell.isEmpty { all.append(#""disconnect":{\#(members(farewell).joined(separator: ","))}"#) }
        return Array("{\(all.joined(separator: ","))}".utf8)
    }

    /// Accepts the calls of one shard's backends, and delivers the answers on its loop.
    private final class Finder: SessionFinder {
        private let sessions: ClusterSessions
        private let loop: any EventLoop
        private let revoke: Revoke

        init(sessions: ClusterSessions, revoke: @escaping Revoke, loop: any EventLoop) {
            self.revoke = revoke
            self.sessions = sessions
            self.loop = loop
        }

        func ask(_ call: SessionCall, _ done: @escaping (Result<SessionReport, ClientError>) -> Void) {
            let done = NIOLoopBound(done, eventLoop: loop)
            Task { [sessions, revoke, loop] in
                let answer =
                    if let parameters = RevocationRequest.parameters(of: call) {
                        RevocationRequest.report(of: await revoke(parameters))
                    } else {
                        await sessions.ask(call)
                    }
                loop.execute { done.value(answer) }
            }
        }
    }
}

/// Limits how many calls run concurrently, and queues the rest in order. One batch may contain a thousand.
private final class CallLimiter: Sendable {
    private struct State {
        var running = 0
        var waiting: [CheckedContinuation<Bool, Never>] = []
    }

    private static let waitingMax = 4096
    private let state = Lock(State())

    /// Returns false if too many wait already. Otherwise, `end` must follow.
    func begin(limit: Int) async -> Bool {
        await withCheckedContinuation { continuation in
            let verdict = state.withLock { state -> Bool? in
                guard state.running >= limit else {
                    state.running += 1
                    return true
                }
                guard state.waiting.count < CallLimiter.waitingMax else { return false }
                state.waiting.append(continuation)
                return nil
            }
            if let verdict { continuation.resume(returning: verdict) }
        }
    }

    func end() {
        let next = state.withLock { state -> CheckedContinuation<Bool, Never>? in
            guard state.waiting.isEmpty else { return state.waiting.removeFirst() }
            state.running -= 1
            return nil
        }
        next?.resume(returning: true)
    }
}
