import Hubs
import Keys
import Primitives
import Rooms

/// Tells the relays of all key partitions which channels and patterns have subscribers in this shard's hub. A key
/// partition needs that list to give the result of a script's PUBLISH. See `Subscribers`.
///
/// The census reports a few times a second, in the background. A subscribe therefore never waits for a key partition,
/// and a subscription that ends between two reports causes no write there.
final class SubscriberCensus {
    private static let interval = Interval.milliseconds(200)

    private let context: ShardContext
    /// With more channels and patterns than this, the hub is *crowded*, and reports only `Subscribed.everything`.
    /// A script's PUBLISH then returns at least 1 for every channel.
    private let limit: Int
    private var reported: Set<Subscribed> = []
    private var due = Instant.zero

    /// Nil if the cluster has no key partitions.
    init?(_ context: ShardContext) {
        guard context.settings.keyPartitions > 0 else { return nil }
        self.context = context
        limit = context.settings.listedSubscriptions / context.settings.shards
        context.hub.subscribed.startWatching()
    }

    func tick() {
        guard context.now >= due else { return }
        due = context.now + SubscriberCensus.interval
        let hub = context.hub.subscribed
        let changed = hub.takeChanges()
        guard !changed.isEmpty else { return }
        // A crowded hub goes back to listing its subscriptions only once their number has fallen to half of `limit`.
        // Otherwise, a hub that hovers around `limit` would send its whole list again and again.
        let wasCrowded = reported.contains(.everything)
        let isCrowded = hub.count > (wasCrowded ? limit / 2 : limit)
        var wanted: [Subscribed: Bool] = [:]
        if isCrowded != wasCrowded { for one in reported { wanted[one] = false } }
        if isCrowded {
            wanted[.everything] = true
        } else {
            for topic in wasCrowded ? hub.all : changed {
                if let one = subscribed(topic) { wanted[one] = hub.contains(topic) }
            }
        }
        report(wanted)
    }

    /// Returns the form in which a room or pattern is reported. Nil for the rooms that no script can publish to.
    private func subscribed(_ topic: SubscribedTopics.Topic) -> Subscribed? {
        switch topic {
        case .pattern(let glob): .pattern(glob)
        case .room(let room) where room.isHidden && !room.bytes.starts(with: KeyPublication.shardPrefix): nil
        case .room(let room): Subscribed(channel: context.settings.channelNames.channel(of: room))
        }
    }

    private func report(_ wanted: [Subscribed: Bool]) {
        var changes = SubscriberChanges()
        for (one, isWanted) in wanted {
            if isWanted, reported.insert(one).inserted { changes.added.append(one) }
            if !isWanted, reported.remove(one) != nil { changes.removed.append(one) }
        }
        guard !changes.isEmpty else { return }
        for number in context.settings.partitions..<context.settings.allPartitions {
            let partition = PartitionID(UInt32(number))
            context.post(.subscribers(partition, changes), to: context.settings.hub.map.shard(of: partition))
        }
    }
}

/// Merges the reports of each shard's `SubscriberCensus` for one `KeyRelay`: which channels and patterns have
/// subscribers on this node, and which changes the relay has yet to send to its partition.
struct NodeSubscribers {
    private static let batchBytes = 1 << 20

    /// For each channel or pattern, the number of hubs that have subscribers for it.
    private var hubs: [Subscribed: Int] = [:]
    /// The channels and patterns that have gained their first subscriber or lost their last since the last report.
    private var unreported: Set<Subscribed> = []
    private var hasReported = false
    private var needsReplacement = false

    var hasNews: Bool { needsReplacement || !unreported.isEmpty }

    mutating func note(_ changes: SubscriberChanges) {
        for one in changes.added { count(one, 1) }
        for one in changes.removed { count(one, -1) }
    }

    private mutating func count(_ one: Subscribed, _ change: Int) {
        let before = hubs[one] ?? 0
        assert(before + change >= 0, "a hub only removes what it has added")
        hubs[one] = before + change > 0 ? before + change : nil
        if before == 0 || before + change == 0, unreported.remove(one) == nil { unreported.insert(one) }
    }

    /// Makes the next report replace the node's whole list. Call it when the partition may have forgotten earlier
    /// reports, or lost them in a change of owner.
    mutating func startOver() { needsReplacement = hasReported }

    /// Returns what the partition has yet to learn, split into reports of about `batchBytes`, one for each `KeyBatch`.
    mutating func takeReports() -> [SubscriberChanges] {
        var reports = [SubscriberChanges()]
        reports[0].isReplacement = needsReplacement
        var bytes = 0
        for one in needsReplacement ? hubs.keys.sorted() : unreported.sorted() {
            if bytes >= NodeSubscribers.batchBytes {
                reports.append(SubscriberChanges())
                bytes = 0
            }
            bytes += one.byteCount
            let last = reports.count - 1
            if hubs[one] == nil { reports[last].removed.append(one) } else { reports[last].added.append(one) }
        }
        unreported = []
        hasReported = true
        needsReplacement = false
        return reports
    }
}
