import Glibc
import RESP
import RedisImport

/// The main loop of `vencejo export --follow`. It copies each key that changes in the *source*, a Vencejo cluster, to
/// the *target*, a Redis or Valkey server. Applications that have moved to Vencejo can then *go back*: switch to the
/// target, and find their current data there.
///
/// A *pass* finds the changes that the source has not reported: it copies every key of the source, and then removes the
/// keys that only the target has. A pass runs at the start, after every interruption, and whenever the export loses
/// track of the changed keys. Reported changes are still copied during a pass.
final class FollowRun {
    private enum Pass {
        /// Scans the source. Holds the databases that are left, and the SCAN cursor in the first of them.
        case copying([Int], cursor: String)
        /// Scans the target in the same way, for keys that the source lacks.
        case pruning([Int], cursor: String)
        case complete
    }

    /// For how many seconds a server may be unreachable. A longer outage ends the export. If the source is down for
    /// that long, applications may have gone back to the target, and resuming would overwrite their writes.
    private static let timeout = 60.0
    /// Once this many changed keys are waiting, the export forgets them and begins a pass, which is cheaper.
    private static let changesMax = 1_000_000

    private let endpoints: [RedisEndpoint]
    private let stop: ImportStop
    private let report: FollowReport
    private let target: FollowTarget
    private var source: FollowSource
    private var pass = Pass.complete
    private var changed = ChangedKeys()
    /// The numbers of the databases that have had keys in the source or the target.
    private var databases: Set<Int> = []
    /// The source's FUNCTION DUMP, as last copied to the target. Nil makes the next `check` copy it.
    private var functions: [UInt8]?
    private var lastChange = ImportClock.now
    private var lastCheck = 0.0
    private var wasStandby = false

    init(
        from endpoints: [RedisEndpoint],
        to endpoint: RedisEndpoint,
        replaces: Bool,
        _ stop: ImportStop,
        _ report: FollowReport
    ) throws(FollowFailure) {
        self.endpoints = endpoints
        self.stop = stop
        self.report = report
        source = try FollowSource.connect(endpoints)
        target = try FollowTarget(endpoint, replaces: replaces)
    }

    /// Copies until the user asks to stop. Copying then goes on for up to 10 seconds, so that the target can catch up,
    /// unless the user asks again. Returns whether the source and the target were equal at the end.
    func run() throws(FollowFailure) -> Bool {
        try beginPass()
        var stoppedAt: Double?
        while true {
            if stop.count > 0 { stoppedAt = stoppedAt ?? ImportClock.now }
            do throws(FollowFailure) {
                let isEqual = try turn()
                if let stoppedAt, isEqual || stop.count > 1 || ImportClock.now - stoppedAt > 10 { return isEqual }
            } catch {
                guard case .interrupted(let reason) = error else { throw error }
                try recover(from: reason)
            }
        }
    }

    /// Copies one batch of changed keys, advances the pass, and calls `check` at most twice a second. Returns true only
    /// if that check has found both sides equal.
    private func turn() throws(FollowFailure) -> Bool {
        try takeChanges()
        let start = ImportClock.now
        let keys = changed.take(at: start)
        // A change names its key, but not its database. Fetching the key counts after `takeChanges` ensures that
        // `databases` includes a database whose first key is among these changes.
        let counts = try source.client.keyCounts()
        databases.formUnion(counts.keys)
        // The write is sent even without keys, because it also checks that no other client has written to the target.
        var writes = GuardedWrites()
        let sizes = keys.isEmpty ? [:] : try source.read(keys, in: databases.sorted(), into: &writes)
        try target.write(writes)
        if !keys.isEmpty { changed.noteCopied(sizes, from: start, to: ImportClock.now) }
        report.copied += keys.count
        if changed.count < 10_000 { try advancePass() }
        if keys.isEmpty, case .complete = pass { usleep(20_000) }
        guard ImportClock.now - lastCheck >= 0.5 else { return false }
        return try check(counts)
    }

    private func takeChanges() throws(FollowFailure) {
        guard let keys = source.takeChanges(), changed.count < FollowRun.changesMax else { return try beginPass() }
        let now = ImportClock.now
        for key in keys { changed.add(key, at: now) }
        if !keys.isEmpty { lastChange = now }
    }

    /// Copies the Redis functions if they have changed, and shows the progress. Returns whether both sides count as
    /// equal: the source is not a standby, no pass or key is pending, no key has changed for a second, and the target
    /// has as many keys in each database as the source (`counts`).
    private func check(_ counts: [Int: Int]) throws(FollowFailure) -> Bool {
        let dump = try source.client.require("FUNCTION", "DUMP").bytes ?? []
        try target.check()
        if dump != functions { try target.replaceFunctions(with: dump) }
        functions = dump
        try takeChanges()
        lastCheck = ImportClock.now
        let isScanningAllKeys = if case .complete = pass { false } else { true }
        let isStandby = try source.isStandby()
        if !exchange(&wasStandby, with: isStandby), isStandby {
            report.note("the source is a standby, which may lag: follow the primary before you go back")
        }
        let isQuiet = !isStandby && !isScanningAllKeys && changed.count == 0 && lastCheck - lastChange >= 1
        let isEqual = if isQuiet { try target.keyCounts() == withoutBookkeepingKey(counts) } else { false }
        report.show(
            waiting: changed.count,
            lag: changed.lag(at: lastCheck),
            isScanningAllKeys: isScanningAllKeys,
            isEqual: isEqual
        )
        return isEqual
    }

    /// Leaves the export's bookkeeping key (`GuardedWrites.record`) out of the source's key counts. The source has that
    /// key if it was imported from the target of an earlier export.
    private func withoutBookkeepingKey(_ counts: [Int: Int]) throws(FollowFailure) -> [Int: Int] {
        var counts = counts
        counts[0, default: 0] -= Int(try source.client.require("EXISTS", GuardedWrites.record).number ?? 0)
        return counts.filter { $0.value > 0 }
    }

    // MARK: Passes

    private func beginPass() throws(FollowFailure) {
        changed = ChangedKeys()
        functions = nil
        lastChange = ImportClock.now
        let own = try source.client.keyCounts().keys.sorted()
        databases.formUnion(own + (try target.keyCounts().keys))
        pass = .copying(own, cursor: "0")
    }

    private func advancePass() throws(FollowFailure) {
        switch pass {
        case .complete: break
        case .copying([], _): pass = .pruning(databases.sorted(), cursor: "0")
        case .pruning([], _): pass = .complete
        case .copying(let left, let cursor):
            let page = try source.client.scan(left[0], from: cursor)
            for key in page.keys { changed.add(key, at: ImportClock.now) }
            pass = .copying(page.next == nil ? Array(left.dropFirst()) : left, cursor: page.next ?? "0")
        case .pruning(let left, let cursor):
            let page = try target.client.scan(left[0], from: cursor)
            let found = try source.client.require(page.keys.map { [Array("EXISTS".utf8), $0] }, in: left[0])
            for (key, reply) in zip(page.keys, found) where reply.number == 0 { changed.add(key, at: ImportClock.now) }
            pass = .pruning(page.next == nil ? Array(left.dropFirst()) : left, cursor: page.next ?? "0")
        }
    }

    /// Reconnects to both servers and begins a new pass. Fails if that takes more than `timeout` seconds.
    private func recover(from reason: String) throws(FollowFailure) {
        report.note("interrupted by \(reason)")
        let (end, known) = (ImportClock.now + FollowRun.timeout, source.clusterID)
        while true {
            do throws(FollowFailure) {
                try target.reconnect()
                source = try FollowSource.connect(endpoints)
                guard source.clusterID == known else {
                    throw .fatal("the cluster was restored or replaced, so its keys may be older than the target's")
                }
                return try beginPass()
            } catch {
                guard case .interrupted(let reason) = error else { throw error }
                guard ImportClock.now < end, stop.count == 0 else { throw .fatal(reason) }
                usleep(200_000)
            }
        }
    }
}
