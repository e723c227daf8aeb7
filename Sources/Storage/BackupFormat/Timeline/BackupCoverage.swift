import Primitives

/// The points in time whose state one backup has.
package struct BackupSpan: Equatable, Sendable {
    /// 0 for an incremental backup that has the whole log since its predecessor.
    let earliest: Timestamp
    /// May be before `earliest` if the cluster was not the primary.
    let latest: Timestamp
    /// The log reaches back to the cluster's first write.
    let hasWholeLog: Bool
    let isOfPrimary: Bool
    /// The time of the backup that this one continues, or 0.
    let since: Timestamp

    /// - Parameter timelines: those of all partitions, up to the cut.
    package init(_ header: BackupHeader, _ timelines: [PartitionTimeline]) {
        let end = header.cut.time
        let floor = timelines.map(\.floor).max() ?? 0
        hasWholeLog = floor == 0 && header.since == nil
        since = header.sinceTime ?? 0
        // A snapshot may replace writes that are newer than itself, and that only the previous backup has.
        let afterSnapshot = floor == .max ? end : floor == 0 ? 0 : max(floor, since)
        earliest = hasWholeLog ? timelines.compactMap(\.first).min() ?? end : afterSnapshot
        isOfPrimary = timelines.allSatisfy(\.endsWithWrite)
        // Without the standby's own word, its newest entry shows until when it was in contact with the primary.
        let copied =
            header.completeUntil ?? timelines.filter(\.isLoading).map(\.newest).min()
            ?? timelines.map(\.newest).max() ?? 0
        latest = isOfPrimary ? end : min(end, copied)
    }
}

/// The points in time that a chain of backups can restore. `backup check` prints them, and `restore` refuses others.
package struct BackupCoverage: Sendable {
    package enum Verdict: Equatable, Sendable {
        case covered
        case beforeFirstWrite
        /// A snapshot has replaced the log up to this time.
        case tooEarly(Timestamp)
        /// The cluster was not the primary, and may have lacked earlier writes.
        case tooLate
    }

    /// In order. A range starts at 0 if it continues a backup that was not added.
    package private(set) var ranges: [ClosedRange<Timestamp>] = []
    /// The backups have all writes up to this time.
    package private(set) var latest: Timestamp = 0
    /// The last backup has no state before this time.
    private var earliest: Timestamp = 0
    private var hasWholeLog = false
    private var isOfPrimary = true

    package init() {}

    package mutating func add(_ span: BackupSpan) {
        if span.earliest > earliest { (earliest, hasWholeLog) = (span.earliest, span.hasWholeLog) }
        latest = max(latest, span.latest)
        isOfPrimary = span.isOfPrimary
        if let last = ranges.last, earliest <= last.upperBound {
            ranges[ranges.count - 1] = last.lowerBound...latest
        } else if isOfPrimary {
            // A snapshot may be a moment newer than the time of the cut.
            ranges.append(min(max(earliest, span.since), latest)...latest)
        } else if max(earliest, span.since) <= latest {
            ranges.append(max(earliest, span.since)...latest)
        }
    }

    /// Judges a restore from the backups so far, of which only the last may reach `time`. A primary's backup stands in
    /// for the times after it.
    package func verdict(on time: Timestamp) -> Verdict {
        if time < earliest { return hasWholeLog ? .beforeFirstWrite : .tooEarly(earliest) }
        return time <= latest || isOfPrimary ? .covered : .tooLate
    }
}
