import Glibc
import Locks
import RedisImport

/// Counts how often the user has asked the import to stop.
final class ImportStop: Sendable {
    private let requests = Lock(0)
    func request() { requests.withLock { $0 += 1 } }
    var count: Int { requests.withLock { $0 } }
}

/// One import from its beginning to its end: the loop that moves bytes between a source and a node.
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

    private enum Phase {
        /// Nothing has been imported yet.
        case beginning
        case loading
        /// The snapshot has been read, but its last keys are not acknowledged yet.
        case settling
        case following
    }

    private static let attempts = 5

    private let settings: Settings
    private let stop: ImportStop
    private let report: ImportReport
    private let target: ImportTarget
    private var source: any ImportInput
    private var reader: SourceReader
    private var translator: CommandTranslator
    private var snapshot: SnapshotWriter
    private var commands: CommandWriter
    private var lanes: [ImportSocket] = []
    private var follower: ImportSocket?
    private var phase = Phase.beginning
    private var progress: ImportProgress
    /// True if the nodes have keys that the next snapshot may not have.
    private var mustClear = false
    /// True if the cluster contains keys that this import has written.
    private var hasWritten = false
    private var needsInput = true
    private var lastSecond = 0.0
    /// When somebody last wrote to the source.
    private var lastWrite = ImportClock.now
    /// Tracks the replication offset that the source reports.
    private var probe: ImportProbe?
    /// The source's offset when the user asked to stop.
    private var goal: Int64?
    private var release = Release.later
    private var failures = 0
    private var backoff = SourceBackoff()
    private let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)

    /// Whether keys have their real expiries; see `HeldExpiry`.
    private enum Release {
        case later
        /// New commands carry their real expiries. Keys written before this offset may still have extended ones.
        case begun(Int64, ExpiryRelease)
        case done
    }

    private var isReleasing: Bool { if case .begun = release { true } else { false } }
    private var isReleased: Bool { if case .done = release { true } else { false } }

    init(_ settings: Settings, stop: ImportStop, report: ImportReport) throws(ImportFailure) {
        self.settings = settings
        self.stop = stop
        self.report = report
        target = try ImportTarget(settings.endpoints)
        progress = ImportProgress(source: settings.source.name)
        let found = try target.storedProgress()
        let count = try target.countKeys()
        if let found, found.source == progress.source {
            progress = found
            mustClear = true
            report.note("an import from \(progress.source) was interrupted: resuming")
        } else if found != nil || count > 0 {
            guard settings.replaces else {
                let what = found.map { "keys of an unfinished import from \($0.source)" } ?? "\(count) keys"
                throw .target("the cluster has \(what). To delete all its keys first: --replace")
            }
            mustClear = true
        }
        if mustClear, !settings.source.isServer {
            report.note("verifying \(progress.source) before deleting any keys")
            try settings.source.check(limit: settings.limit, stop)
        }
        (source, reader) = try settings.source.open(from: progress.position, limit: settings.limit)
        translator = CommandTranslator(holdsExpiries: progress.holdsExpiries, limit: settings.limit)
        translator.database = progress.database
        // An interrupted import may have written hash fields with expiries, so assume that it did.
        translator.hasFieldDeadlines = progress.holdsExpiries
        snapshot = SnapshotWriter(lanes: 0, holdsExpiries: false)
        commands = CommandWriter(mark: progress)
        if case .server(let endpoint) = settings.source { probe = ImportProbe(endpoint) }
    }

    deinit { buffer.deallocate() }

    /// Returns when everything is imported, or when the user has asked to stop.
    func run() throws(ImportFailure) {
        while true {
            do throws(ImportFailure) {
                while try !turn() {}
                try target.removeProgress()
                probe?.ask()
                return report.finish(snapshot, commands, missing: missing)
            } catch {
                do throws(ImportFailure) { try recover(from: error) } catch {
                    report.finish(snapshot, commands, missing: missing, failure: error.reason)
                    throw error
                }
            }
        }
    }

    /// Runs one iteration of the loop. Returns true when the import is done.
    private func turn() throws(ImportFailure) -> Bool {
        try takeEvents()
        try sendAndReceive()
        if phase == .settling, snapshot.isIdle { try beginFollowing() }
        let now = ImportClock.now
        if now - lastSecond >= 1 {
            lastSecond = now
            if settings.source.isServer { reader.acknowledge(commands.applied?.offset ?? 0) }
            probe?.ask()
            if isCaughtUp, reader.isReadingCommands { backoff.noteCaughtUp() }
            report.show(
                snapshot,
                commands,
                isFollowing: phase == .following,
                isReady: isCaughtUp && isReleased,
                behind: probe?.bytesBehind(commands.applied)
            )
        }
        return try isAtEnd(now)
    }

    // MARK: Bytes

    private func sendAndReceive() throws(ImportFailure) {
        do throws(ImportSocketError) {
            for (lane, socket) in lanes.enumerated() { try socket.send(&snapshot.lanes[lane].output) }
            try follower?.send(&commands.session.output)
        } catch {
            throw .targetLost(error.description)
        }
        // If the source is lost after its snapshot, the snapshot is complete nevertheless.
        let reads = needsInput && !source.isAtEnd && phase != .settling
        let isReady = reads && source.socket == nil || !needsInput && hasCapacity || isReleasing && commands.isAnswered
        var polled = (lanes + [follower].compactMap { $0 }).map { $0.request(reads: true) }
        if let socket = source.socket { polled.append(socket.request(reads: reads)) }
        poll(&polled, nfds_t(polled.count), isReady ? 0 : 50)
        for (lane, socket) in lanes.enumerated() {
            while let bytes = try received(socket) {
                do throws(TargetFailure) {
                    try snapshot.receive(bytes, lane: lane)
                } catch {
                    throw ImportFailure(error)
                }
            }
        }
        while let follower, let bytes = try received(follower) {
            do throws(TargetFailure) { try commands.receive(bytes) } catch { throw ImportFailure(error) }
        }
        guard phase != .settling else { return }
        try source.send(&reader.output)
        guard reads, let bytes = try source.receive(buffer) else { return }
        reader.feed(bytes)
        report.bytes += bytes.count
        needsInput = false
    }

    private func received(_ socket: ImportSocket) throws(ImportFailure) -> UnsafeRawBufferPointer? {
        do throws(ImportSocketError) {
            return try socket.receive(buffer)
        } catch {
            throw .targetLost(error.description)
        }
    }

    // MARK: Events

    private var hasCapacity: Bool {
        switch phase {
        case .beginning: true
        case .loading: snapshot.hasCapacity
        case .settling: false
        case .following: commands.hasCapacity
        }
    }

    private func takeEvents() throws(ImportFailure) {
        while hasCapacity {
            let event: SourceReader.Event?
            do throws(SourceError) { event = try reader.next() } catch { throw ImportFailure(error) }
            guard let event else {
                needsInput = true
                break
            }
            switch event {
            case .fullCopy: try beginLoading()
            case .resumed: try resume()
            case .record(let record):
                snapshot.write(record)
                if record == .end { phase = .settling }
            case .command(let words):
                // An AOF file may have no snapshot.
                if phase == .loading { try beginFollowing() }
                backoff.noteCommand()
                take(words)
            }
        }
        // Keys get their expiries back between two transactions.
        if phase == .following, commands.isAnswered { try releaseExpiries() }
        commands.flush()
    }

    private func take(_ words: [[UInt8]]) {
        if !commands.unknown.isEmpty { translator.unknown.formUnion(commands.unknown) }
        switch translator.translate(words, now: Int64(time(nil)) * 1000) {
        case .apply(let translated):
            commands.append(translated, database: translator.database)
            if !CommandTranslator.mayBeExpiry(words) { lastWrite = ImportClock.now }
        case .refused(let name): commands.refuse(name, words)
        case .ignored: break
        case .acknowledge: reader.acknowledge(commands.applied?.offset ?? 0)
        }
        commands.advance(
            to: reader.position,
            database: translator.database,
            isInTransaction: translator.isInTransaction
        )
    }

    // MARK: Phases

    private func beginLoading() throws(ImportFailure) {
        // The next file of an AOF.
        if phase == .following, !settings.source.isServer { return }
        if phase == .loading { try finishLanes() }
        progress = ImportProgress(source: settings.source.name)
        progress.holdsExpiries = settings.source.hasCommands
        if mustClear { try clearTarget() }
        try target.write(progress)
        mustClear = true
        hasWritten = true
        release = progress.holdsExpiries ? .later : .done
        follower = nil
        translator = CommandTranslator(holdsExpiries: progress.holdsExpiries, limit: settings.limit)
        snapshot = SnapshotWriter(lanes: 4, holdsExpiries: progress.holdsExpiries)
        lanes = []
        for lane in snapshot.lanes.indices {
            lanes.append(try connect())
            if let login = target.endpoint.login { snapshot.lanes[lane].send(login, nil) }
        }
        phase = .loading
    }

    /// Waits until no key is in flight, since it could otherwise arrive after the FLUSHALL.
    private func finishLanes() throws(ImportFailure) {
        phase = .settling
        while !snapshot.isIdle { try sendAndReceive() }
    }

    /// Called when the whole snapshot is stored. From here on, an interrupted import can resume.
    private func beginFollowing() throws(ImportFailure) {
        lanes = []
        progress.position = reader.position
        try target.write(progress)
        commands = CommandWriter(mark: progress)
        try connectFollower()
        phase = .following
        // The writes made during the snapshot have yet to arrive, so restart the idle timer.
        lastWrite = ImportClock.now
        report.note("the snapshot is loaded: \(snapshot.keys) keys")
    }

    /// The source resumes where the last connection, or the last import, left off.
    private func resume() throws(ImportFailure) {
        if phase == .beginning {
            try connectFollower()
            release = progress.holdsExpiries ? .later : .done
        }
        hasWritten = true
        phase = .following
    }

    private func connect() throws(ImportFailure) -> ImportSocket {
        do throws(ImportSocketError) {
            return try ImportSocket(target.endpoint)
        } catch {
            throw .targetLost(error.description)
        }
    }

    private func connectFollower() throws(ImportFailure) {
        follower = try connect()
        if let login = target.endpoint.login { commands.session.send(login, .preparation) }
    }

    private var hasFieldDeadlines: Bool { snapshot.hasFieldDeadlines || translator.hasFieldDeadlines }

    /// Once the import has caught up, restores the real expiries of the next batch of keys.
    private func releaseExpiries() throws(ImportFailure) {
        switch release {
        case .later where isCaughtUp:
            translator.holdsExpiries = false
            release = .begun(reader.position?.offset ?? 0, ExpiryRelease(includesFields: hasFieldDeadlines))
        case .begun(let offset, var walk):
            let hasReached = reader.position == nil ? commands.isIdle : commands.applied?.offset ?? 0 >= offset
            guard hasReached else { return }
            let isDone = try target.advance(&walk, written: commands.commands)
            release = .begun(offset, walk)
            guard isDone else { return }
            commands.mark.holdsExpiries = false
            release = .done
        default: break
        }
    }

    // MARK: The end

    /// True if the cluster has everything except the source's most recent writes.
    private var isCaughtUp: Bool {
        guard phase == .following, needsInput else { return false }
        guard settings.source.isServer else { return source.isAtEnd && source.isLast && commands.isIdle }
        return probe?.bytesBehind(commands.applied) ?? 0 < 1 << 20
    }

    /// The bytes that the source has written since the last imported command.
    private var missing: Int {
        let behind = probe?.bytesBehind(commands.applied) ?? 0
        // A server that nobody writes to still sends PING.
        return behind < 64 ? 0 : behind
    }

    private func isAtEnd(_ now: Double) throws(ImportFailure) -> Bool {
        guard settings.source.isServer else { return try isFileAtEnd() }
        guard stop.count > 0 else {
            guard let seconds = settings.idleSeconds, now - lastWrite >= seconds else { return false }
            // A source only counts as idle while it is connected.
            guard reader.isReadingCommands, isReleased, isCaughtUp, commands.isIdle else { return false }
            // The last probe may predate the last write.
            probe?.ask()
            return missing == 0
        }
        guard phase == .following else { throw .source("the import was stopped before all keys were copied") }
        if goal == nil {
            probe?.ask()
            goal = probe?.offset ?? reader.position?.offset ?? 0
            report.note("finishing once everything that the source has sent so far is imported")
        }
        guard let applied = commands.applied?.offset, applied >= goal ?? 0, isReleased else {
            return stop.count > 1
        }
        return true
    }

    private func isFileAtEnd() throws(ImportFailure) -> Bool {
        guard stop.count == 0 else { throw .source("the import was stopped before all keys were copied") }
        guard source.isAtEnd, needsInput, phase != .settling else { return false }
        // The first file of an AOF is empty if the server has begun without keys.
        if phase == .following || phase == .beginning, reader.isAtBoundary, try source.openNext() {
            reader = SourceReader(limit: settings.limit)
            translator.database = 0
            return false
        }
        guard phase == .following else { throw .source("the file ends too early") }
        if !reader.isAtBoundary || commands.openCount > 0 { report.isTruncated = true }
        return commands.isIdle && isReleased
    }

    // MARK: Lost connections

    private func recover(from failure: ImportFailure) throws(ImportFailure) {
        do throws(ImportFailure) {
            switch failure {
            case .source(let reason) where phase == .following && !settings.source.isServer:
                try drain()
                report.note("the import is incomplete: the cluster keeps the commands that were read")
                throw .source(reason)
            case .source, .target: throw failure
            case .sourceLost(let reason): try findSource(reason)
            case .targetLost(let reason) where phase == .following: try findTarget(reason)
            case .targetLost(let reason), .mustRestart(let reason):
                failures += 1
                guard failures < ImportRun.attempts else { throw .target(reason) }
                report.note("\(reason): restarting the import")
                try findTarget(nil)
                phase = .beginning
                lanes = []
                follower = nil
                try findSource(nil)
            }
        } catch {
            // The next node may be unable to tell which commands took effect.
            if case .targetLost = failure, case .mustRestart = error { return try recover(from: error) }
            rollBack()
            throw error
        }
    }

    /// Reconnects to the source. If `reason` is nil, the import restarts from scratch.
    private func findSource(_ reason: String?) throws(ImportFailure) {
        let isFollowing = phase == .following && reason != nil
        if let reason {
            report.note("lost the connection to the source: \(reason)")
            switch backoff.connectionLost(reason, wasFullSync: reader.isFullSync) {
            case .giveUp(let text): try giveUp(text, isFollowing: isFollowing)
            case .retry(let seconds):
                let end = ImportClock.now + seconds
                while ImportClock.now < end, stop.count == 0 { usleep(50_000) }
            }
        }
        let position = isFollowing ? reader.position : phase == .beginning && reason != nil ? progress.position : nil
        let end = ImportClock.now + settings.timeout
        while ImportClock.now < end, stop.count == 0 {
            do throws(ImportFailure) {
                (source, reader) = try settings.source.open(from: position, limit: settings.limit)
                needsInput = true
                return
            } catch {
                guard case .sourceLost = error else { throw error }
                usleep(500_000)
            }
        }
        try giveUp("the source has stopped responding", isFollowing: isFollowing)
    }

    private func giveUp(_ reason: String, isFollowing: Bool) throws(ImportFailure) -> Never {
        guard isFollowing else { throw .source(reason) }
        try drain()
        throw .source(
            "\(reason). Everything that it sent was imported and is usable. If the source "
                + "returns, the same command resumes from here"
        )
    }

    /// Applies the commands that were received before the source disappeared.
    private func drain() throws(ImportFailure) {
        probe = nil
        needsInput = true
        while !commands.isIdle { try exchangeCommands() }
        translator.holdsExpiries = false
        var walk = ExpiryRelease(includesFields: hasFieldDeadlines)
        while try !target.advance(&walk, written: 0) {}
        progress = commands.mark
        progress.position = commands.applied
        progress.holdsExpiries = false
        try target.write(progress)
    }

    private func exchangeCommands() throws(ImportFailure) {
        commands.flush()
        do throws(ImportSocketError) { try follower?.send(&commands.session.output) } catch {
            throw .target(error.description)
        }
        var polled = [follower].compactMap { $0?.request(reads: true) }
        poll(&polled, nfds_t(polled.count), 50)
        while let follower, let bytes = try received(follower) {
            do throws(TargetFailure) { try commands.receive(bytes) } catch { throw ImportFailure(error) }
        }
    }

    /// Reconnects to any node, and reads the import's progress from it.
    private func findTarget(_ reason: String?) throws(ImportFailure) {
        if let reason { report.note("lost the connection to a node: \(reason)") }
        let end = ImportClock.now + settings.timeout
        while true {
            do throws(ImportFailure) {
                try target.reconnect()
                let found = try target.storedProgress()
                guard reason != nil else { return }
                do throws(TargetFailure) { try commands.reconnect(found: found) } catch { throw ImportFailure(error) }
                return try connectFollower()
            } catch {
                if case .mustRestart = error { throw error }
                guard ImportClock.now < end, stop.count < 2 else { throw error }
                usleep(500_000)
            }
        }
    }

    /// Deletes all keys, and the function libraries that the last snapshot created.
    private func clearTarget() throws(ImportFailure) {
        _ = try target.ask("FLUSHALL")
        // The node may have refused one of them, or have lost its answer.
        for name in snapshot.libraries { _ = try? target.ask("FUNCTION", "DELETE", name) }
    }

    /// Rolls back an import that failed before its snapshot was complete.
    private func rollBack() {
        guard hasWritten, phase != .following else { return }
        do throws(ImportFailure) {
            if phase == .loading { try finishLanes() }
            try clearTarget()
            report.note("the cluster has no keys: the partial import was deleted")
        } catch {
            report.note("some imported keys remain: run the same command to delete them and start over")
        }
    }
}
