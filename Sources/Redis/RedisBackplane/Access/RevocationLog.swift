import Primitives
import RESP

/// A node's view of the stream in which Redis mode keeps its revoked users.
///
/// For each user, the record with the latest time wins, so records can be read in any order and more than once. That
/// lets every node write back what Redis has lost in a crash or a failover.
package struct RevocationLog: Sendable {
    fileprivate struct Record: Equatable, Sendable {
        let user: [UInt8]
        /// Tokens that were issued up to this time are revoked, unless `isLifted`.
        let since: Timestamp
        /// When the record ends.
        let until: Timestamp
        let isLifted: Bool

        func supersedes(_ other: Record) -> Bool {
            (since, isLifted ? 0 : 1, until) > (other.since, other.isLifted ? 0 : 1, other.until)
        }
    }

    /// Reads the stream page by page, either from its start or from the last entry that the node knows.
    package struct Pass: Sendable {
        fileprivate let key: RESPArgument
        fileprivate var last: StreamID?
        fileprivate var isFull: Bool
        fileprivate var entries: [(id: StreamID, record: Record)] = []
        fileprivate var isDone = false

        /// Nil at the end of the stream.
        package var nextPage: RESPCommand? {
            let from = RESPArgument(last?.description ?? "-")
            return isDone ? nil : RESPCommand("XRANGE", key, from, "+", "COUNT", RESPArgument(pageSize))
        }

        package mutating func take(_ page: [RESPValue]) {
            func id(of entry: RESPValue?) -> StreamID? { entry?.elements?.first.flatMap(StreamID.init) }
            // Pages overlap by one entry. If that is gone, Redis may have lost others too.
            guard last == nil || id(of: page.first) == last else { return (last, isFull, entries) = (nil, true, []) }
            for entry in page.dropFirst(last == nil ? 0 : 1) {
                guard let id = id(of: entry), let fields = entry.elements?.last,
                    let user = fields.member("user")?.bytes,
                    let since = fields.member("since")?.number, let until = fields.member("until")?.number
                else { continue }
                let record = Record(
                    user: user,
                    since: Timestamp(clamping: since),
                    until: Timestamp(clamping: until),
                    isLifted: fields.member("lifted")?.number == 1
                )
                entries.append((id, record))
            }
            last = id(of: page.last)
            isDone = page.count < pageSize
        }
    }

    private static let pageSize = 1000
    private static let repairsMax = 50_000
    /// How long an undo is remembered at most, in milliseconds. A node that has been running without Redis for longer
    /// writes the revocation back.
    private static let undoMemory: Timestamp = 30 * 86_400_000

    /// The latest record of each user.
    private struct Records {
        var inForce = RevocationTable()
        var lifted = RevocationTable()

        subscript(user: [UInt8]) -> Record? {
            inForce[user].map { Record((user, $0), isLifted: false) }
                ?? lifted[user].map { Record((user, $0), isLifted: true) }
        }

        mutating func remove(_ record: Record) {
            if record.isLifted { lifted[record.user] = nil } else { inForce[record.user] = nil }
        }

        mutating func insert(_ record: Record) {
            let value = RevocationRecord(since: record.since, until: record.until)
            if record.isLifted { lifted[record.user] = value } else { inForce[record.user] = value }
        }

        func ended(by time: Timestamp, limit: Int = .max) -> [Record] {
            inForce.ended(by: time, limit: limit).map { Record($0, isLifted: false) }
                + lifted.ended(by: time, limit: limit).map { Record($0, isLifted: true) }
        }
    }

    /// Counts the changes of `table`.
    package private(set) var revision: UInt64 = 0
    private let key: RESPArgument
    private var records = Records()
    /// The latest end of a user's replaced records, if it is later than that of the record in `records`.
    private var latestEnds: [[UInt8]: Timestamp] = [:]
    private var last: StreamID?
    private var nextFullPass: Timestamp = 0

    package init(_ names: RedisNames) { key = RESPArgument(names.revocations) }

    package var table: RevocationTable { records.inForce }

    // MARK: Changes

    /// Returns the command that revokes a user, or lifts the revocation if `period` is nil. Nil if the log is full.
    package func revoke(_ user: [UInt8], for period: Interval?, at now: Timestamp) -> RESPCommand? {
        let known = records[user]
        guard known != nil || period == nil || table.usage < 1 else { return nil }
        let since = max(now, (known?.since ?? 0) + 1)
        guard let period else {
            let until = min(known?.until ?? now, since + Self.undoMemory)
            return append(Record(user: user, since: since, until: until, isLifted: true))
        }
        let record = RevocationRecord(since: since, until: since + period.milliseconds).merged(with: table[user])
        return append(Record((user, record), isLifted: false))
    }

    /// Returns the command that makes a revocation cover a token with a later date, if it does not already.
    package func extend(_ user: [UInt8], to issued: Timestamp) -> RESPCommand? {
        let issued = min(issued, Timestamp(Int64.max / 2))
        guard let known = records[user], !known.isLifted, known.since < issued else { return nil }
        return append(Record(user: user, since: issued, until: known.until + (issued - known.since), isLifted: false))
    }

    private func append(_ record: Record) -> RESPCommand {
        RESPCommand([
            "XADD", key, "*", "user", RESPArgument(record.user), "since", RESPArgument(record.since), "until",
            RESPArgument(record.until), "lifted", record.isLifted ? "1" : "0",
        ])
    }

    // MARK: Reading

    package func startPass(at now: Timestamp) -> Pass {
        let from = now < nextFullPass ? last : nil
        return Pass(key: key, last: from, isFull: from == nil)
    }

    /// Adopts what a pass has read. Returns the commands that restore lost records and delete obsolete ones.
    package mutating func finish(_ pass: Pass, at now: Timestamp) -> [RESPCommand] {
        var shortened: Set<[UInt8]> = []
        for (_, record) in pass.entries {
            let known = records[record.user]
            let winner = known.flatMap { record.supersedes($0) ? nil : $0 } ?? record
            let longest = max(known?.until ?? 0, record.until)
            if !winner.isLifted, longest > winner.until { shortened.insert(record.user) }
            let end = min(max(latestEnds[record.user] ?? 0, longest), winner.since + Self.undoMemory)
            latestEnds[record.user] = end > winner.until ? end : nil
            guard winner != known else { continue }
            if let known { records.remove(known) }
            records.insert(winner)
            revision += 1
        }
        last = pass.last
        if !shortened.isEmpty {
            if pass.isFull { restorePeriods(of: shortened, from: pass) } else { nextFullPass = now }
        }
        for record in records.ended(by: now) { end(record, at: now) }
        guard pass.isFull else { return [] }
        var missing = records
        var deletions: [RESPCommand] = []
        for (id, record) in pass.entries {
            if missing[record.user] == record {
                missing.remove(record)
            } else if deletions.count < Self.repairsMax {
                deletions.append(RESPCommand("XDEL", key, RESPArgument(id.description)))
            }
        }
        // Nothing is deleted until its replacement is in the stream.
        let lost = missing.ended(by: .max, limit: Self.repairsMax).sorted { $0.user.lexicographicallyPrecedes($1.user) }
        let repairs = lost.isEmpty ? deletions : lost.map(append)
        nextFullPass = repairs.isEmpty ? now + 600_000 : now
        return repairs
    }

    /// Two nodes may revoke a user at the same moment, each unaware of the other's period. The longest period in the
    /// stream since the last undo counts. What only this node remembers does not, because it may have missed an undo.
    private mutating func restorePeriods(of users: Set<[UInt8]>, from pass: Pass) {
        let affected: [Record] = pass.entries.map(\.record).filter { users.contains($0.user) }
        for (user, history) in Dictionary(grouping: affected, by: \.user) {
            let undone: Timestamp = history.filter(\.isLifted).map(\.since).max() ?? 0
            let until: Timestamp = history.filter { !$0.isLifted && $0.since >= undone }.map(\.until).max() ?? 0
            guard let latest = table[user], latest.until < until else { continue }
            records.insert(Record(user: user, since: latest.since, until: until, isLifted: false))
            revision += 1
        }
    }

    /// If the record has replaced a longer one, it is lifted rather than forgotten. A node that missed the replacement
    /// would otherwise write the longer one back.
    private mutating func end(_ record: Record, at now: Timestamp) {
        let user = record.user
        revision += 1
        records.remove(record)
        guard let until = latestEnds.removeValue(forKey: user), until > now else { return }
        records.insert(Record(user: user, since: record.since + 1, until: until, isLifted: true))
        nextFullPass = now
    }
}

extension RevocationLog.Record {
    fileprivate init(_ row: RevocationTable.Row, isLifted: Bool) {
        self.init(user: row.user, since: row.record.since, until: row.record.until, isLifted: isLifted)
    }
}
