import Primitives

/// The version of a PostgreSQL outbox table's columns `created_at`, `method` and `payload`. The numbers are only ever
/// compared for equality, to detect a *migration*: a change of the table's schema.
package struct OutboxColumns: Equatable, Sendable {
    /// The OID of the table, or of the table behind the view. A dump and restore gives the table a new OID.
    package var table: UInt64
    /// A hash of the columns' types.
    package var types: UInt64
    /// A hash of the `xmin` of the columns' rows in `pg_attribute`. It changes with each `ALTER COLUMN`, even if a
    /// later one restores the type. A `GRANT` on one of the columns changes it too, and so looks like a migration.
    package var revision: UInt64
    /// A hash of the type and the revision of `created_at`. If it has changed, a migration may have moved the rows'
    /// times, so a row may match a published one although their times are a time zone apart.
    package var createdAtVersion: UInt32 = 0
    /// These two describe the sequence that generates the row IDs: a hash that changes with each `ALTER SEQUENCE`, and
    /// the number of its data file (`pg_relation_filenode`). Both are 0 if there is no sequence.
    package var sequenceVersion: UInt32 = 0
    package var sequenceFile: UInt32 = 0
    /// The catalog shows that `TRUNCATE … RESTART IDENTITY` has made `sequenceFile`, and that no `ALTER TABLE` has
    /// rewritten the table since.
    package var isSequenceFromTruncate = false

    package init(table: UInt64, types: UInt64, revision: UInt64) {
        self.table = table
        self.types = types
        self.revision = revision
    }

    /// Whether the sequence may have been restarted or restored, so that IDs may be in use again. PostgreSQL then gives
    /// the sequence a new data file. Any `ALTER SEQUENCE` does that too, so a new file counts only if there has been
    /// none. `SET UNLOGGED` followed by `SET LOGGED` still looks like a restart, so this is no proof that a row is new.
    func mayHaveRestartedIDs(since earlier: OutboxColumns) -> Bool {
        sequenceFile != earlier.sequenceFile && (sequenceVersion == earlier.sequenceVersion || table != earlier.table)
    }

    /// Whether all rows that the table had at `earlier` are certainly gone.
    func wasTruncated(since earlier: OutboxColumns) -> Bool {
        isSequenceFromTruncate && sequenceFile != earlier.sequenceFile
    }
}

/// When an outbox row was created, and under which version of the table's columns. It accompanies each *step* of the
/// row: one of the row's API calls, such as the publish to one room of a broadcast. Since feature level 6.
///
/// Partitions recognize a repeated step by its `OutboxReceipt`, a digest of the row's bytes, but a migration changes
/// those bytes. This type recognizes the row after a migration, and distinguishes it from a new row that reuses its ID.
package struct OutboxCreation: Equatable, Sendable {
    /// What a row is, compared with an earlier row that had the same ID.
    package enum Match: Sendable {
        /// Certainly the earlier row. It is skipped.
        case same
        /// Almost certainly the earlier row, rewritten. It is skipped, and recorded in case it is a new one.
        case probable
        /// It may as well be a new row. It is reported as failed, so that a person can decide.
        case ambiguous
        /// A new row, which is published.
        case different
    }

    /// One second in microseconds, the unit of all times in this type.
    private static let second: UInt64 = 1_000_000
    /// All time zones differ by multiples of `zoneStep` (15 minutes), and by at most `zoneSpan` (26 hours).
    private static let zoneStep = 15 * 60 * second
    private static let zoneSpan = 26 * 4 * zoneStep

    /// The row's `created_at`, since 1970. A `created_at` without a time zone counts as UTC.
    package var microseconds: Int64
    package var columns: OutboxColumns
    /// A hash of the row's method and payload that ignores how the JSON is formatted (`JSONFingerprint`). Nil for a
    /// payload that was not read in full, or is not valid JSON.
    package var fingerprint: UInt64?
    /// The number of the step within its row, from 1. Step 0 is the record of a failed row.
    package var step: UInt64 = 0
    /// Changes whenever PostgreSQL writes the row again, even with the same content. If `isVersionOfRow`, it is the
    /// row's `xmin`. Otherwise it stands for the data files of the whole table, and so misses changes of single rows.
    package var version: UInt64 = 0
    /// False for a view, and for a role that may read only some columns. Neither can see `xmin`.
    package var isVersionOfRow = true
    /// A random number that the `OutboxReader` gives a row when it first reads it. Another reader gives another number.
    package var ticket: UInt64 = 0
    /// The row was inserted after its reader had found the table empty, so it has only ever been sent with `ticket`.
    package var isNew = false

    package init(microseconds: Int64, columns: OutboxColumns) {
        self.microseconds = microseconds
        self.columns = columns
    }

    /// Compares the row with an earlier one that had the same ID.
    ///
    /// - Parameter hasSameBytes: the two rows have the same digest.
    package func match(_ earlier: OutboxCreation, hasSameBytes: Bool) -> Match {
        let hasSameTime = microseconds == earlier.microseconds
        guard hasSameBytes || hasSameTime && fingerprint == earlier.fingerprint || mayBeMigration(of: earlier) else {
            return .different
        }
        if hasSameTime, version == earlier.version, isVersionOfRow || ticket == earlier.ticket { return .same }
        if isNew, ticket != earlier.ticket { return .different }
        // Two rows can have the same whole seconds by chance. If even the fractions match, the earlier row was probably
        // copied out before the TRUNCATE, and back in afterwards.
        let hasWholeSeconds = max(precision, earlier.precision) == OutboxCreation.second
        if hasWholeSeconds, columns.wasTruncated(since: earlier.columns) { return .different }
        return hasSameTime || hasSameBytes || !isAmbiguous(movedFrom: earlier) ? .probable : .ambiguous
    }

    /// Whether a change of the columns may have turned `earlier` into `self`. A migration can move `created_at` to
    /// another zone, and round or truncate it.
    private func mayBeMigration(of earlier: OutboxCreation) -> Bool {
        let old = earlier.columns
        let new = columns
        guard old.types != new.types || old.table == new.table && old.revision != new.revision else { return false }
        if let fingerprint, let other = earlier.fingerprint, fingerprint != other { return false }
        guard old.createdAtVersion != new.createdAtVersion else { return microseconds == earlier.microseconds }
        let shift = (microseconds &- earlier.microseconds).magnitude
        let rest = shift % OutboxCreation.zoneStep
        return shift < OutboxCreation.zoneSpan + precision && min(rest, OutboxCreation.zoneStep - rest) < precision
    }

    /// Whether a row whose time a migration may have moved could equally be a new row with the same ID and payload.
    private func isAmbiguous(movedFrom earlier: OutboxCreation) -> Bool {
        if columns.sequenceFile == 0 || columns.mayHaveRestartedIDs(since: earlier.columns) { return true }
        if (microseconds &- earlier.microseconds).magnitude < precision { return false }
        // The times are a time zone apart. The ID may still have been reused, because `setval` leaves no trace. Two
        // different rows can have round times, such as 10:00:00 and 12:00:00, so a round time is ambiguous. If a type
        // has changed, there certainly was a migration, and only whole seconds count as round. Otherwise a mere `GRANT`
        // may have changed `revision`, so whole milliseconds count as round too.
        let roundUnit: UInt64 = columns.types == earlier.columns.types ? 1000 : OutboxCreation.second
        return earlier.precision >= roundUnit
    }

    /// The coarsest power of ten, up to a second, to which the time may have been rounded.
    private var precision: UInt64 {
        var precision = OutboxCreation.second
        while !microseconds.magnitude.isMultiple(of: precision) { precision /= 10 }
        return precision
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarints(step, UInt64(bitPattern: microseconds), columns.table, columns.types, columns.revision)
        writer.write(columns.createdAtVersion)
        writer.writeVarints(UInt64(columns.sequenceVersion), UInt64(columns.sequenceFile), version, ticket)
        writer.write(fingerprint ?? 0)
        writer.write(UInt8(isNew ? 1 : 0) | (isVersionOfRow ? 2 : 0) | (columns.isSequenceFromTruncate ? 4 : 0))
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        step = try reader.readVarint()
        microseconds = Int64(bitPattern: try reader.readVarint())
        columns = try OutboxColumns(
            table: reader.readVarint(),
            types: reader.readVarint(),
            revision: reader.readVarint()
        )
        columns.createdAtVersion = try reader.read()
        columns.sequenceVersion = UInt32(truncatingIfNeeded: try reader.readVarint())
        columns.sequenceFile = UInt32(truncatingIfNeeded: try reader.readVarint())
        version = try reader.readVarint()
        ticket = try reader.readVarint()
        let number: UInt64 = try reader.read()
        fingerprint = number == 0 ? nil : number
        let flags = try reader.readByte()
        isNew = flags & 1 != 0
        isVersionOfRow = flags & 2 != 0
        columns.isSequenceFromTruncate = flags & 4 != 0
    }
}
