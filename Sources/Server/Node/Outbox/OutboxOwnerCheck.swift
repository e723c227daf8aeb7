import Admin
import EventLoops
import PeerProtocol
import Primitives

/// Finds out whether the node that should read a PostgreSQL outbox has that outbox in its configuration, by looking for
/// the outbox in that node's metrics. A node that has the outbox reports any delays itself, so once it has confirmed,
/// it is asked only rarely, in case a reload has removed the outbox. Confined to a shard's loop.
final class OutboxOwnerCheck: @unchecked Sendable {
    /// The least time between two requests, until the owner has confirmed and afterwards.
    private static let pause = Interval.seconds(5)
    private static let confirmedPause = Interval.seconds(20)
    private static let request = AdminRequest(isPost: false, target: "/metrics?prefix=postgres_outbox_reading")

    /// The label `outbox="NAME"`, as it appears in the metrics.
    private let label: [UInt8]
    private let shard: Shard
    private let members: ClusterMembers
    private let relay: AdminRelay?
    /// The term of the last owner whose node has confirmed that this outbox is in its configuration.
    private var confirmed: Term?
    private var lastAsk: Instant?

    init(name: String, on shard: Shard, _ members: ClusterMembers, _ relay: AdminRelay?) {
        label = Array("outbox=\"\(name.replacing("\\", with: "\\\\").replacing("\"", with: "\\\""))\"".utf8)
        self.shard = shard
        self.members = members
        self.relay = relay
    }

    /// Returns why the outbox may have no reader, or nil if the node that should read it has confirmed that it knows
    /// the outbox. That node is `owner`, the owner of the room to which the outbox reports failed rows (`failed_room`).
    /// The request to that node runs in the background, so its answer affects only later calls.
    func problem(with owner: (node: NodeID, term: Term)?, at now: Instant) -> String? {
        guard let owner else { return "its failed_room has no owner, so no node reads it" }
        let isConfirmed = owner.term == confirmed
        let pause = isConfirmed ? OutboxOwnerCheck.confirmedPause : OutboxOwnerCheck.pause
        if lastAsk.map({ now - $0 >= pause }) ?? true, let relay {
            lastAsk = now
            Task { [term = owner.term, name = members.name(of: owner.node)] in
                let reply = await relay.pass(OutboxOwnerCheck.request, to: name)
                guard reply.status == 200 else { return }
                let hasOutbox = reply.body.firstRange(of: label) != nil
                shard.loop.execute { self.confirmed = hasOutbox ? term : nil }
            }
        }
        guard !isConfirmed else { return nil }
        return "\(members.name(of: owner.node)) should read it, but does not answer, or lacks this [[postgres_outbox]]"
    }
}
