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
///
/// Both sides count as *equal* once nobody has written to the source for a second, and a `Comparison` has found no
/// difference since. Keys go on expiring after the last write, which does not count as writing.
final class FollowRun {
    private enum Pass {
        /// Scans the source. Holds the databases that are left, and the SCAN cursor in the first of them.
        case copying([Int], cursor: String)
        /// Scans the target in the same way, for keys that the source lacks.
        case pruning([Int], cursor: String)
        case complete
    }

    /// Ends a comparison that is no longer wanted.
    private struct Abandoned: Error {}

    /// By how many milliseconds the clock of the node that is asked may lag behind that of a key's owner.
    private static let clockSlack: Int64 = 1000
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
    /// When the export last copied a write, or was in a pass.
    private var lastWrite = ImportClock.now { didSet { report.comparison = nil } }
    /// When the last turn began. Its first round trip has fetched the reports that the node had sent by then.
    private var lastTurn = ImportClock.now
    /// All reports that the node sent before this time have been added to `changed`.
    private var heardUntil = ImportClock.now
    private var isComparing = false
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
        do { try ImportTarget(endpoints).requireRealExpiries() } catch { throw .fatal(error.reason) }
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
                let hasChecked = try turn()
                if hasChecked, isQuiet, report.comparison == nil { try compare() }
                guard let stoppedAt else { continue }
                if hasChecked, isEqual, hasCopiedAll(before: stoppedAt) { return true }
                if stop.count > 1 || !isQuiet && ImportClock.now - stoppedAt > 10 { return false }
            } catch {
                guard case .interrupted(let reason) = error else { throw error }
                try recover(from: reason)
            }
        }
    }

    /// Between turns, all changes that were reported before this time have been copied.
    private var copiedUntil: Double { heardUntil - changed.lag(at: heardUntil) }

    /// A standby is never quiet, because it may lack its primary's last writes.
    private var isQuiet: Bool { !wasStandby && copiedUntil - lastWrite >= 1 }
    private var isEqual: Bool { isQuiet && report.comparison != nil }

    /// The node reports a change a moment after it has happened.
    private func hasCopiedAll(before time: Double) -> Bool { copiedUntil >= time + 0.2 }

    /// Copies one batch of changed keys, advances the pass, and calls `check` at most twice a second. Returns true if
    /// it has done so.
    ///
    /// - Parameter waits: pause if there is nothing to do.
    @discardableResult
    private func turn(waits: Bool = true) throws(FollowFailure) -> Bool {
        try takeChanges()
        let start = ImportClock.now
        lastTurn = start
        let keys = changed.take(at: start)
        // A change names its key, but not its database. Fetching the key counts after `takeChanges` ensures that
        // `databases` includes a database whose first key is among these changes.
        databases.formUnion(try source.client.keyCounts().keys)
        // The write is sent even without keys, because it also checks that no other client has written to the target.
        var writes = GuardedWrites()
        let sizes = keys.isEmpty ? [:] : try source.read(keys, in: databases.sorted(), into: &writes)
        let time = keys.isEmpty ? 0 : try source.client.readTime() + FollowRun.clockSlack
        let hasNews = target.hasNews(writes, at: time)
        try target.write(writes)
        if !keys.isEmpty { changed.noteCopied(sizes, from: start, to: ImportClock.now) }
        report.copied += keys.count
        if hasNews || isInPass { lastWrite = ImportClock.now }
        if changed.count < 10_000 { try advancePass() }
        if waits, keys.isEmpty, !isInPass { usleep(20_000) }
        guard ImportClock.now - lastCheck >= 0.5 else { return false }
        try check()
        return true
    }

    private func takeChanges() throws(FollowFailure) {
        guard let keys = source.client.takeChangedKeys(), changed.count < FollowRun.changesMax else {
            return try beginPass()
        }
        for key in keys { changed.add(key, at: heardUntil) }
        heardUntil = lastTurn
    }

    /// Copies the Redis functions if they have changed, and shows the progress.
    private func check() throws(FollowFailure) {
        let dump = try source.client.require("FUNCTION", "DUMP").bytes ?? []
        try target.check()
        if dump != functions { try target.replaceFunctions(with: dump) }
        functions = dump
        lastCheck = ImportClock.now
        let isStandby = try source.isStandby()
        if !exchange(&wasStandby, with: isStandby), isStandby {
            report.note("the source is a standby, which may lag: follow the primary before you go back")
        }
        report.show(
            waiting: changed.count,
            lag: changed.lag(at: lastCheck),
            isScanningAllKeys: isInPass,
            isComparing: isComparing,
            isEqual: isEqual
        )
    }

    /// Compares both sides while copying goes on, and gives up if somebody writes. Throws if they differ.
    private func compare() throws(FollowFailure) {
        isComparing = true
        defer { isComparing = false }
        func step(waits: Bool) throws {
            try turn(waits: waits)
            guard isQuiet, stop.count < 2 else { throw Abandoned() }
        }
        func catchUp() throws -> Set<[UInt8]> {
            let start = ImportClock.now
            while !hasCopiedAll(before: start) { try step(waits: true) }
            return []
        }
        let (old, new) = (source.client.keys(called: "the cluster"), target.client.keys(called: "the target"))
        do {
            let result = try Comparison.run(source: old, target: new, catchUp: catchUp) { try step(waits: false) }
            // A write, on either side, would explain a difference.
            if result.failure != nil { _ = try catchUp() }
            report.comparison = result
        } catch is Abandoned {
            return
        } catch {
            throw error as? FollowFailure ?? .fatal("\(error)")
        }
        if let failure = report.comparison?.failure { throw .fatal(failure) }
    }

    // MARK: Passes

    private var isInPass: Bool { if case .complete = pass { false } else { true } }

    private func beginPass() throws(FollowFailure) {
        changed = ChangedKeys()
        functions = nil
        lastWrite = ImportClock.now
        let own = try source.client.keyCounts().keys.sorted()
        databases.formUnion(own + (try target.client.keyCounts().keys))
        pass = .copying(own, cursor: "0")
    }

    private func advancePass() throws(FollowFailure) {
        switch pass {
        case .complete: break
        case .copying([], _): pass = .pruning(databases.sorted(), cursor: "0")
        case .pruning([], _): pass = .complete
        case .copying(let left, let cursor):
            let page = try source.client.scan(left[0], from: cursor)
            for key in page.keys { changed.add(key, at: heardUntil) }
            pass = .copying(page.next == nil ? Array(left.dropFirst()) : left, cursor: page.next ?? "0")
        case .pruning(let left, let cursor):
            let page = try target.client.scan(left[0], from: cursor)
            let found = try source.client.require(page.keys.map { [Array("EXISTS".utf8), $0] }, in: left[0])
            for (key, reply) in zip(page.keys, found) where reply.number == 0 { changed.add(key, at: heardUntil) }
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
