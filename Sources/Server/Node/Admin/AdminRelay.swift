import Admin
import Broker
import Cluster
import EventLoops
import NIOCore
import NodeData
import NodeKit
import PeerProtocol
import Primitives
import SWIM

/// Forwards operators' requests to other nodes, and answers the requests that other nodes forward to this one. An
/// operator on any machine can thus reach every node, although admin ports listen on loopback only.
///
/// Confined to shard 0's loop, where the mesh is, except for `open` and `pass`.
final class AdminRelay: @unchecked Sendable {
    private struct Waiter {
        var peer: NodeID
        var name: String
        var alarm: Scheduled<Void>
        var done: @Sendable (AdminReply) -> Void
    }

    /// The maximum number of requests in progress, per direction. It matches the admin port's connection limit.
    private static let most = 64
    /// How long to wait for the answer. Shorter than the timeout of the client that asks, so that it sees the reason.
    /// Commands that change something may wait for a disk or a majority, and listing rooms measures their rates.
    private static func timeout(_ request: AdminRequest) -> Interval {
        let isSlow = request.target.hasPrefix("/rooms") || request.target.hasPrefix(AdminDispatcher.erasure)
        return request.isPost ? .seconds(10) : isSlow ? .seconds(8) : .milliseconds(2500)
    }

    /// This node's name.
    private let own: String
    private let members: ClusterMembers
    private let mesh: Mesh
    private let loop: any EventLoop
    private var waiting: [UInt64: Waiter] = [:]
    /// Starts at a random number, so that an answer meant for an earlier process of this node matches no request.
    private var nextToken: UInt64
    private var answering = 0
    /// Nil until the node has started.
    private var dispatcher: AdminDispatcher?

    init(own: String, members: ClusterMembers, mesh: Mesh, loop: any EventLoop) {
        self.own = own
        self.members = members
        self.mesh = mesh
        self.loop = loop
        var random = SystemRandomNumberGenerator()
        nextToken = random.next() >> 1
    }

    /// From now on, requests of other nodes are answered. Can be called from any thread.
    func open(_ dispatcher: AdminDispatcher) { loop.execute { self.dispatcher = dispatcher } }

    // MARK: Forwarding

    /// Returns the answer of the node `name`, or this node's reason why there is none. Can be called from any thread.
    func pass(_ request: AdminRequest, to name: String, within timeout: Interval? = nil) async -> AdminReply {
        let timeout = timeout ?? AdminRelay.timeout(request)
        return await withCheckedContinuation { continuation in
            loop.execute { self.begin(request, name, timeout) { continuation.resume(returning: $0) } }
        }
    }

    private func begin(
        _ request: AdminRequest,
        _ name: String,
        _ timeout: Interval,
        _ done: @escaping @Sendable (AdminReply) -> Void
    ) {
        func refuse(_ status: UInt16, _ reason: String) {
            done(AdminReply(refusing: status, reason, by: own))
        }
        let peer: NodeID
        switch AdminRelay.find(name, in: members.list, isLinked: { mesh.isUp($0) }) {
        case .success(let found): peer = found
        case .failure(let obstacle): return refuse(obstacle.status, "\(own) \(obstacle.reason)")
        }
        guard request.fits else { return refuse(413, "the request is too long to forward") }
        guard waiting.count < AdminRelay.most else { return refuse(503, "too many concurrent requests to other nodes") }
        let token = nextToken
        nextToken += 1
        let alarm = loop.scheduleTask(in: .nanoseconds(Int64(timeout.nanoseconds))) { [self] in
            end(token) { "\($0) has not answered \(own) within \(timeout.milliseconds) ms" }
        }
        waiting[token] = Waiter(peer: peer, name: name, alarm: alarm, done: done)
        mesh.send(to: peer, PeerMessage.adminRequest(token: token, request))
    }

    /// Why this node cannot ask another one. `reason` follows this node's name in the message.
    struct Obstacle: Error, Equatable {
        var status: UInt16
        var reason: String
    }

    /// Finds the member `name`, if it has a link.
    static func find(_ name: String, in list: MemberList, isLinked: (NodeID) -> Bool) -> Result<NodeID, Obstacle> {
        guard let peer = list.nodes.first(where: { $0.name == name })?.id else {
            let known = list.nodes.map(\.name).sorted().joined(separator: ", ")
            let reason = known.isEmpty ? "has not joined a cluster yet" : "knows no node \(name), only \(known)"
            return .failure(Obstacle(status: 404, reason: reason))
        }
        guard isLinked(peer) else { return .failure(Obstacle(status: 502, reason: "has no link to \(name)")) }
        return .success(peer)
    }

    private func end(_ token: UInt64, _ reason: (_ name: String) -> String) {
        guard let waiter = waiting.removeValue(forKey: token) else { return }
        waiter.alarm.cancel()
        waiter.done(AdminReply(refusing: 504, reason(waiter.name), by: own))
    }

    /// A link was lost, and with it all requests and answers on it.
    func lost(_ peer: NodeID) {
        for (token, waiter) in waiting where waiter.peer == peer {
            end(token) { "the link from \(own) to \($0) was lost: the request may have been executed" }
        }
    }

    // MARK: Answering

    func receive(_ request: AdminRequest, token: UInt64, from peer: NodeID) {
        answer(request) { [mesh] in mesh.send(to: peer, PeerMessage.adminReply(token: token, $0)) }
    }

    func receive(_ reply: AdminReply, token: UInt64, from peer: NodeID) {
        guard let waiter = waiting[token], waiter.peer == peer else { return }
        waiting[token] = nil
        waiter.alarm.cancel()
        waiter.done(reply)
    }

    private func answer(_ request: AdminRequest, _ done: @escaping @Sendable (AdminReply) -> Void) {
        guard let dispatcher, answering < AdminRelay.most else {
            let reason =
                self.dispatcher == nil ? "the node is starting" : "too many concurrent requests from other nodes"
            return done(AdminReply(refusing: 503, reason, by: own))
        }
        answering += 1
        Task {
            var reply = await dispatcher.answerHere(request)
            if reply.body.count > AdminReply.bodyLimit {
                reply = AdminReply(
                    refusing: 502,
                    "the answer is too long to forward: query that node directly",
                    by: reply.node
                )
            }
            loop.execute { [reply] in
                self.answering -= 1
                done(reply)
            }
        }
    }
}
