import Glibc
import RedisImport

/// Moves the keys of one source to the cluster: those of a server, of a series of files, or of one master of a Redis
/// Cluster. It loads a snapshot and then applies commands, and recovers on its own from lost connections.
final class ImportFeed {
    /// What the feeds of an import share.
    struct Context {
        let settings: ImportRun.Settings
        let stop: ImportStop
        let report: ImportReport
        let target: ImportTarget
        let ledger: ImportLedger
    }

    private enum Phase: Equatable {
        /// Waits for the source to resume, or to send a snapshot.
        case beginning
        /// A snapshot is arriving. Whatever is in flight must be answered before the former keys are deleted.
        case preparing
        /// Deletes the former keys of this master's slots. Holds the databases that are left, and the cursor.
        case sweeping([Int], cursor: String)
        case loading
        /// The snapshot has been read, but its last keys are not acknowledged yet.
        case settling
        case following
    }

    private static let attempts = 5

    private(set) var snapshot = SnapshotWriter(lanes: 0, holdsExpiries: false)
    private(set) var commands: CommandWriter
    /// What the snapshot of a file holds. Nil for a server, and once commands have followed the snapshot.
    private(set) var fileKeys: FileKeys?
    /// Counts the source's writes and snapshots, but not the deletions that expiry may have caused.
    private(set) var writes = 0
    /// True if this run has changed the cluster's keys, or has taken over from an interrupted one.
    private(set) var hasWritten = false
    /// While true, nothing more is taken from the source.
    var isPaused = false
    private let index: Int
    /// Nil unless the source is a master of a Redis Cluster.
    private let share: SlotShare?
    private let context: Context
    private let connection: SourceConnection
    private var translator: CommandTranslator
    private var lanes: [ImportSocket] = []
    private var follower: ImportSocket?
    private var phase = Phase.beginning
    /// Where the source is asked to resume in the phase `beginning`.
    private var start: ReplicationPosition?
    private var formerLibraries: Set<String> = []
    /// True once keys are to get their real expiries; see `HeldExpiry`.
    private var isEnding = false
    /// The offset that `hasReachedGoal` waits for, and since when it has been asking for one.
    private var goal: (offset: Int64?, since: Double)?
    private var failures = 0

    init(_ source: ImportSource, index: Int, share: SlotShare?, _ context: Context) throws(ImportFailure) {
        self.index = index
        self.share = share
        self.context = context
        let mark = context.ledger.marks[index]
        start = mark.position
        connection = try SourceConnection(source, from: start, context.settings)
        commands = CommandWriter(mark: mark)
        translator = CommandTranslator(holdsExpiries: mark.holdsExpiries, limit: context.settings.limit)
        translator.database = mark.database
        // An interrupted import may have written hash fields with expiries, so assume that it did.
        translator.hasFieldDeadlines = mark.holdsExpiries
    }

    var isFollowing: Bool { phase == .following }
    /// True if the cluster has all keys of the source as of some moment.
    var isWhole: Bool { isFollowing || phase == .beginning && start != nil }
    /// True if nothing is queued or in flight.
    var isIdle: Bool { areLanesIdle && commands.isIdle }
    /// True if nothing is in flight.
    var isAnswered: Bool { areLanesIdle && commands.session.isIdle }
    /// An AOF without a snapshot closes the lanes before their logins are answered.
    private var areLanesIdle: Bool { lanes.isEmpty || snapshot.isIdle }
    var hasFieldDeadlines: Bool { snapshot.hasFieldDeadlines || translator.hasFieldDeadlines }
    /// The function libraries that the snapshots have created.
    var libraries: Set<String> { formerLibraries.union(snapshot.libraries) }
    /// Nil for files.
    var probe: ImportProbe? { connection.probe }
    /// The bytes that the source had written beyond the last imported command when it was last asked.
    var bytesBehind: Int? { probe?.bytesBehind(commands.applied) }

    /// True if the cluster has everything except the source's most recent writes.
    var isCaughtUp: Bool {
        isFollowing && connection.isStreaming && connection.needsInput && bytesBehind ?? 0 < 1 << 20
    }

    var progress: ImportProgress {
        var mark = commands.mark
        mark.position = commands.applied
        return mark
    }

    // MARK: Turns

    /// Takes what the source has sent, and sends it on.
    func advance() throws(ImportFailure) {
        do throws(ImportFailure) {
            let position = isFollowing ? connection.reader.position : phase == .beginning ? start : nil
            try connection.reconnect(from: position, isHurried: context.stop.count > 0)
            try advancePhase()
            while hasCapacity, let event = try connection.next() { try take(event) }
            commands.flush()
            for (lane, socket) in lanes.enumerated() {
                do { try socket.send(&snapshot.lanes[lane].output) } catch { throw .targetLost(error.description) }
            }
            do { try follower?.send(&commands.session.output) } catch { throw lostFollower(error) }
            if phase != .settling { try connection.send() }
        } catch {
            try recover(from: error)
        }
    }

    /// What to wait for. A source that is lost after its snapshot is not noticed before that snapshot is stored.
    var requests: [pollfd] {
        let targets = (lanes + [follower].compactMap { $0 }).map { $0.request(reads: true) }
        return phase == .settling || isPaused ? targets : targets + [connection.request].compactMap { $0 }
    }

    /// True if there is work to do without waiting for a socket.
    var isReady: Bool {
        switch phase {
        case .preparing, .settling: isIdle
        case .sweeping: true
        default: hasCapacity && connection.isReady || commands.isAnswered && !commands.isIdle
        }
    }

    /// Reads what the nodes and the source have sent.
    func receive(_ buffer: UnsafeMutableRawBufferPointer) throws(ImportFailure) {
        do throws(ImportFailure) {
            for (lane, socket) in lanes.enumerated() {
                while true {
                    let bytes: UnsafeRawBufferPointer?
                    do { bytes = try socket.receive(buffer) } catch { throw .targetLost(error.description) }
                    guard let bytes else { break }
                    do { try snapshot.receive(bytes, lane: lane) } catch { throw ImportFailure(error) }
                }
            }
            while let follower {
                let bytes: UnsafeRawBufferPointer?
                do { bytes = try follower.receive(buffer) } catch { throw lostFollower(error) }
                guard let bytes else { break }
                do { try commands.receive(bytes) } catch { throw ImportFailure(error) }
            }
            if phase != .settling, !isPaused { context.report.bytes += try connection.receive(buffer) }
        } catch {
            try recover(from: error)
        }
    }

    /// Called once a second.
    func tick() {
        connection.acknowledge(commands.applied)
        probe?.readOffset()
        if isCaughtUp { connection.backoff.noteCaughtUp() }
    }

    // MARK: Events

    private var hasCapacity: Bool {
        switch phase {
        case _ where isPaused: false
        case .beginning: true
        case .loading: snapshot.hasCapacity
        case .preparing, .sweeping, .settling: false
        case .following: commands.hasCapacity
        }
    }

    private func take(_ event: SourceReader.Event) throws(ImportFailure) {
        switch event {
        // The next file.
        case .fullCopy where phase != .beginning && !connection.source.isServer: break
        case .fullCopy:
            try refuseToCopyAgainAtEnd()
            if phase == .beginning, start != nil, context.ledger.protectsCopy {
                hasWritten = true
                throw .source("\(connection.source.name) no longer has the changes that the import has missed")
            }
            phase = .preparing
        case .resumed:
            if phase == .beginning { try connectFollower() }
            hasWritten = true
            phase = .following
        case .record(let record):
            if let key = share?.foreignKey(in: record) { throw moved(key) }
            snapshot.write(record)
            fileKeys?.take(record)
            guard record == .end else { return }
            // The RDB files of a Redis Cluster form one snapshot.
            if !connection.source.hasCommands, try connection.openNextFile() { return }
            phase = .settling
        case .command(let words):
            // An AOF file may have no snapshot.
            if phase == .loading { try beginFollowing() }
            connection.backoff.noteCommand()
            switch share?.judge(words) ?? .apply(words) {
            case .apply(let words): take(words)
            case .foreignKey(let key): throw moved(key)
            case .copyAgain:
                try refuseToCopyAgainAtEnd()
                context.report.note("\(connection.source.name) was flushed: copying it again")
                (phase, start) = (.beginning, nil)
                connection.drop()
            }
        }
    }

    private func take(_ words: [[UInt8]]) {
        if !commands.unknown.isEmpty { translator.unknown.formUnion(commands.unknown) }
        switch translator.translate(words, now: Int64(time(nil)) * 1000) {
        case .apply(let translated):
            commands.append(translated, database: translator.database)
            fileKeys = nil
            if !CommandTranslator.mayBeExpiry(words) { writes += 1 }
        case .refused(let name): commands.refuse(name, words)
        case .ignored: break
        case .acknowledge: connection.acknowledge(commands.applied)
        }
        commands.advance(
            to: connection.reader.position,
            database: translator.database,
            isInTransaction: translator.isInTransaction
        )
    }

    private func moved(_ key: [UInt8]) -> ImportFailure {
        SourceCluster.moved("\(connection.source.name) has the key \(ComparisonResult.name(key)) of another master")
    }

    // MARK: Phases

    private func advancePhase() throws(ImportFailure) {
        switch phase {
        case .preparing where isIdle:
            let mustSweep = try context.ledger.beginSnapshot(of: index, libraries: libraries)
            hasWritten = true
            follower = nil
            phase = .sweeping(mustSweep ? try context.target.keyCounts().keys.sorted() : [], cursor: "0")
        case .sweeping([], _): try beginLoading()
        case .sweeping(let left, let cursor):
            let own = context.ledger.keys
            let next = try context.target.removeKeys(in: left[0], from: cursor) { key in
                share?.contains(key) == true && !(left[0] == 0 && own.contains(key))
            }
            phase = .sweeping(next == nil ? Array(left.dropFirst()) : left, cursor: next ?? "0")
        case .settling where isIdle: try beginFollowing()
        default: break
        }
    }

    private func beginLoading() throws(ImportFailure) {
        let mark = context.ledger.marks[index]
        resetWriters(lanes: 4)
        translator = CommandTranslator(holdsExpiries: mark.holdsExpiries, limit: context.settings.limit)
        fileKeys = connection.source.isServer ? nil : FileKeys()
        for lane in snapshot.lanes.indices {
            lanes.append(try context.target.openSocket())
            if let login = context.target.endpoint.login { snapshot.lanes[lane].send(login, nil) }
        }
        phase = .loading
    }

    private func resetWriters(lanes count: Int) {
        let mark = context.ledger.marks[index]
        formerLibraries = libraries
        (lanes, follower) = ([], nil)
        snapshot = SnapshotWriter(lanes: count, holdsExpiries: mark.holdsExpiries)
        commands = CommandWriter(mark: mark)
    }

    /// Called when the whole snapshot is stored. From here on, an interrupted import can resume.
    private func beginFollowing() throws(ImportFailure) {
        lanes = []
        var mark = context.ledger.marks[index]
        mark.position = connection.reader.position
        try context.target.write(mark)
        commands = CommandWriter(mark: mark)
        try connectFollower()
        phase = .following
        // The writes made during the snapshot have yet to arrive. A server sends them once it is acknowledged.
        writes += 1
        connection.acknowledge(commands.applied)
        let owner = share == nil ? "" : " of \(connection.source.name)"
        context.report.note("the snapshot\(owner) is loaded: \(snapshot.keys) keys")
    }

    private func connectFollower() throws(ImportFailure) {
        follower = try context.target.openSocket()
        if let login = context.target.endpoint.login { commands.session.send(login, .preparation) }
    }

    // MARK: The end

    /// Makes `hasReachedGoal` wait for everything that the source has written by its next call.
    func resetGoal() { goal = nil }

    func hasReachedGoal() -> Bool {
        guard let probe else { return true }
        guard isFollowing, connection.isStreaming else {
            goal = nil
            return false
        }
        if goal?.offset == nil {
            let since = goal?.since ?? ImportClock.now
            // A source that does not tell its offset gets a second to send what it has.
            let guess = ImportClock.now - since >= 1 ? connection.reader.position?.offset : nil
            goal = (probe.readOffset(seconds: 10) ?? guess, since)
        }
        return goal?.offset.map { commands.applied?.offset ?? 0 >= $0 } ?? false
    }

    /// Returns true once all files are imported.
    func hasReadAllFiles() throws(ImportFailure) -> Bool {
        guard connection.isAtEnd, [.beginning, .loading, .following].contains(phase) else { return false }
        // The first file of an AOF is empty if the server has begun without keys.
        if phase != .loading, connection.reader.isAtBoundary, try connection.openNextFile() {
            translator.database = 0
            return false
        }
        guard isFollowing else { throw .source("the file ends too early") }
        if !connection.reader.isAtBoundary || commands.openCount > 0 { context.report.isTruncated = true }
        return isIdle
    }

    /// Gives all further commands their real expiries. Returns false if the end of a transaction must arrive first.
    func stopHoldingExpiries() -> Bool {
        isEnding = true
        guard !translator.isInTransaction || !connection.isStreaming || !connection.source.isServer else {
            return false
        }
        translator.holdsExpiries = false
        commands.mark.holdsExpiries = false
        return true
    }

    /// Reads nothing more from the source.
    func close() { connection.close() }

    // MARK: Lost connections

    /// Follows a failover within a Redis Cluster.
    func follow(master: RedisEndpoint) {
        guard master.name != connection.source.name else { return }
        context.report.note("\(master.name) has taken over from \(connection.source.name)")
        connection.move(to: master)
    }

    private func lostFollower(_ error: ImportSocketError) -> ImportFailure {
        follower = nil
        return .targetLost(error.description)
    }

    private func recover(from failure: ImportFailure) throws(ImportFailure) {
        switch failure {
        case .source, .target: throw failure
        case .sourceLost(let reason):
            context.report.note("lost the connection to the source \(connection.source.name): \(reason)")
            try connection.noteLost(reason)
        case .targetLost(let reason) where isFollowing && follower == nil:
            context.report.note("lost the connection to a node: \(reason)")
            // The next node may be unable to tell which commands took effect.
            do { try resumeCommands() } catch {
                guard case .mustRestart = error else { throw .target(error.reason) }
                try recover(from: error)
            }
        case .targetLost(let reason), .mustRestart(let reason):
            resetWriters(lanes: 0)
            try refuseToCopyAgainAtEnd()
            failures += 1
            (phase, start) = (.beginning, nil)
            guard failures < ImportFeed.attempts else { throw .target(reason) }
            context.report.note("\(reason): restarting the import of \(connection.source.name)")
            try context.target.reconnect(within: context.settings.timeout, context.stop) { () throws(ImportFailure) in
                _ = try context.target.storedProgress()
            }
            connection.drop()
        }
    }

    /// Reconnects to any node, and learns from the progress key whether the last transaction has taken effect.
    private func resumeCommands() throws(ImportFailure) {
        try context.target.reconnect(within: context.settings.timeout, context.stop) { () throws(ImportFailure) in
            let found = try context.target.storedProgress(commands.mark.key)
            do throws(TargetFailure) { try commands.reconnect(found: found) } catch { throw ImportFailure(error) }
            try connectFollower()
        }
    }

    /// At the end, the user may be about to move the clients, so no keys are deleted any more.
    private func refuseToCopyAgainAtEnd() throws(ImportFailure) {
        if isEnding {
            throw .source("\(connection.source.name) would have to be copied again, but the import is ending")
        }
    }
}
