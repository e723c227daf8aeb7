import Admin
import EventLoops
import PeerProtocol
import Primitives

/// Finds out whether the node that should read an outbox knows of it. One that does reports its own lag, so each owner
/// is asked only until it has said so. Confined to a shard's loop.
final class OutboxOwnerCheck: @unchecked Sendable {
    private static let pause = Interval.seconds(5)
    private static let request = AdminRequest(isPost: false, target: "/metrics?prefix=postgres_outbox_reading")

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
    /// the outbox. That node is `owner`, the owner of the outbox's `failed_room`.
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
