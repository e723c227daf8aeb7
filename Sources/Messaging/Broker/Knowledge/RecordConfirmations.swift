import PeerProtocol
import Primitives

/// How far a change of the `ClusterRecords`, the replicated Redis users and revocations, is known to have spread.
package struct RecordSpread: Equatable, Sendable {
    /// The names of the members that may not have applied the change.
    package var unreached: [String]
}

/// Polls the other members until they have applied a change of the `ClusterRecords`, such as a revocation. It runs on
/// shard 0.
final class RecordConfirmations {
    private struct Wait {
        let revision: UInt64
        let deadline: Instant
        var confirmed: Set<NodeID>
        let done: (RecordSpread) -> Void
    }

    /// How long to wait for the members' answers. Waiting longer is needless: a node that has been out of touch for
    /// this long holds back its clients while it fetches the newest records (`AbsenceHold`).
    private static let timeout = Interval.seconds(2)
    private static let askInterval = Interval.milliseconds(20)

    private let context: ShardContext
    private var waits: [Wait] = []
    private var nextAsk = Instant.zero

    init(_ context: ShardContext) { self.context = context }

    /// Calls `done` once every reachable member has applied `revision` of the records, or after `timeout`.
    func begin(revision: UInt64, _ done: @escaping (RecordSpread) -> Void) {
        let own = context.settings.node
        let deadline = context.now + RecordConfirmations.timeout
        waits.append(Wait(revision: revision, deadline: deadline, confirmed: [own], done: done))
        nextAsk = context.now
        tick()
    }

    /// Takes a member's answer, the newest revision that it has applied.
    func receive(revision: UInt64, from node: NodeID) {
        for row in waits.indices where waits[row].revision <= revision { waits[row].confirmed.insert(node) }
        finishWaits()
    }

    func tick() {
        finishWaits()
        guard !waits.isEmpty, context.now >= nextAsk else { return }
        nextAsk = context.now + RecordConfirmations.askInterval
        for node in context.control.members.map(\.id)
        where context.isReachable(node) && waits.contains(where: { !$0.confirmed.contains(node) }) {
            // A token matches a reply to its query. None is needed here, because any reply shows what a node has.
            context.send(.recordsQuery(token: 0), to: node)
        }
    }

    private func finishWaits() {
        for wait in exchange(&waits, with: []) {
            let lacking = context.control.members.filter { !wait.confirmed.contains($0.id) }
            // A node without a link may be down for a long time, and must not delay every revocation.
            if context.now < wait.deadline, lacking.contains(where: { context.isReachable($0.id) }) {
                waits.append(wait)
            } else {
                wait.done(RecordSpread(unreached: lacking.map(\.name).sorted()))
            }
        }
    }
}
