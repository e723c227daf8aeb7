import BackupEngine
import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import LogStorage
import Logging
import NodeKit
import NodeLimits
import NodeSettings
import PeerProtocol
import Primitives
import SystemOpenSSL

/// A node's data directory: its log, its identity, and what it remembers of its cluster.
package struct NodeStorage: Sendable {
    package let writer: LogWriter
    package let identity: NodeIdentity
    /// The number of times that the node has started.
    package let incarnation: UInt64
    /// The members of the cluster as the node last knew them. Nil if it has never belonged to one.
    package let members: MemberList?
    package let addresses: MemberAddresses
    /// This is the first start since the directory was taken away from the cluster that wrote it.
    private let isElsewhere: Bool
    /// Nil if the node has not formed a cluster.
    package let formation: Formation?
    /// The gossip keyring after its last change. Nil if it was never changed.
    package let keyring: [UInt8]?
    /// The cluster's records as the node last knew them.
    package let records: ClusterRecords
    /// The settings that the cluster had agreed on. Nil if it never has.
    package let agreed: AgreedSettings?
    /// True if the disk has lost records, and it is unknown which groups they belonged to. A group that is missing on
    /// the disk may then have been there.
    package let hasLostRecords: Bool
    /// What the node concluded about its directory at startup.
    package let verdict: DirectoryVerdict
    package let directory: NodeDirectory
    package let watermarks: NodeWatermarks
    package let heldLog: HeldLog

    /// Opens the data directory, and returns the recovered state of each replica. `onFlush` is called on the log's
    /// thread with the entries that have been moved to segments.
    package static func open(
        _ setup: any NodeStart,
        onFlush: @escaping @Sendable ([FlushedGroup]) -> Void
    ) throws -> (storage: NodeStorage, recovery: Recovery) {
        try NewDirectory.checkFinished(setup.own.dataDirectory)
        var (store, recovery) = try NodeStorage.openLog(setup)
        if let reason = try NodeStorage.reasonToErase(setup, store, recovery) {
            setup.logger.notice("\(reason)", metadata: ["directory": "\(setup.own.dataDirectory)"])
            try store.writeMeta(NodeStorage.unused, [1])
            try store.close()
            try LogStore.erase(disk: PosixDisk(), directory: setup.own.dataDirectory, marker: NodeStorage.unused)
            (store, recovery) = try NodeStorage.openLog(setup)
        }
        setup.logger.info(
            "log opened",
            metadata: [
                "replicas": "\(recovery.replicas.count)",
                "ms": "\((MonotonicClock.now() - setup.started).milliseconds)",
                "report": "\(recovery.report)",
            ]
        )
        // If the initializer throws, the store is released and unlocks the directory.
        let storage = try NodeStorage(setup, store, &recovery, onFlush)
        return (storage, recovery)
    }

    private static func openLog(_ setup: any NodeStart) throws -> (LogStore<PosixDisk>, Recovery) {
        try VacantDirectory(setup.own.dataDirectory)?.check(setup.configuration, join: setup.join)
        var settings = LogSettings(setup.configuration)
        settings.flushStepFiles = DescriptorReserve.flushFiles(limit: setup.descriptorLimit)
        let disk = PosixDisk(minFreeBytes: setup.configuration.log.minFreeDisk)
        return try examineLog(in: setup.own.dataDirectory, on: disk, settings)
    }

    /// Opens the log without beginning to write. A supervisor repeats a refused start for ever, and each attempt would
    /// leave another write-ahead file.
    static func examineLog(in directory: String, on disk: PosixDisk, _ settings: LogSettings) throws
        -> (LogStore<PosixDisk>, Recovery)
    {
        let (store, recovery) = try LogStore<PosixDisk>.open(
            disk: disk,
            directory: directory,
            settings: settings,
            seed: SecureRandom.number(),
            beginsWriting: false
        )
        // An intact write-ahead log that continues no segments at all suggests a mount point without its volume.
        // Groups' folders are numbered; anything else there is a placeholder.
        let groups = directory + "/groups"
        let damages = recovery.report.damages
        let lacksSegments = !damages.isEmpty && damages.allSatisfy { $0.kind == .missingEntries }
        if lacksSegments, try !disk.list(groups).contains(where: { $0 == "LOST" || $0.first?.isNumber == true }) {
            try store.close()
            throw StorageError.missingGroups(groups)
        }
        return (store, recovery)
    }

    private init(
        _ setup: any NodeStart,
        _ store: LogStore<PosixDisk>,
        _ recovery: inout Recovery,
        _ onFlush: @escaping @Sendable ([FlushedGroup]) -> Void
    ) throws {
        let name = setup.own.id
        let logger = setup.logger
        let identity = try NodeIdentity.load(from: store)
        self.identity = identity
        var members = try MemberList.load(from: store, own: name, node: identity.node)
        try members?.checkFeatureLevel()
        hasLostRecords = try NodeStorage.hasLostRecords(recovery, store, hasRunBefore: members != nil, logger)
        formation = try Formation.load(from: store, own: name, node: identity.node)
        if let members, !members.nodes.contains(where: { $0.id == identity.node }) { throw NodeError.left(name) }
        let former = members == nil ? nil : try DirectoryRecord.load(from: store)
        let facts = try DirectoryProbe(setup.own.dataDirectory).facts(stored: former, hasLogHoles: recovery.hasHoles)
        let verdict = DirectoryVerdict(stored: former, facts: facts, unsyncedLogs: setup.unsyncedLogs)
        self.verdict = verdict
        let record = verdict.record
        let listed = setup.configuration.nodes
        let seeds = setup.join + setup.configuration.gossipSeeds
        let isElsewhere =
            members.map {
                MemberAddresses.isElsewhere(
                    setup.own,
                    listed: listed,
                    seeds: seeds,
                    remembered: $0,
                    isCopy: verdict.isClone
                )
            } ?? false
        // On a clone, configured addresses take precedence over stored ones.
        for node in members?.nodes ?? []
        where isElsewhere || (verdict.isClone && listed.contains { $0.id == node.name }) {
            members?.gossip[node.id] = nil
        }
        self.members = members
        self.isElsewhere = isElsewhere
        let wasRelocated = try store.readMeta(MemberAddresses.file) != nil
        addresses = MemberAddresses(listed: listed, isRelocated: isElsewhere || wasRelocated)
        let path = WorkingDirectory.absolute(setup.own.dataDirectory)
        if let wanted = ClusterID(setup.configuration.cluster.id), setup.configuration.mode == .cluster,
            let cluster = record.cluster ?? NodeStorage.cluster(in: recovery), cluster != wanted
        {
            throw NodeError.otherCluster(path, cluster: "\(cluster)", wanted: "\(wanted)")
        }
        if setup.mayFoundCluster, members == nil, recovery.replicas.contains(where: { $0.1.lastIndex > 0 }) {
            throw NodeError.refused("it cannot found a cluster, because it has data from another one", directory: path)
        }
        if let members { try NodeStorage.checkMode(setup, members, formation, path) }
        keyring = try store.readMeta(GossipKeyring.file)
        records = setup.isBackupViewer ? ClusterRecords() : try RecordsFile.read(in: store)
        agreed = try SettingsAgreement.load(from: store)
        try NodeWatermarks.Start.check(store)
        // Every reason to refuse the directory comes before this.
        try store.beginWriting(&recovery.report)
        if !verdict.isUndecided { try store.writeMeta(DirectoryRecord.file, record.encoded) }
        let start = try NodeWatermarks.Start(
            in: store,
            recovery,
            isDistrusted: record.doubt == .all,
            random: SecureRandom.number()
        )
        incarnation = start.incarnation >> 32
        let hold = HeldLog.load(from: store, setup.configuration)
        writer = LogWriter(
            store: store,
            onFlush: onFlush,
            onFlushError: NodeStorage.flushErrorLog(logger),
            onFailure: { logger.endProcess("fatal log error: \($0)") }
        )
        directory = NodeDirectory(verdict, path: setup.own.dataDirectory, writer, logger)
        heldLog = HeldLog(hold, setup.configuration, writer, setup.logger)
        watermarks = NodeWatermarks(start, directory: path, writer, logger)
    }

    /// The cluster that the control group's snapshot names. A restored directory has no record before its first start.
    private static func cluster(in recovery: Recovery) -> ClusterID? {
        guard let stored = recovery.replicas.first(where: { $0.group == .control })?.replica else { return nil }
        return (try? ReplicaReader(.control, stored, base: Membership(voters: [])))?.control.cluster
    }

    package static func flushWarning(for error: StorageError) -> String {
        "cannot flush or merge the log's segments: \(error)"
    }

    /// Logs at most one line a minute, because a flush is retried every second.
    private static func flushErrorLog(_ logger: Logger) -> @Sendable (StorageError) -> Void {
        let lines = RankedLock(.registry, LogThrottle())
        return { error in
            guard lines.withLock({ $0.take(at: MonotonicClock.now()) }) != nil else { return }
            logger.error("\(NodeStorage.flushWarning(for: error))")
        }
    }

    /// Throws if the directory's cluster is not the kind that the node was started for.
    private static func checkMode(
        _ setup: any NodeStart,
        _ members: MemberList,
        _ formation: Formation?,
        _ path: String
    ) throws(NodeError) {
        let others = members.nodes.map(\.name).filter { $0 != setup.own.id }.sorted()
        guard setup.configuration.mode == .cluster else {
            if !others.isEmpty { throw .notAlone(path, others: others) }
            return
        }
        // A node that once joined may still be started with `--join` after all other members have left.
        if !setup.join.isEmpty, others.isEmpty, formation?.members.count == 1 { throw .ownCluster(path) }
    }

    /// Returns whether the disk has ever lost records of unknown groups. The answer is saved and stays true, because a
    /// group that is missing on the disk may have been there.
    static func hasLostRecords<D: Disk>(
        _ recovery: Recovery,
        _ store: LogStore<D>,
        hasRunBefore: Bool,
        _ logger: Logger
    ) throws -> Bool {
        let file = "lost-records"
        if try store.readMeta(file) != nil { return true }
        guard recovery.report.isIncomplete || (hasRunBefore && recovery.report.files == 0) else { return false }
        try store.writeMeta(file, [1])
        logger.error("log records were lost: replicas missing from this disk wait for repair by their leaders")
        return true
    }

    /// Saves the cluster that the node has formed. From then on, the node belongs to it.
    package func save(_ formation: Formation, _ members: MemberList) async throws {
        try await write(EarlierRelease.marker, [1])
        try await write(Formation.file, formation.encoded)
        try await write(MemberList.file, members.encoded)
    }

    /// Saves the node's new location, if any, and makes this directory the original. Called when the node enters its
    /// cluster.
    package func adopt() async throws {
        if isElsewhere { try await write(MemberAddresses.file, [1]) }
        if isElsewhere || verdict.isClone, let members { try await write(MemberList.file, members.encoded) }
        try await directory.adopt()
    }

    private func write(_ file: String, _ content: [UInt8]) async throws {
        try await withCheckedThrowingContinuation { continuation in
            writer.writeMeta(file, content) { continuation.resume(with: $0) }
        }
    }

    /// Records a possible disk rollback before the brokers exist, so that they start in doubt.
    package func distrust() async throws {
        try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
            directory.distrust { continuation.resume(with: $0) }
        }
        watermarks.distrust()
    }

    /// Syncs the log and releases the data directory.
    package func stop() async {
        watermarks.save(at: nil)
        await directory.leaveClean()
        writer.stop()
    }
}
