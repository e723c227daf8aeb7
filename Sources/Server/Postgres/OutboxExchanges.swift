import EventLoops
import JSON
import PostgresOutbox
import Primitives
import Rooms

/// Runs the SQL for one reader of a PostgreSQL outbox table. Each *exchange* with the database takes an
/// `OutboxRequest`, deletes the rows that the reader is done with, and returns the next rows as an `OutboxPage`.
package struct OutboxExchanges {
    /// For how long exchanges *isolate* rows after a single row may have caused trouble. The database then converts
    /// the rows to UTF-8 text one by one, and looks for locked rows before it deletes any
    /// (`OutboxSQL.Options.isolatesRows`). That is slower, but a row that is locked or cannot be converted no longer
    /// fails the whole exchange.
    private static let isolation = Interval.seconds(60)
    /// How often an exchange also searches `pg_stat_activity` for another reader of the table.
    private static let searchInterval = Interval.seconds(5)

    private let sql: OutboxSQL
    /// Identifies this reader in its SQL statements, so that two readers of one table notice each other.
    private let reader = UInt64.random(in: .min ... .max)
    private var isolatesUntil = Instant.zero
    private var nextSearch = MonotonicClock.now() + OutboxExchanges.searchInterval
    /// Whether the database role may read `pg_stat_activity`. Nil until the database has been asked.
    private var seesSessions: Bool?
    /// Whether the database role may read the table's system columns, which include each row's version (`xmin`). Nil
    /// until the database has been asked, and again after a failed exchange.
    private var seesSystemColumns: Bool?
    /// Whether a DELETE has ever reported a deleted row. Until then, the reported count is not trusted: a rule or a
    /// trigger can make a DELETE that works report no rows.
    private var countsDeletions = false

    package init(_ sql: OutboxSQL) { self.sql = sql }

    package mutating func run(_ request: OutboxRequest, on connection: PostgresConnection) throws(OutboxFailure)
        -> OutboxPage
    {
        let now = MonotonicClock.now()
        var options = OutboxSQL.Options(isolatesRows: false)
        if now < isolatesUntil {
            options.isolatesRows = try connection.query("SELECT " + OutboxSQL.mayRunBlocks) == [["t"]]
        }
        // `vencejo doctor` asks for no rows. Its statements carry no reader id, so that readers do not take it for
        // another reader.
        if request.limit > 0 { options.reader = reader }
        if now >= nextSearch {
            nextSearch = now + OutboxExchanges.searchInterval
            if seesSessions == nil { seesSessions = try connection.query(OutboxSQL.seesSessions) == [["t"]] }
            options.looksForOthers = seesSessions == true
        }
        if seesSystemColumns == nil { seesSystemColumns = try connection.query(sql.seesSystemColumns) == [["t"]] }
        options.readsSystemColumns = seesSystemColumns == true
        do {
            let page = try read(request, options, connection)
            // Rows that stay do not prolong the isolation. If their lock is always busy, only a plain DELETE waits
            // long enough to get it.
            let isRowKept = !options.isolatesRows && !page.undeleted.isEmpty
            if isRowKept || page.rows.contains(where: { !$0.key.isReadable }) {
                isolatesUntil = now + OutboxExchanges.isolation
            }
            return page
        } catch {
            seesSystemColumns = nil
            if error.mayBeCausedByOneRow { isolatesUntil = now + OutboxExchanges.isolation }
            throw error
        }
    }

    /// Runs the statements of `OutboxSQL.exchange`, and tells their results apart by the number of columns. One column
    /// is a row version that the deletion itself has written. Two describe an abandoned row, and three an ID that the
    /// deletion has left in use. Seven are the `facts` about the server and the table (`OutboxSQL.facts`). The rest is
    /// the page: first a head with the table's lowest id, and then the rows.
    private mutating func read(_ request: OutboxRequest, _ options: OutboxSQL.Options, _ connection: PostgresConnection)
        throws(OutboxFailure) -> OutboxPage
    {
        var page = OutboxPage(rows: [], lowestID: nil)
        var (hasHead, facts) = (false, [String]())
        var ownVersions: Set<UInt64> = []
        let deleted = try connection.run(sql.exchange(request, options)) { values in
            func text(_ column: Int) -> String { String(cString: values[column]) }
            switch values.count {
            case 1: if let version = UInt64(text(0)) { ownVersions.insert(version) }
            case 2: if let id = Int64(text(0)) { page.abandonedVersions[id] = UInt64(text(1)) ?? 0 }
            case 3:
                guard let id = Int64(text(0)) else { return }
                page.remainingIDs.insert(id)
                if let version = UInt64(text(2)), ownVersions.contains(version) { page.newVersions[id] = version }
                if text(1) == "t" || page.newVersions[id] != nil { page.undeleted.insert(id) }
            case 7: facts = values.indices.map(text)
            case _ where !exchange(&hasHead, with: true): page.lowestID = Int64(text(0))
            default: page.rows.append(OutboxExchanges.row(values, connection))
            }
        }
        // The facts, by index: 0, the server is in recovery; 1, the table has another reader; 2, the payload is jsonb;
        // 3, the sequence that generates the IDs; 4, the table's OID; 5, the columns' types; 6, their
        // *revisions*: the `xmin` of each column's row in `pg_attribute`, which changes when the column is altered.
        guard facts.first == "f" else {
            throw OutboxFailure(reason: "the server is in recovery; connect to the primary")
        }
        let undeleted = page.undeleted
        page.rows.removeAll { undeleted.contains($0.key.id) }
        let wanted = Set(request.deleting)
        if let kept = page.rows.first(where: { wanted.contains($0.key) }) {
            let reason = "DELETE has left row \(kept.key.id) in the table; check its rules and triggers"
            throw OutboxFailure(reason: reason, mayBeCausedByOneRow: true)
        }
        countsDeletions = countsDeletions || deleted > 0
        // If rows are gone that DELETE has not found, another reader may have deleted them (`OtherReaderWatch`).
        page.hasMissedRows =
            countsDeletions && !options.isolatesRows && deleted + page.remainingIDs.count < wanted.count
        page.hasOtherReader = facts[1] == "t"
        let numbers: [UInt64] = facts[4...].map(OutboxSQL.hash)
        var columns = OutboxColumns(table: numbers[0], types: numbers[1], revision: numbers[2])
        // `facts[3]` is `VERSION:FILE:IS_FROM_TRUNCATE` (`OutboxSQL.sequence`), or empty if the table has no sequence.
        if case let sequence = facts[3].split(separator: ":"), sequence.count == 3 {
            columns.sequenceVersion = UInt32(truncatingIfNeeded: OutboxSQL.hash(String(sequence[0])))
            columns.sequenceFile = UInt32(sequence[1]) ?? 0
            columns.isSequenceFromTruncate = sequence[2] == "true"
        }
        // The lists of types and of revisions are sorted by column name, so both begin with `created_at`.
        let versions = facts[5...].flatMap { $0.split(separator: ",").prefix(1) }
        columns.createdAtVersion = UInt32(truncatingIfNeeded: OutboxSQL.hash(versions.joined(separator: ",")))
        page.columns = columns
        for index in page.rows.indices {
            page.rows[index].creation?.columns = columns
            page.rows[index].creation?.isVersionOfRow = options.readsSystemColumns
            page.rows[index].fit(into: request.payloadLimit, isJSONB: facts[2] == "t")
        }
        return page
    }

    /// Decodes one result row of `OutboxSQL.page`. The caller fills in what `creation` says about the table.
    private static func row(_ values: [LibPQ.Text], _ connection: PostgresConnection) -> OutboxRow {
        func number(_ column: Int) -> Int64 { Int64(String(cString: values[column])) ?? 0 }
        var row = OutboxRow(
            key: OutboxRowKey(id: number(0), digest: connection.bytes(values[2])),
            method: String(decoding: connection.bytes(values[3]), as: UTF8.self),
            payload: connection.bytes(values[4]),
            isTruncated: String(cString: values[1]) == "t",
            ageMilliseconds: UInt64(clamping: number(5))
        )
        row.key.isReadable = String(cString: values[7]) == "t"
        row.creation = OutboxCreation(microseconds: number(6), columns: OutboxColumns(table: 0, types: 0, revision: 0))
        let method = UInt64(CRC32C.checksum(Array(row.method.utf8)))
        let fingerprint = row.isTruncated ? nil : JSONFingerprint.of(row.payload).map { $0 &+ method }
        row.creation?.fingerprint = fingerprint
        row.creation?.version = UInt64(clamping: number(8))
        row.key.version = UInt64(clamping: number(8))
        return row
    }
}

extension OutboxRow {
    /// How much of the end of a truncated payload is kept in `tail`: enough for the 1,000 room names of a broadcast.
    ///
    /// The record of a failed row lists the rooms that the row was meant for, so that erasing one of them also erases
    /// the record. If the payload names its rooms after a large `data`, `NamedRooms` finds them only in the tail.
    static let tailBytes = 320 << 10

    /// Cuts the payload to `limit` bytes. If it is truncated, here or by the database, its end is kept in `tail`.
    ///
    /// PostgreSQL prints jsonb with a space after each comma and colon. These spaces are removed first, so that they
    /// count against no limit.
    mutating func fit(into limit: Int, isJSONB: Bool) {
        let end = payload.suffix(OutboxRow.tailBytes)
        defer { if isTruncated { tail = Array(end) } }
        var (isInString, isEscaped) = (false, false)
        if isJSONB {
            payload = payload.filter { byte in
                if !isEscaped, byte == UInt8(ascii: "\"") { isInString.toggle() }
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                return isInString || byte != UInt8(ascii: " ")
            }
        }
        guard payload.count > limit else { return }
        payload.removeLast(payload.count - limit)
        isTruncated = true
    }
}
