import Primitives

/// What this node has seen of the slots that enter and leave one master of a Redis Cluster.
///
/// A stream can migrate to another master, lose everything that was written there, and return looking as if it had
/// never left. But a slot's new owner always takes a higher *config epoch* than the previous one. So each stream has a
/// *stamp*, a config epoch at which it was on its master. A stream with an old stamp may have been away, unless this
/// node has watched the master since then and has not seen the slot arrive.
struct SlotMigrations {
    /// Where a slot has come from.
    struct Origin {
        /// The config epoch of the previous owner.
        var configEpoch: UInt64
        /// The histories whose streams have come with it and lost nothing, each with its oldest valid stamp. Empty if
        /// this node was not watching.
        var histories: [String: UInt64] = [:]
    }

    /// After this long without a poll, the node may have missed a whole migration.
    private static let watchTimeout = Interval.seconds(2)

    /// Nil on other topologies, and for a user who may not run `CLUSTER INFO`.
    private var configEpoch: UInt64?
    /// The config epoch since which no migration has been missed.
    private var watchedSince: UInt64 = 0
    /// The stamp that is assumed for streams of versions before 0.6.0: the first config epoch that this node has seen,
    /// or the oldest stamp on this master.
    private var assumedStamp: UInt64 = 0
    private var lastPoll = Instant.zero
    /// After an interruption, the slot map needs time to catch up too.
    private var catchesUpUntil = Instant.zero
    /// Has every slot that this node has seen here.
    private var origins: [Int: Origin] = [:]
    /// The slots that have started to leave at the current config epoch.
    private var leaving: Set<Int> = []

    /// Returns true if the config epoch has changed.
    mutating func onPoll(configEpoch reported: UInt64, sentAt: Instant, now: Instant) -> Bool {
        let wasWatching = now - exchange(&lastPoll, with: sentAt) <= Self.watchTimeout
        guard let previous = exchange(&configEpoch, with: reported) else {
            (watchedSince, assumedStamp) = (reported, reported)
            return false
        }
        if !wasWatching { catchesUpUntil = now + Self.watchTimeout }
        guard reported != previous else { return false }
        // These may have left and returned between two reads of the slot map.
        for slot in exchange(&leaving, with: []) { origins[slot] = Origin(configEpoch: previous + 1) }
        if !wasWatching { (watchedSince, origins) = (reported, origins.mapValues { _ in Origin(configEpoch: 0) }) }
        return true
    }

    /// Takes the reply to `CLUSTER NODES`, which has `[<slot>->-<target>]` for each slot that the server is exporting.
    /// The slot map does not show those, and only the nodes that use their rooms get redirects.
    /// Without permission for that command, a migration that is reversed within a second can be missed.
    mutating func onNodes(_ text: String) {
        leaving.formUnion(
            text.split(separator: "[").dropFirst().compactMap { entry in
                let digits = entry.prefix(while: \.isNumber)
                return entry[digits.endIndex...].hasPrefix("->-") ? Int(digits) : nil
            }
        )
    }

    /// Notes that the slot is leaving, and returns what its next owner needs to know.
    ///
    /// - Parameter hasLostNothing: this master still has all that it has written to the streams it imported.
    mutating func export(_ slot: Int, history: String, hasLostNothing: Bool, now: Instant) -> Origin {
        guard let configEpoch else { return Origin(configEpoch: 0) }
        leaving.insert(slot)
        guard now - lastPoll <= Self.watchTimeout, now >= catchesUpUntil else {
            return Origin(configEpoch: configEpoch)
        }
        let earlier = hasLostNothing ? origins[slot]?.histories ?? [:] : [:]
        let histories = earlier.merging([history: oldestValidStamp(in: slot)], uniquingKeysWith: min)
        return Origin(configEpoch: configEpoch, histories: histories)
    }

    mutating func noteArrival(of slot: Int, from origin: Origin) {
        leaving.remove(slot)
        origins[slot] = origin
    }

    /// An old stamp shows that the master has gained slots while no node was watching.
    mutating func noteStamp(_ stamp: UInt64) { assumedStamp = min(assumedStamp, stamp) }

    func hasImported(_ slot: Int, from history: String, stamp: UInt64?) -> Bool {
        origins[slot]?.histories[history].map { $0 <= stamp ?? .max } ?? false
    }

    func mayHaveBeenAway(_ slot: Int, stamp: UInt64?) -> Bool {
        configEpoch != nil && (stamp ?? assumedStamp) < oldestValidStamp(in: slot)
    }

    /// The stamp for a stream that is here now. During an import, the master has yet to raise its own config epoch.
    func stamp(in slot: Int) -> UInt64? { configEpoch.map { max($0, oldestValidStamp(in: slot)) } }

    private func oldestValidStamp(in slot: Int) -> UInt64 {
        guard let origin = origins[slot] else { return configEpoch ?? 0 }
        return origin.histories.isEmpty ? max(origin.configEpoch, watchedSince) : origin.configEpoch
    }
}
