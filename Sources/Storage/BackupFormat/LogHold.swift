import Primitives

/// Decides how much of a node's log stays on disk for the next incremental backup, although its replicas no longer need
/// it. With the whole log since the last backup, every moment in between can be restored.
package struct LogHold: Sendable {
    /// What a stored backup means for earlier ones.
    package enum Kind: String, Sendable {
        /// Taken with `--since`. The next one of the series will continue it.
        case series
        /// Taken without `--since`. It may start a series, but must not break one in progress.
        case single
    }

    /// The log of a group may be dropped below this entry.
    package struct Drop: Equatable, Sendable {
        package var group: GroupID
        package var below: LogIndex
    }

    /// Where the logs were when a backup made its cut.
    private struct Pin: Sendable {
        var time: Timestamp
        var indices: [GroupID: LogIndex]
    }

    /// After a cut, nothing is dropped for this long unless the backup is done: its checkpoints are still to come.
    private static let pause: Timestamp = 60_000

    private let lifetime: Timestamp
    /// The pin of the backup in progress.
    private var pending: Pin?
    private var series: Pin?
    private var single: Pin?
    /// The drops that replicas have requested and that are not yet fully granted.
    private var wanted: [GroupID: LogIndex] = [:]
    private var granted: [GroupID: LogIndex] = [:]
    private var wantedAtCut: [GroupID: LogIndex] = [:]

    /// - Parameter lifetime: for how many milliseconds after a backup its log is held.
    package init(lifetime: Timestamp) { self.lifetime = lifetime }

    /// A backup is about to make its cut, somewhere after these entries.
    package mutating func beginCut(behind commits: [GroupID: LogIndex], at now: Timestamp) {
        pending = Pin(time: now, indices: commits)
        wantedAtCut = wanted
    }

    /// The backup of the last cut is complete.
    package mutating func noteStored(_ kind: Kind) {
        guard let pin = pending.take() else { return }
        switch kind {
        case .series:
            series = pin
            single = nil
        case .single: single = pin
        }
    }

    /// A replica no longer needs its log below this entry. Returns what may be dropped now.
    package mutating func request(_ group: GroupID, below: LogIndex, at now: Timestamp) -> Drop? {
        wanted[group] = below
        return grant(group, at: now)
    }

    /// An erasure needs the log below this entry gone, so the next incremental backup may have to copy the group in
    /// full. Returns false while a backup is making its checkpoints.
    package mutating func release(_ group: GroupID, below: LogIndex, at now: Timestamp) -> Bool {
        if let pending, pending.indices[group] != nil, LogHold.age(of: pending, at: now) < LogHold.pause {
            return false
        }
        func released(_ pin: Pin?) -> Pin? {
            var result = pin
            if let index = pin?.indices[group], index + 1 < below { result?.indices[group] = nil }
            return result
        }
        (pending, series, single) = (released(pending), released(series), released(single))
        return true
    }

    /// The group's log is replaced or discarded, so earlier requests no longer apply.
    package mutating func forget(_ group: GroupID) {
        wanted[group] = nil
        granted[group] = nil
        wantedAtCut[group] = nil
    }

    /// Returns what no backup needs any more.
    package mutating func review(at now: Timestamp) -> [Drop] {
        let lifetime = lifetime
        func live(_ pin: Pin?) -> Pin? { pin.flatMap { LogHold.age(of: $0, at: now) < lifetime ? $0 : nil } }
        (pending, series, single) = (live(pending), live(series), live(single))
        return wanted.keys.sorted().compactMap { grant($0, at: now) }
    }

    /// The entries that are only kept for backups.
    package var held: [(group: GroupID, entries: Range<LogIndex>)] {
        wanted.map { ($0.key, min(granted[$0.key] ?? 0, $0.value)..<$0.value) }
    }

    /// Releases the logs of the largest groups until the rest fits into `budget`. The next incremental backup copies
    /// those groups in full.
    ///
    /// - Parameter sizes: the bytes of each group's `held` entries.
    package mutating func shrink(to budget: Int, sizes: [GroupID: Int]) -> [Drop] {
        var total = sizes.values.reduce(0, +)
        var drops: [Drop] = []
        for (group, size) in sizes.sorted(by: { ($0.value, $0.key) > ($1.value, $1.key) }) where total > budget {
            total -= size
            pending?.indices[group] = nil
            series?.indices[group] = nil
            single?.indices[group] = nil
            if let below = wanted.removeValue(forKey: group) { drops.append(Drop(group: group, below: below)) }
        }
        return drops
    }

    /// Removes from a checkpoint the segments that were only held at the last cut. A full backup needs none of them.
    package func trim(_ replica: inout Checkpoint.Group) {
        guard let below = wantedAtCut[replica.group],
            let first = replica.files.first(where: { $0.kind == .segment && $0.last >= below })?.first
        else { return }
        replica.files.removeAll { $0.kind == .segment && $0.last < below }
        replica.first = max(replica.first, first)
    }

    /// A clock that is set back must not hold the log for ever.
    private static func age(of pin: Pin, at now: Timestamp) -> Timestamp { max(now, pin.time) - min(now, pin.time) }

    private mutating func grant(_ group: GroupID, at now: Timestamp) -> Drop? {
        guard let below = wanted[group] else { return nil }
        if let pending, pending.indices[group] != nil, LogHold.age(of: pending, at: now) < LogHold.pause { return nil }
        let allowed = [pending, series, single].compactMap { $0?.indices[group] }.reduce(below, min)
        if allowed == below { wanted[group] = nil }
        guard granted.updateValue(allowed, forKey: group) != allowed || allowed == below else { return nil }
        return Drop(group: group, below: allowed)
    }

    // MARK: Bytes

    /// What has to survive a restart. Replicas repeat their requests with their next snapshots.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        for pin in [series, single] {
            writer.writeVarint(pin?.time ?? 0)
            writer.writeVarint(UInt64(pin?.indices.count ?? 0))
            for (group, index) in (pin?.indices ?? [:]).sorted(by: { $0.key < $1.key }) {
                writer.writeVarint(UInt64(group.rawValue))
                writer.writeVarint(index)
            }
        }
        return writer.bytes
    }

    package init(lifetime: Timestamp, decoding bytes: [UInt8]) throws(DecodeError) {
        self.lifetime = lifetime
        func read(_ reader: inout ByteReader) throws(DecodeError) -> Pin {
            var pin = Pin(time: try reader.readVarint(), indices: [:])
            for _ in 0..<(try reader.readCount(limit: BackupLimits.groups, "groups")) {
                let group = try reader.readGroup()
                pin.indices[group] = try reader.readVarint()
            }
            return pin
        }
        let pins = try bytes.decoded { (reader) throws(DecodeError) in [try read(&reader), try read(&reader)] }
        series = pins[0]
        single = pins[1]
    }
}
