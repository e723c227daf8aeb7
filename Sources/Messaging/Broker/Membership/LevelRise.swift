import PeerProtocol
import Primitives
import Raft

/// Keeps a node's first clients from getting a behaviour that is about to change. It runs on shard 0, and tells all
/// shards when a wait is over:
///
/// - Until a new cluster has agreed on its settings, each node follows its own file. So a new node admits no client and
///   serves no partition before the cluster has *formed* (`ShardContext.isForming`).
/// - A member that restarts with a level still to reach, as after an upgrade, defers its clients' input and is not
///   ready until the level has settled (`ShardContext.awaitsLevel`).
final class LevelRise {
    /// How long the next level may take. It never comes if a member's level is unknown.
    private static let timeout = Interval.seconds(3)

    private struct Progress: Equatable {
        var level: UInt16 = 0
        var hasHadLeader = false
    }

    private let context: ShardContext
    private let seen: NodesSeen
    private let regionPeer: RegionPeer
    private var progress = Progress()
    /// The timeout counts from the last progress, and only while the node hears a majority.
    private var waitingSince: Instant

    init(_ context: ShardContext, seen: NodesSeen, regionPeer: RegionPeer) {
        self.context = context
        self.seen = seen
        self.regionPeer = regionPeer
        waitingSince = context.now
    }

    func tick() {
        guard context.settings.shard == 0 else { return }
        let current = Progress(
            level: context.control.featureLevel,
            hasHadLeader: progress.hasHadLeader || context.replicas.control?.raft.leader != nil
        )
        if current != progress || !context.hearsMajority { (progress, waitingSince) = (current, context.now) }
        if context.isForming, hasFormed { context.postToAllShards(.clusterHasFormed) }
        if context.awaitsLevel, hasSettled { context.postToAllShards(.levelHasSettled) }
    }

    /// False once a member, the other region or this node's file is known to hold the level back.
    private var canRise: Bool {
        let level = context.featureLevel
        return level < seen.expectedLevel(in: context) && level < regionPeer.supportedLevel ?? .max
    }

    /// A standby need not wait, because it only copies its primary's logs.
    private var hasFormed: Bool {
        context.control.isFounded && (context.control.agreed != nil || !context.acceptsWrites)
    }

    /// After a rise, the cluster still has to agree on the settings that the lower level left out.
    private var hasSettled: Bool {
        let hasRisen = context.featureLevel > context.settings.agreedFeatureLevel
        let hasTimedOut = context.now - waitingSince >= LevelRise.timeout
        let hasSettings = [context.own, context.own.limited(to: context.featureLevel)].contains(context.shared)
        return hasTimedOut || !canRise && (!hasRisen || hasSettings)
    }
}
