import PeerProtocol
import Primitives
import Raft

/// Judges whether the feature level is about to rise, so that a node's first clients do not get an older behaviour. It
/// runs on shard 0, and tells all shards when a wait is over:
///
/// - A new cluster starts at level 1, with each node following its own file. A write at that time would invalidate no
///   cached key, for example. So a new node admits no client and serves no partition before the cluster has *formed*:
///   its level has stopped rising, and it has agreed on its settings (`ShardContext.isForming`).
/// - A member that restarts with a level still to reach, as after an upgrade, defers its clients' input and is not
///   ready until the level has settled (`ShardContext.awaitsLevel`).
final class LevelRise {
    /// How long the next level may take in a new cluster, or in one without a control leader. It never comes if a
    /// member's level is unknown, or if the leader runs a version that does not announce its pin.
    static let timeout = Interval.seconds(4)
    /// The same in a running cluster, whose other nodes may be serving clients meanwhile.
    private static let runningTimeout = Interval.seconds(1)
    /// How long gossip is waited for, which also brings the members' ports and weights. A founder that is silent for so
    /// long counts with the level that it gave when the founders met.
    private static let gossipTimeout = Interval.seconds(1)
    /// How long a new primary stays at the first level with regions, so that a running standby can pair with it.
    private static let standbyTimeout = Interval.milliseconds(1500)

    private struct Progress: Equatable {
        /// Nil until the cluster is founded.
        var level: UInt16?
        var hasHadLeader = false
    }

    private let context: ShardContext
    private let seen: NodesSeen
    private let regionPeer: RegionPeer
    private var progress = Progress()
    /// The timeouts count from the last progress, and only while the node hears a majority.
    private var waitingSince: Instant

    init(_ context: ShardContext, seen: NodesSeen, regionPeer: RegionPeer) {
        self.context = context
        self.seen = seen
        self.regionPeer = regionPeer
        waitingSince = context.now
    }

    /// True while the first agreement on settings has to wait for a higher level. Lower levels leave out some settings
    /// (`SharedSettings.limited`), so agreeing at one of them would turn those off.
    var delaysAgreement: Bool { progress.level == nil || context.control.agreed == nil && canRise && !hasTimedOut }

    /// True while a new primary must not rise further, because its standby may not support the higher levels.
    var awaitsStandby: Bool {
        context.isForming && context.settings.region.isConfigured && context.control.region == nil
            && progress.level == FeatureLevel.standby && waited < LevelRise.standbyTimeout
    }

    func tick() {
        guard context.settings.shard == 0 else { return }
        let current = Progress(
            level: context.control.isFounded ? context.control.featureLevel : nil,
            hasHadLeader: progress.hasHadLeader || context.replicas.control?.raft.leader != nil
        )
        if current != progress || !context.hearsMajority { (progress, waitingSince) = (current, context.now) }
        if progress.level != nil, context.control.agreed == nil, context.settings.gossips,
            waited >= LevelRise.gossipTimeout
        {
            seen.assume(context.settings.founderLevels)
        }
        if context.isForming, hasFormed {
            context.postToAllShards(.clusterHasFormed)
            if !context.settings.founderLevels.isEmpty { context.output.decisions.append(.formed) }
        }
        if context.awaitsLevel, hasSettled { context.postToAllShards(.levelHasSettled) }
    }

    private var waited: Interval { context.now - waitingSince }

    private var hasTimedOut: Bool {
        waited
            >= (context.control.agreed != nil && progress.hasHadLeader ? LevelRise.runningTimeout : LevelRise.timeout)
    }

    /// False once a member, the other region or this node's file is known to hold the level back.
    private var canRise: Bool {
        let level = context.featureLevel
        return level < seen.expectedLevel(in: context) && level < regionPeer.supportedLevel ?? .max
    }

    /// A standby need not wait, because it only copies its primary's logs.
    private var hasFormed: Bool {
        guard let level = progress.level else { return false }
        return context.control.agreed != nil || !context.acceptsWrites
            || level < FeatureLevel.sharedSettings && !delaysAgreement
    }

    /// After a rise, the cluster still has to agree on the settings that the lower levels left out.
    private var hasSettled: Bool {
        let hasRisen = context.featureLevel > context.settings.agreedFeatureLevel
        return hasTimedOut || !canRise && (!hasRisen || context.shared == context.own)
    }
}
