import BackupFormat
import BackupLogs
import Broker
import ClusterConfiguration
import EventLoops
import Keys
import LogFormat
import LogStorage
import PeerProtocol
import Primitives
import Rooms
import SystemOpenSSL

/// Builds the data directory of a new cluster's first node from a full backup and its incremental backups.
///
/// The files are first written to `restoring/` in the data directory; no node starts while that exists. A new log then
/// adopts them (`StagedChain`), and each group continues after the backup's cut (`RestoredCluster`).
package final class NodeRestore {
    /// What was restored.
    package struct Report: Sendable {
        package var cluster: String
        package var backups: Int
        package var groups: Int
        package var bytes: Int
        /// Everything that was acknowledged before this time was restored.
        package var time: Timestamp
        /// The same for users and revocations, which are always those of the newest backup.
        package var recordsTime: Timestamp
        /// The id of the newest backup.
        package var id: UInt64
        /// The identity of the new cluster.
        package var identity: String
        /// See `ClusterRecords.isIsolated`. A backup of an isolated copy is restored as one.
        package var isIsolated: Bool
        package var contents: Contents
        /// What the operator must know about a changed number of key partitions.
        package var warnings: [String] = []
    }

    /// The state that results from replaying the logs of a backup.
    package struct Contents: Sendable {
        /// The retained messages of each room.
        package var rooms: [(name: RoomName, head: RoomHead)] = []
        package var keys = 0
        /// How many of the keys have an expiry.
        package var expiringKeys = 0
        /// Messages of commands on keys that no room has confirmed. A node that starts on the data stores them.
        package var waitingMessages = 0
        /// A drill may take an hour, and keys expire meanwhile.
        package var inventory = StateInventory(horizon: WallClock.now() + 3_600_000)
        /// Partitions whose rooms retain messages that their log does not have.
        package var incomplete: [GroupID] = []

        package func count(of kind: StateKind) -> Int { kind == .keys ? keys : Int(inventory[kind].count) }
    }

    /// Whether the new cluster is to be an isolated copy.
    package var isCopy = false

    private let target: any RestoreDirectory
    private let chain: StagedChain<PosixDisk>
    private let keyPartitions: Int
    private let changedDefaults: ChangedDefaults?
    /// The last entry of each group, once the log is made.
    private var ends: [GroupID: LogIndex] = [:]

    /// Throws if the node's data directory is not empty. It must exist.
    ///
    /// - Parameter until: leaves out what was written later. Nil: everything in the backups.
    package init(
        configuration: ClusterConfiguration,
        until: Timestamp?,
        into directory: () throws -> any RestoreDirectory
    ) throws {
        guard configuration.mode != .redis else {
            throw RestoreRefusal(
                "a node in Redis mode keeps no data: cluster.backplane must be \"cluster\""
            )
        }
        target = try directory()
        keyPartitions = configuration.keys.partitions
        changedDefaults = ChangedDefaults(in: configuration)
        let partitions = (configuration.cluster.partitions, configuration.keys.partitions)
        chain = StagedChain(in: target.staging, on: PosixDisk(), partitions: partitions, until: until)
    }

    /// Removes what was written, so that the directory is empty again.
    package func abandon() {
        chain.abandon()
        target.abandon()
    }

    // MARK: Reading

    /// See `StagedChain`.
    package func take(_ piece: BackupPiece) throws { try chain.take(piece) }
    package func end(_ backup: VerifiedBackup) { chain.end(backup) }
    package func expectNoErasures() { chain.mayHaveErasures = false }
    /// Call this before the first piece.
    package func allowOtherKeyPartitions() { chain.mayChangeKeyPartitions = true }

    private func checkCoverage(of until: Timestamp) throws {
        let advice = "`vencejo backup check DIR` lists the points in time that your backups cover"
        switch chain.coverage.verdict(on: until) {
        case .covered: break
        case .beforeFirstWrite: throw RestoreRefusal("nothing in this backup is from before \(UTCText.of(until))")
        case .tooEarly(let earliest):
            var times = "from \(UTCText.of(earliest + 999)) on"
            if let earlier = chain.coverage.ranges.last(where: { $0.upperBound < until }) {
                times += ", or up to \(UTCText.of(earlier.upperBound))"
                times += " (a snapshot or an erasure has replaced the log in between)"
            }
            throw RestoreRefusal("this backup can only be restored \(times): \(advice)")
        case .tooLate:
            throw RestoreRefusal(
                "this backup was taken while the cluster was not the primary, and may lack writes from before "
                    + "\(UTCText.of(until)): leave out --until to restore all that it has. \(advice)"
            )
        }
    }

    // MARK: Making the log

    /// Completes the data directory, so that the node can start.
    package func finish() throws -> Report {
        let last = try chain.lastHeader()
        if let until = chain.until { try checkCoverage(of: until) }
        let store = try target.openLog()
        let isChanged = keyPartitions != last.cut.keyPartitions
        let formerKeys = isChanged ? try chain.scratchLog("keys", settings: store.settings) : nil
        do {
            defer { try? formerKeys?.close() }
            try assemble(in: store, formerKeys: formerKeys, last.cut)
        }
        var cut = last.cut
        cut.keyPartitions = keyPartitions
        var contents = try contents(of: RestoredLogs(store, cut))
        let (identity, isIsolated) = try begin(store, last.cut, counting: &contents)
        try store.close()
        try target.finish()
        return Report(
            cluster: last.cut.cluster,
            backups: chain.headers.count,
            groups: last.cut.groups.count,
            bytes: chain.bytes,
            time: min(chain.until ?? .max, last.completeUntil == 0 ? last.cut.time : chain.coverage.latest),
            recordsTime: last.cut.time,
            id: last.id,
            identity: identity,
            isIsolated: isIsolated,
            contents: contents,
            warnings: isChanged ? warnings(from: last.cut.keyPartitions) : []
        )
    }

    /// - Parameter formerKeys: an empty log for the backup's key partitions, if their number changes.
    private func assemble(in store: LogStore<PosixDisk>, formerKeys: LogStore<PosixDisk>?, _ cut: ClusterCut) throws {
        ends = try chain.assemble(in: store, keys: formerKeys)
        let logs = RestoredLogs(store, cut)
        for (partition, ledger) in try chain.latestErasures(settings: store.settings) {
            let group = GroupID(partition: partition)
            let end = try logs.applyErasures(of: ledger, to: partition, after: ends[group] ?? 0)
            ends[group] = end
        }
        guard let formerKeys else { return }
        let (node, seed) = (try target.member(in: store), try SecureRandom.number())
        var keys = RestoredKeys(from: formerKeys, into: store, cut, ends: ends, hub: target.hubSettings, seed: seed)
        try keys.write(partitions: keyPartitions, on: node.id)
        ends = keys.ends
    }

    private func warnings(from former: Int) -> [String] {
        let standby = "keys.partitions changes from \(former) to \(keyPartitions): a standby must be set up anew"
        let slots = "the keys of a multi-key command, a transaction or a script must share a slot, as in {user}:a"
        return keyPartitions > 1 ? [standby, slots] : [standby]
    }

    /// Adds the entries with which the new cluster begins, and the files that make the directory a node's. Returns the
    /// cluster's identity, and whether it is isolated.
    private func begin(_ store: LogStore<PosixDisk>, _ cut: ClusterCut, counting contents: inout Contents) throws
        -> (identity: String, isIsolated: Bool)
    {
        let node = try target.member(in: store)
        let controlEnd = ends[.control] ?? 0
        var cluster = try RestoredLogs(store, cut).cluster(
            upTo: controlEnd,
            foundedBy: node,
            at: WallClock.now(),
            keyPartitions: keyPartitions == cut.keyPartitions ? nil : keyPartitions
        )
        if isCopy { try isolate(&cluster) }
        contents.inventory.add(records: cluster.control.records)
        var random = Xoshiro256(seed: try SecureRandom.number())
        var items: [LogItem] = []
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition else { continue }
            items.append(cluster.beginning(of: partition, after: end, random: &random))
        }
        try store.append(items)
        return (try target.found(cluster, in: store, after: controlEnd), cluster.control.records.isIsolated)
    }

    private func isolate(_ cluster: inout RestoredCluster) throws {
        guard cluster.control.records[Takeover.name] == nil else {
            throw RestoreRefusal("a copy would use the Redis that has this backup's rooms: finish the takeover first")
        }
        // The copy's level will no longer tell its nodes that the data is from an earlier release.
        if cluster.control.featureLevel < FeatureLevel.isolatedCopies, let changedDefaults {
            throw RestoreRefusal(changedDefaults.description)
        }
        guard cluster.isolate() else {
            throw RestoreRefusal("the cluster's records are full: remove a Redis user, and take another backup")
        }
    }

    // MARK: Contents

    /// Applies all logs, to see what is in them. The node will do so again when it starts.
    private func contents(of logs: RestoredLogs<PosixDisk>) throws -> Contents {
        var contents = Contents()
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition else { continue }
            let state = try logs.state(of: partition, upTo: end)
            contents.inventory.add(state)
            switch state {
            case .rooms(let rooms):
                contents.rooms += rooms.roomNames.map { ($0, rooms.head(of: $0)) }
                guard logs.lacksMessages(of: rooms) else { continue }
                if let until = chain.until {
                    let later = try logs.nextCompleteTime(after: rooms).map { UTCText.of($0 + 999) }
                    let advice = later.map { "choose \($0) or later" } ?? "leave out --until to restore what it has"
                    throw RestoreRefusal(
                        "this backup lacks messages that \(group) retained at \(UTCText.of(until)): \(advice)"
                    )
                }
                contents.incomplete.append(group)
            case .keys(let keys):
                contents.waitingMessages += keys.keyspace.messages.count
                for database in 0..<Keyspace.databaseCount {
                    contents.keys += keys.keyspace.keyCount(database)
                    contents.expiringKeys += keys.keyspace.expiringCount(database)
                }
            }
        }
        contents.rooms.sort { RoomName.precedes($0.name, $1.name) }
        return contents
    }

    /// Visits the rooms as of the restored point in time. Call this after `finish`, and before a node is started.
    package func forEachPartitionOfRooms(_ body: (PartitionState, RestoredLogs<PosixDisk>) async throws -> Void)
        async throws
    {
        guard let cut = chain.headers.last?.cut else { return }
        let store = try target.openLog()
        let logs = RestoredLogs(store, cut)
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition, logs.hasRooms(partition),
                case .rooms(let state) = try logs.state(of: partition, upTo: end)
            else { continue }
            try await body(state, logs)
        }
        try store.close()
    }
}
