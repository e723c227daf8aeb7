import Admin
import EventLoops
import PeerProtocol
import Primitives

/// Finds out whether the node that should read a PostgreSQL outbox has that outbox in its configuration, by looking for
/// the outbox in that node's metrics. A node that has the outbox reports any delays itself, so once it has confirmed,
/// it is not asked again during its term as owner (see `problem`). Confined to a shard's loop.
final class OutboxOwnerCheck: @unchecked Sendable {
    /// The least time between two requests.
    private static let pause = Interval.seconds(5)
    private static let request = AdminRequest(isPost: false, target: "/metrics?prefix=postgres_outbox_reading")

    /// The label `outbox="NAME"`, as it appears in the metrics.
    private let label: [UInt8]
    private let shard: Shard
    private let members: ClusterMembers
    private let relay: AdminRelay?
    /// The term of the last owner whose node has confirmed that this outbox is in its configuration.
    private var confirmed: Term?
    private var nextAsk = Instant.zero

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
        guard owner.term != confirmed else { return nil }
        let name = members.name(of: owner.node)
        if now >= nextAsk, let relay {
            nextAsk = now + OutboxOwnerCheck.pause
            Task { [term = owner.term] in
                let reply = await relay.pass(OutboxOwnerCheck.request, to: name)
                guard reply.status == 200, reply.body.firstRange(of: label) != nil else { return }
                shard.loop.execute { self.confirmed = term }
            }
        }
        return "\(name) should read it, but does not answer, or lacks this [[postgres_outbox]]"
    }
}
