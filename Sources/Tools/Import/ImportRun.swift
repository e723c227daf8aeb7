import Glibc
import RedisImport

/// One import from its beginning to its end. It drives an `ImportFeed` for each source server until it is told to
/// finish. Then it catches up, gives the keys their real expiries, and compares the cluster with the source.
final class ImportRun {
    struct Settings {
        var source: ImportSource
        var endpoints: [RedisEndpoint]
        var replaces = false
        /// The import finishes when the source has been idle for this many seconds.
        var idleSeconds: Double?
        /// The largest argument of a command. 4 MiB is what nodes accept by default.
        var limit = (4 << 20) - 1024
        /// How many seconds to wait for an unreachable source or node.
        var timeout = 60.0
    }

    /// How often the import catches up before it accepts that the source's writers have not stopped.
    private static let rounds = 5

    private let settings: Settings
    private let stop: ImportStop
    private let report: ImportReport
    private let target: ImportTarget
    private let ledger: ImportLedger
    /// Nil unless the source is a Redis Cluster.
    private let cluster: SourceCluster?
    private let feeds: [ImportFeed]
    private var lastSecond = 0.0
    /// The sum of the feeds' writes, and when it last grew.
    private var lastWrite = (count: 0, time: ImportClock.now)
    /// True once all snapshots have been loaded. A request to stop then also waits for one that is loaded again.
    private var hasFollowed = false
    /// True once the feeds are closed.
    private var isClosed = false
    private var holdsExpiries: Bool
    private let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)

    init(_ settings: Settings, stop: ImportStop, report: ImportReport) throws(ImportFailure) {
        self.settings = settings
        self.stop = stop
        self.report = report
        holdsExpiries = settings.source.hasCommands
        target = try ImportTarget(settings.endpoints)
        cluster = if case .server(let endpoint) = settings.source { try SourceCluster(endpoint) } else { nil }
        ledger = try ImportLedger(target, settings, layout: cluster?.layout, report: report)
        if ledger.mustClear, !settings.source.isServer {
            report.note("verifying \(settings.source.name) before deleting any keys")
            try settings.source.check(limit: settings.limit, stop)
        }
        let context = ImportFeed.Context(settings: settings, stop: stop, report: report, target: target, ledger: ledger)
        let sources = cluster?.masters.map { ImportSource.server($0) } ?? [settings.source]
        if cluster != nil { report.noteCluster(masters: sources.map(\.name)) }
        var feeds: [ImportFeed] = []
        for (index, source) in sources.enumerated() {
            feeds.append(try ImportFeed(source, index: index, share: cluster?.layout.masters[index].share, context))
        }
        self.feeds = feeds
    }

    deinit { buffer.deallocate() }

    /// Returns when everything is imported and compared. `report` then knows whether the result is complete.
    func run() throws(ImportFailure) {
        do throws(ImportFailure) {
            try copy()
            try finish()
        } catch {
            let failure = windUp(after: error)
            report.finish(tally, failure: failure.reason)
            throw failure
        }
    }

    // MARK: Turns

    private var writes: Int { feeds.reduce(0) { $0 + $1.writes } }

    private var tally: ImportReport.Tally {
        ImportReport.Tally(snapshots: feeds.map(\.snapshot), commands: feeds.map(\.commands))
    }

    /// Moves the bytes that are there. If there are none, and `waits` is true, it waits a little for more.
    private func turn(waits: Bool = true) throws(ImportFailure) {
        for feed in feeds { try feed.advance() }
        var polled = feeds.flatMap(\.requests)
        poll(&polled, nfds_t(polled.count), !waits || feeds.contains(where: \.isReady) ? 0 : 50)
        for feed in feeds { try feed.receive(buffer) }
        hasFollowed = hasFollowed || feeds.allSatisfy(\.isFollowing)
        let now = ImportClock.now
        if writes != lastWrite.count { lastWrite = (writes, now) }
        guard now - lastSecond >= 1 else { return }
        if !isClosed { try watchSource() }
        let lags = feeds.compactMap(\.bytesBehind)
        report.show(
            tally,
            isFollowing: feeds.allSatisfy(\.isFollowing),
            isReady: settings.source.isServer && feeds.allSatisfy(\.isCaughtUp),
            behind: lags.count == feeds.count ? lags.reduce(0, +) : nil
        )
        // A server that does not answer takes its time, which must leave a second for the others.
        lastSecond = ImportClock.now
    }

    private func watchSource() throws(ImportFailure) {
        for feed in feeds { feed.tick() }
        guard let cluster else { return }
        try cluster.refresh()
        for (feed, master) in zip(feeds, cluster.masters) { feed.follow(master: master) }
    }

    /// Returns when the import is to finish.
    private func copy() throws(ImportFailure) {
        while stop.count == 0 {
            try turn()
            guard settings.source.isServer else {
                if try feeds[0].hasReadAllFiles() { return }
                continue
            }
            // A source only counts as idle while it is connected.
            guard let seconds = settings.idleSeconds, ImportClock.now - lastWrite.time >= seconds else { continue }
            if feeds.allSatisfy(\.isCaughtUp), try catchUp() { return }
        }
        guard settings.source.isServer else { throw ImportRun.stoppedEarly }
        report.note("finishing once everything that the source has sent so far is imported")
        _ = try catchUpWithWriters()
    }

    private static let stoppedEarly = ImportFailure.source("the import was stopped before all keys were copied")

    /// Imports everything that the source has written by now. Returns true if that was nothing but expiry.
    private func catchUp() throws(ImportFailure) -> Bool {
        let before = writes
        for feed in feeds { feed.resetGoal() }
        while feeds.count(where: { !$0.hasReachedGoal() }) > 0 {
            guard stop.count < (hasFollowed ? 2 : 1) else { throw ImportRun.stoppedEarly }
            try turn()
        }
        return writes == before
    }

    /// Catches up until nothing more has been written, and then returns true. Returns false if the writers go on, but
    /// the import is less than a second behind them.
    private func catchUpWithWriters() throws(ImportFailure) -> Bool {
        for round in 1... {
            let start = ImportClock.now
            if try catchUp() { return true }
            if round >= ImportRun.rounds, ImportClock.now - start < 1 { break }
        }
        return false
    }

    /// Returns once the nodes have answered everything that was taken from the source.
    private func settle() throws(ImportFailure) {
        for feed in feeds { feed.isPaused = true }
        defer { for feed in feeds { feed.isPaused = false } }
        while !feeds.allSatisfy(\.isIdle) {
            // The second request to stop still restores the expiries. The third is for a node that does not answer.
            guard stop.count < 3 else { throw .target("the import was stopped while it waited for a node") }
            try turn()
        }
    }

    // MARK: The end

    private func finish() throws(ImportFailure) {
        let writesBefore = writes
        try releaseExpiries()
        report.note("comparing the cluster with the source")
        var comparison = ComparisonResult()
        try withAnyNode { () throws(ImportFailure) in comparison = try compare() }
        let isQuiet = try catchUpWithWriters()
        try cluster?.verify()
        close()
        try settle()
        try withAnyNode { () throws(ImportFailure) in try ledger.remove() }
        if !isQuiet { for feed in feeds { feed.probe?.readOffset() } }
        // A server that nobody writes to still sends PING.
        let missing = isQuiet ? 0 : feeds.compactMap(\.bytesBehind).filter { $0 >= 64 }.reduce(0, +)
        report.finish(tally, comparison: comparison, lateWrites: writes - writesBefore, missing: missing)
    }

    /// Gives all keys their real expiries; see `HeldExpiry`.
    private func releaseExpiries() throws(ImportFailure) {
        while feeds.count(where: { !$0.stopHoldingExpiries() }) > 0 { try turn() }
        try settle()
        guard holdsExpiries else { return }
        report.note("restoring the expiry times")
        try withAnyNode { () throws(ImportFailure) in
            try settle()
            try ledger.noteRelease(feeds.map(\.progress))
            var walk = ExpiryRelease(includesFields: feeds.contains(where: \.hasFieldDeadlines))
            while try !target.advance(&walk, written: writes) {
                try turn(waits: false)
                try settle()
            }
        }
        holdsExpiries = false
    }

    private func compare() throws(ImportFailure) -> ComparisonResult {
        let source: any ComparedSide
        if settings.source.isServer {
            let layout = cluster?.layout
            source = ServerKeys("the source", servers: feeds.map(ImportRun.questions)) { layout?.master(of: $0) ?? 0 }
        } else if let keys = feeds[0].fileKeys {
            source = keys
        } else {
            var result = ComparisonResult()
            result.unchecked = [
                "counts, values and deadlines, because an AOF has commands, and no result to compare with"
            ]
            return result
        }
        do {
            var result = try Comparison.run(source: source, target: target.keys(hiding: ledger.keys)) {
                _ = try self.catchUp()
                return []
            } step: {
                guard self.stop.count < 2 else { throw ImportFailure.source("the comparison was stopped") }
                try self.turn(waits: false)
            }
            if source.isFile { result.unchecked.append("what the old server has stored since it wrote the file") }
            return result
        } catch {
            throw error as? ImportFailure ?? .target("\(error)")
        }
    }

    /// Asks the server of a feed, with a second attempt over a new connection.
    private static func questions(_ feed: ImportFeed) -> ServerKeys.Server {
        { commands in
            guard let probe = feed.probe else { preconditionFailure("a server has a probe") }
            if let replies = try? probe.ask(commands, seconds: 30) { return replies }
            do { return try probe.ask(commands, seconds: 30) } catch {
                throw Unanswered("\(probe.endpoint.name): \(error)")
            }
        }
    }

    /// Repeats `work` on another node if its node fails.
    private func withAnyNode(_ work: () throws(ImportFailure) -> Void) throws(ImportFailure) {
        do { try work() } catch {
            guard case .targetLost(let reason) = error else { throw error }
            report.note("lost the connection to a node: \(reason)")
            try target.reconnect(within: settings.timeout, stop, then: work)
        }
    }

    private func close() {
        isClosed = true
        for feed in feeds { feed.close() }
    }

    // MARK: Failures

    /// Leaves the cluster with a usable copy, or without keys. Returns the failure, with what the user needs to know.
    private func windUp(after failure: ImportFailure) -> ImportFailure {
        close()
        guard feeds.contains(where: \.hasWritten) else { return failure }
        guard feeds.allSatisfy(\.isWhole) else {
            rollBack()
            return failure
        }
        if case .source(let reason) = failure, (try? releaseExpiries()) != nil {
            return .source("\(reason). \(ImportLedger.startingOver)")
        }
        if holdsExpiries { report.note("the imported keys do not expire until the same command has run to its end") }
        return failure
    }

    private func rollBack() {
        // Nothing may be in flight, since it could otherwise arrive after the FLUSHALL.
        let end = ImportClock.now + settings.timeout
        while !feeds.allSatisfy(\.isAnswered), ImportClock.now < end, stop.count < 2 { try? turn() }
        do throws(ImportFailure) {
            try ledger.clear(feeds.reduce([]) { $0.union($1.libraries) })
            report.note("the cluster has no keys: the partial import was deleted")
        } catch {
            report.note("some imported keys remain: run the same command to delete them and start over")
        }
    }
}
