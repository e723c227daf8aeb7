import Primitives
import Rooms

/// Notices that something outside this cluster reads the same table, such as a staging copy. Each row then reaches
/// only one of the two.
///
/// There are two signs: the database shows another reader, or rows vanish before this reader deletes them. Both also
/// appear for a moment when the cluster's own reader changes, so they count only if they keep coming.
struct OtherReaderWatch {
    private static let signsNeeded = 3
    /// Signs that are closer together count as one.
    private static let spacing = Interval.seconds(4)
    /// How long the last sign is remembered. Longer than the longest `poll_interval`.
    private static let memory = Interval.seconds(90)

    private var signs = 0
    private var lastSign = Instant.zero
    /// The version of the table's schema at the last `OutboxRequest`, which deletes published rows and reads the next
    /// ones. Nil if that request has failed.
    private var columns: OutboxColumns?

    func hasOtherReader(at now: Instant) -> Bool { signs >= OtherReaderWatch.signsNeeded && isRemembered(at: now) }

    mutating func note(_ page: OutboxPage, at now: Instant) {
        // Rows that a deletion did not find suggest another reader, except in two cases, in which `columns` differs:
        // - The schema was migrated. A deletion finds each row by its id and a digest of its content (`OutboxRowKey`),
        //   and a migration can change that digest.
        // - The previous request has failed, and may have deleted the rows already.
        let haveRowsVanished = exchange(&columns, with: page.columns) == page.columns && page.hasMissedRows
        guard haveRowsVanished || page.hasOtherReader, signs == 0 || now - lastSign >= OtherReaderWatch.spacing else {
            return
        }
        signs = isRemembered(at: now) ? signs + 1 : 1
        lastSign = now
    }

    mutating func noteFailure() { columns = nil }

    private func isRemembered(at now: Instant) -> Bool { now - lastSign <= OtherReaderWatch.memory }
}
