import Rooms

/// Identifies a row of a PostgreSQL outbox. The ID alone does not, since a restored database uses IDs again.
package struct OutboxRowKey: Hashable, Sendable {
    package var id: Int64
    /// 16 bytes, which PostgreSQL computes from the ID, the time of creation, the method and the payload.
    package var digest: [UInt8]
    /// False if the database cannot give the row in UTF-8. The digest then lacks the method and the payload.
    package var isReadable = true
    /// The row's `OutboxCreation.version`. It keeps a deletion from removing a new row that has the same digest.
    package var version: UInt64 = 0

    package init(id: Int64, digest: [UInt8]) {
        self.id = id
        self.digest = digest
    }
}

package struct OutboxRow: Sendable {
    package var key: OutboxRowKey
    package var method: String
    /// Cut at ``OutboxRequest/payloadLimit``.
    package var payload: [UInt8]
    package var isTruncated: Bool
    /// The end of a truncated payload. jsonb sorts members by the length of their names, so the room comes after the
    /// data.
    package var tail: [UInt8] = []
    /// By the database's clock.
    package var ageMilliseconds: UInt64
    package var creation: OutboxCreation?

    package init(key: OutboxRowKey, method: String, payload: [UInt8], isTruncated: Bool, ageMilliseconds: UInt64) {
        self.key = key
        self.method = method
        self.payload = payload
        self.isTruncated = isTruncated
        self.ageMilliseconds = ageMilliseconds
    }

    /// Whether `method` and `payload` are all that the table has, as text. A read cuts a method at 255 bytes.
    var isWhole: Bool {
        !isTruncated && key.isReadable && method.utf8.count < 255 && String(validating: payload, as: UTF8.self) != nil
    }
}

/// One exchange with the table: delete some rows durably, and then read the first ones by ID.
package struct OutboxRequest: Sendable {
    package var deleting: [OutboxRowKey]
    /// The IDs of rows that are not to be read: they await deletion, or a `LookAhead` pass has held them back.
    package var skipping: [Int64]
    /// The IDs of the `AbandonedRows`. They are not read either, and do not count for `OutboxPage.lowestID`.
    package var abandoned: [Int64] = []
    /// The most rows to read.
    package var limit: Int
    /// The most bytes of payload to read, which does not apply to the first row.
    package var bytes: Int
    package var payloadLimit: Int

    package init(deleting: [OutboxRowKey], skipping: [Int64], limit: Int, bytes: Int, payloadLimit: Int) {
        self.deleting = deleting
        self.skipping = skipping
        self.limit = limit
        self.bytes = bytes
        self.payloadLimit = payloadLimit
    }
}

package struct OutboxPage: Sendable {
    /// In the order of their IDs.
    package var rows: [OutboxRow]
    /// The lowest ID of the table, with skipped rows but without abandoned ones, or nil if there is none. It comes from
    /// the same snapshot as `rows`, which was taken after the deletions were durable.
    package var lowestID: Int64?
    package var columns: OutboxColumns?
    /// The rows that were to be deleted and are still there, usually because of a lock. They are not among `rows`.
    package var undeleted: Set<Int64> = []
    /// The new versions of the `undeleted` rows that the deletion itself has rewritten, through a rule or a trigger.
    package var newVersions: [Int64: UInt64] = [:]
    /// The IDs of `OutboxRequest.deleting` that are still in use: by `undeleted` rows, rewritten ones or new ones.
    package var remainingIDs: Set<Int64> = []
    /// The versions of the rows that had the IDs of `OutboxRequest.abandoned` after `rows` were read.
    package var abandonedVersions: [Int64: UInt64] = [:]
    /// Some of the rows that were to be deleted were not found.
    package var hasMissedRows = false
    /// The database shows that another reader has just read the table.
    package var hasOtherReader = false

    package init(rows: [OutboxRow], lowestID: Int64?) {
        self.rows = rows
        self.lowestID = lowestID
    }
}

package struct OutboxFailure: Error, Sendable {
    /// Holds no secrets.
    package var reason: String
    /// A single row may be the cause: it is locked, or cannot be converted.
    package var mayBeCausedByOneRow: Bool

    package init(reason: String, mayBeCausedByOneRow: Bool = false) {
        self.reason = reason
        self.mayBeCausedByOneRow = mayBeCausedByOneRow
    }
}
