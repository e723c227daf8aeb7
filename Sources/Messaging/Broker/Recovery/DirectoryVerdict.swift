/// Decides whether a data directory is the one that its node last wrote, and how far its logs can be trusted.
///
/// The decision has two steps. At startup, the stored record is compared with the observed facts. After the node has
/// met its peers (`ClusterSearch`), `admission` adds what they and the operator know. A clone is not distrusted in the
/// first step merely for being one, because an operator may still declare it a move.
package struct DirectoryVerdict: Sendable {
    /// Local evidence that the directory is not the original.
    package enum Evidence: Sendable, CustomStringConvertible {
        case cloned
        case overwritten
        case declaredRestored
        /// An earlier run distrusted the directory, and exited before all members had confirmed it.
        case foundEarlier

        package var description: String {
            switch self {
            case .cloned: "it is a clone"
            case .overwritten: "its files were overwritten"
            case .declaredRestored: "the file \(DirectoryFacts.restoredFile) says so"
            case .foundEarlier: "detected at an earlier start"
            }
        }
    }

    /// The terms on which the node enters its cluster.
    package enum Admission: Equatable, Sendable {
        case original
        /// An operator vouches that the clone is complete, so the node votes immediately.
        case moved
        /// The directory may lack acknowledged entries, so the node catches up before its votes count.
        case restored(reason: String)
    }

    /// The answer to an operator who wants to declare the directory moved.
    package enum Move: Sendable {
        case allowed
        /// The directory is the original.
        case unnecessary
        /// The directory is known to be outdated, incomplete or restored.
        case distrusted
        /// It was cloned while its node was running, or after a crash.
        case unclean
    }

    /// The record that this run starts with.
    package private(set) var record: DirectoryRecord
    /// Nil if nothing on this machine suggests a clone or a restore.
    package let evidence: Evidence?
    /// The machine has rebooted since the node last ran.
    package let hasRebooted: Bool
    private let wasClean: Bool

    /// - Parameters:
    ///   - stored: the directory's record, or nil if it has none.
    ///   - unsyncedLogs: the logs whose entries may be acknowledged before they are synced.
    package init(stored: DirectoryRecord?, facts: DirectoryFacts, unsyncedLogs: LogDoubt = .none) {
        record = stored ?? DirectoryRecord(lock: facts.lock, boot: facts.boot)
        evidence = stored.flatMap { DirectoryVerdict.evidence(against: $0, in: facts) }
        hasRebooted = record.boot != facts.boot
        wasClean = record.isClean
        // A reboot without a clean shutdown may have been a power failure, which loses the page cache.
        if hasRebooted, !wasClean { record.doubt = max(record.doubt, unsyncedLogs) }
        if evidence != nil, facts.hasRestoredFile || facts.hasLogHoles || record.isUnconfirmed { record.distrust() }
        record.boot = facts.boot
        record.isClean = false
    }

    private static func evidence(against stored: DirectoryRecord, in facts: DirectoryFacts) -> Evidence? {
        if facts.lock.differs(from: stored.lock) { return .cloned }
        if facts.isSealBroken { return .overwritten }
        if facts.hasRestoredFile { return .declaredRestored }
        return stored.isUnconfirmed ? .foundEarlier : nil
    }

    /// The directory was cloned or restored, so its original may still be running.
    package var isClone: Bool { evidence != nil }

    /// The clone may still be declared a move. Until that is settled, `record` must not be saved: the stored record is
    /// the only proof that the original shut down cleanly.
    package var isUndecided: Bool { isClone && !record.isUnconfirmed }

    /// Any log may lack acknowledged entries, unless an operator vouches for the directory.
    package var mayBeOutdated: Bool { isClone || record.doubt == .all }

    /// - Parameter afterCrash: the operator says that the node had crashed before it was cloned.
    package func move(afterCrash: Bool) -> Move {
        guard isClone else { return .unnecessary }
        guard record.doubt != .all else { return .distrusted }
        return wasClean || afterCrash ? .allowed : .unclean
    }

    /// - Parameters:
    ///   - reportedLoss: what a peer knows that the disk has lost (`ClusterSearch.loss`).
    ///   - isMoved: the answer of the current record's `isMoved(declared:)`.
    package func admission(reportedLoss: String?, isMoved: Bool) -> Admission {
        guard let reason = evidence?.description ?? reportedLoss else { return .original }
        return isMoved ? .moved : .restored(reason: reason)
    }
}
