import PeerProtocol
import Primitives

/// Finds out when a new cluster has *formed*: its feature level has stopped rising, and it has agreed on its settings.
/// It runs on shard 0, and tells all shards (`ShardContext.isForming`).
///
/// Every cluster starts at level 1, with each node following its own file. A request at that time would be treated as
/// by the oldest release: a write would invalidate no cached key, for example. So a new node admits no client and
/// serves no partition before the cluster has formed.
final class ClusterFormation {
    /// How long the next level may take. It never comes if a member's level is unknown, or if only the leader's file
    /// pins the level.
    static let levelTimeout = Interval.seconds(4)
    /// How long gossip is waited for, which also brings the members' ports and weights. A founder that is silent for so
    /// long counts with the level that it gave when the founders met.
    private static let gossipTimeout = Interval.seconds(1)
    /// How long a new primary stays at the first level with regions, so that a running standby can pair with it.
    private static let standbyTimeout = Interval.milliseconds(1500)

    private let context: ShardContext
    private let seen: NodesSeen
    private let regionPeer: RegionPeer
    /// The feature level, and when this node learned of it. Nil until the cluster is founded.
    private var reached: (level: UInt16, at: Instant)?

    init(_ context: ShardContext, seen: NodesSeen, regionPeer: RegionPeer) {
        self.context = context
        self.seen = seen
        self.regionPeer = regionPeer
    }

    /// True while the first agreement on settings has to wait for a higher level. Lower levels leave out some settings
    /// (`SharedSettings.limited`), so agreeing at one of them would turn those off.
    var awaitsLevel: Bool {
        guard let reached else { return true }
        guard context.control.agreed == nil, context.now - reached.at < ClusterFormation.levelTimeout else {
            return false
        }
        return reached.level < seen.expectedLevel(in: context) && reached.level < regionPeer.supportedLevel ?? .max
    }

    /// True while a new primary must not rise further, because its standby may not support the higher levels.
    var awaitsStandby: Bool {
        guard context.isForming, context.settings.region.isConfigured, context.control.region == nil, let reached
        else { return false }
        return reached.level == FeatureLevel.standby && context.now - reached.at < ClusterFormation.standbyTimeout
    }

    func tick() {
        guard context.settings.shard == 0, context.control.isFounded else { return }
        if reached?.level != context.control.featureLevel { reached = (context.control.featureLevel, context.now) }
        if let reached, reached.level == FeatureLevel.initial, context.settings.gossips,
            context.now - reached.at >= ClusterFormation.gossipTimeout
        {
            seen.assume(context.settings.founderLevels)
        }
        guard context.isForming, hasFormed else { return }
        for shard in 0..<context.settings.shards { context.post(.clusterHasFormed, to: shard) }
    }

    /// A standby need not wait, because it only copies its primary's logs.
    private var hasFormed: Bool {
        context.control.agreed != nil || !context.acceptsWrites
            || context.control.featureLevel < FeatureLevel.sharedSettings && !awaitsLevel
    }
}
