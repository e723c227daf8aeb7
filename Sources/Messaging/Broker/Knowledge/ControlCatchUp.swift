import PeerProtocol
import Primitives
import Raft

/// Finds out when this node has caught up with the control group, after a start or an absence, and then tells all
/// shards that they may serve clients. It runs on shard 0. Above all, the node needs the cluster's *records*: its Redis
/// users and token revocations (`ClusterRecords`).
///
/// A shard must learn of a revocation before it serves its clients again. The shards are therefore told only at a tick.
/// By then, the records that were applied in earlier turns have been sent to the client edges.
final class ControlCatchUp {
    /// One round of asking all nodes which revision of the records they have. The newest revision among a majority's
    /// answers includes every change that a majority has applied, because any two majorities share a node.
    private struct Survey {
        /// A random number that replies repeat, so that replies to other queries do not count.
        let token: UInt64
        let begunAt: Instant
        var answered: Set<NodeID> = []
        var newest: UInt64 = 0
    }

    private static let askInterval = Interval.milliseconds(20)

    let confirmations: RecordConfirmations
    private let context: ShardContext
    /// True once the shards were told that they may admit clients.
    private var knowsCluster: Bool
    /// The commit index in the control leader's last append.
    private var leaderCommit: LogIndex = 0
    private var survey: Survey?
    private var nextAsk = Instant.zero

    init(_ context: ShardContext) {
        self.context = context
        confirmations = RecordConfirmations(context)
        knowsCluster = context.settings.knowsCluster
    }

    func tick() {
        confirmations.tick()
        guard let replica = context.replicas.control else { return }
        if !knowsCluster, !context.hasOldLevel, hasLearnedCluster(replica) {
            knowsCluster = true
            context.postToAllShards(.clusterIsKnown)
        }
        guard let survey else { return }
        if isAnswered(survey) {
            self.survey = nil
            context.postToAllShards(.recordsAreCurrent(asOf: survey.begunAt))
        } else if context.now - survey.begunAt > context.settings.catchUpTimeout {
            self.survey = nil
        } else {
            ask(context.peers.map(\.id).filter { !survey.answered.contains($0) }, in: survey)
        }
    }

    // MARK: The first state

    /// Sees each Raft message that arrives for the control group, to learn how far its leader has committed.
    func noteLeaderCommit(in message: RaftMessage) {
        if case .append(let request) = message.body { leaderCommit = request.commit }
    }

    /// Whether a node that has just started knows enough to admit clients:
    ///
    /// - A node that has the cluster's state on disk must have applied the committed entries of its own control log.
    /// - If that node's replica is *faulty*, the node admits clients with the state that it has. A faulty replica has
    ///   lost entries or state, and only a leader can repair it.
    /// - A node without the cluster's state on disk must have caught up with the control leader. If the cluster is
    ///   new, it must also have formed (`LevelRise`).
    /// - In all three cases, a new standby must also have received its primary's records.
    private func hasLearnedCluster(_ replica: Replica) -> Bool {
        guard context.control.isFounded, context.control.region?.awaitsFirstRecords != true else { return false }
        if context.settings.isEstablished {
            return replica.isFaulty || replica.raft.appliedIndex == replica.raft.commitIndex
        }
        return !context.isForming && hasLeadersLog(replica)
    }

    /// Whether this replica has applied everything that the control leader is known to have committed.
    private func hasLeadersLog(_ replica: Replica) -> Bool {
        replica.withRaft { raft in
            !raft.isFaulty && raft.leader != nil && raft.appliedIndex >= max(raft.commitIndex, leaderCommit)
                && (raft.role != .leader || raft.hasCommittedInTerm)
        }
    }

    // MARK: After an absence

    /// Starts a survey, replacing any that is under way. Called when a shard finds that the node was paused, cut off or
    /// down, and may have missed a revocation. The shard's `AbsenceHold` holds back its clients' messages until the
    /// records are current, or `catchUpTimeout` has passed.
    func beginSurvey() {
        let survey = Survey(token: context.random.next(), begunAt: context.now)
        self.survey = survey
        nextAsk = context.now
        ask(context.peers.map(\.id), in: survey)
    }

    /// Whether a majority, counting this node, has answered, and this node has the newest revision among the answers.
    private func isAnswered(_ survey: Survey) -> Bool {
        let members = context.control.members
        let answers = members.count { $0.id == context.settings.node || survey.answered.contains($0.id) }
        return answers > members.count / 2 && context.control.records.revision >= survey.newest
    }

    private func ask(_ nodes: [NodeID], in survey: Survey) {
        guard context.now >= nextAsk else { return }
        nextAsk = context.now + ControlCatchUp.askInterval
        for node in nodes where context.isReachable(node) {
            context.send(.recordsQuery(token: survey.token), to: node)
        }
    }

    func answerQuery(_ token: UInt64, from node: NodeID) {
        context.send(.recordsReply(token: token, revision: context.control.records.revision), to: node)
    }

    /// Takes a node's reply to a query, which either a survey or `confirmations` has sent. Any reply shows what the
    /// node has applied, so `confirmations` gets all of them. A survey counts only the replies to its own query.
    func receive(revision: UInt64, token: UInt64, from node: NodeID) {
        confirmations.receive(revision: revision, from: node)
        guard var survey, survey.token == token else { return }
        survey.answered.insert(node)
        survey.newest = max(survey.newest, revision)
        self.survey = survey
    }
}
