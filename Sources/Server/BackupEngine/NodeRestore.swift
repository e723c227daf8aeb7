import BackupFormat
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

/// Why a backup cannot be restored.
package struct RestoreRefusal: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Builds the data directory of a new cluster's first node from a full backup and its incremental backups.
///
/// The files are first written to `restoring/` in the data directory; no node starts while that exists. A new log then
/// adopts them (`LogStore.adopt`), and each group continues after the backup's cut (`RestoredCluster`).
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
        package var contents: Contents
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

    private struct Part {
        var backup: Int
        var content: GroupContent
    }

    private let configuration: ClusterConfiguration
    private let until: Timestamp?
    private let disk = PosixDisk()
    private let target: any RestoreDirectory
    private var headers: [BackupHeader] = []
    /// The points in time that the backups cover, up to the first one that reaches `until`.
    private var coverage = BackupCoverage()
    /// For each group: one full part, followed by its increments.
    private var parts: [GroupID: [Part]] = [:]
    /// Partitions that need no later backup, and the last entry of each group once the log is made.
    private var settled: Set<GroupID> = []
    private var ends: [GroupID: LogIndex] = [:]
    private var group: GroupContent?
    private var file: (file: DiskFile, offset: Int)?
    private var bytes = 0

    private func staging(_ backup: Int) -> String { "\(target.staging)/\(backup)" }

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
        self.configuration = configuration
        self.until = until
        target = try directory()
    }

    /// Removes what was written, so that the directory is empty again.
    package func abandon() {
        if let file { disk.close(file.file) }
        file = nil
        target.abandon()
    }

    // MARK: Reading

    /// Takes the next piece of a backup. After a complete backup, those that continue it may follow.
    package func take(_ piece: BackupPiece) throws {
        switch piece {
        case .header(let header): try begin(header)
        case .group(let content):
            try endFile()
            group = nil
            if isCovered, content.cut.group != .control { settled.insert(content.cut.group) }
            guard !settled.contains(content.cut.group) else { return }
            if let after = content.after {
                guard parts[content.cut.group]?.last?.content.cut == after else {
                    throw RestoreRefusal("\(content.cut.group) continues a backup that is missing")
                }
            } else {
                for part in parts[content.cut.group] ?? [] { try disk.removeAll(in: folder(part)) }
                parts[content.cut.group] = []
            }
            let part = Part(backup: headers.count - 1, content: content)
            parts[content.cut.group]?.append(part)
            group = content
            try disk.makeDirectory(folder(part))
        case .file(let next):
            try endFile()
            guard let group else { return }
            let path = "\(folder(Part(backup: headers.count - 1, content: group)))/\(next.name)"
            file = (try disk.open(path, creating: true), 0)
        case .data(let bytes):
            guard let (file, offset) = file else { return }
            try disk.writeAll(file, bytes, at: offset)
            // Start writeback early, so that it overlaps with reading the next pieces.
            if offset % (8 << 20) == 0 { disk.startWriting(file) }
            self.file?.offset += bytes.count
            self.bytes += bytes.count
        case .manifest: try endFile()
        }
    }

    /// Call this after the last piece of each backup.
    package func end(_ backup: VerifiedBackup) { if !isCovered { coverage.add(backup.span) } }

    /// The backups so far reach `until`. A later snapshot, or another region's data, must not replace their logs.
    private var isCovered: Bool { until.map { $0 <= coverage.latest } ?? false }

    private func checkCoverage(of until: Timestamp) throws {
        let advice = "`vencejo backup check DIR` lists the points in time that your backups cover"
        switch coverage.verdict(on: until) {
        case .covered: break
        case .beforeFirstWrite: throw RestoreRefusal("nothing in this backup is from before \(UTCText.of(until))")
        case .tooEarly(let earliest):
            throw RestoreRefusal("this backup can only be restored from \(UTCText.of(earliest + 999)) on: \(advice)")
        case .tooLate:
            throw RestoreRefusal(
                "this backup was taken while the cluster was not the primary, and may lack writes from before "
                    + "\(UTCText.of(until)): leave out --until to restore all that it has. \(advice)"
            )
        }
    }

    private func folder(_ part: Part) -> String {
        "\(staging(part.backup))/groups/\(part.content.cut.group.rawValue).\(part.content.incarnation)"
    }

    private func begin(_ header: BackupHeader) throws {
        let cut = header.cut
        if let last = headers.last {
            guard header.since != nil else {
                throw RestoreRefusal("this is a full backup: leave out the files before it")
            }
            guard header.continues(last) else {
                throw RestoreRefusal(
                    "this backup does not continue the one before it: list them in order"
                )
            }
        } else {
            guard header.since == nil else {
                throw RestoreRefusal("this backup only continues another one: name that one first")
            }
            for (setting, made, wanted) in [
                ("cluster.partitions", cut.partitions, configuration.cluster.partitions),
                ("keys.partitions", cut.keyPartitions, configuration.keys.partitions),
            ] where made != wanted {
                throw RestoreRefusal(
                    "the backup needs \(setting) = \(made), the file says \(wanted): change the file"
                )
            }
        }
        guard cut.featureLevel <= FeatureLevel.newest else {
            throw RestoreRefusal(
                "the backup was taken by version \(header.program): use that version or a newer one"
            )
        }
        headers.append(header)
        try disk.makeDirectory(staging(headers.count - 1))
        try disk.makeDirectory("\(staging(headers.count - 1))/groups")
    }

    private func endFile() throws {
        guard let (file, _) = file else { return }
        self.file = nil
        defer { disk.close(file) }
        try disk.synchronize(file)
    }

    // MARK: Making the log

    /// Completes the data directory, so that the node can start.
    package func finish() throws -> Report {
        guard let last = headers.last else { throw RestoreRefusal("there is no backup") }
        for cut in last.cut.groups where !settled.contains(cut.group) && parts[cut.group]?.last?.content.cut != cut {
            throw RestoreRefusal("the backup has no \(cut.group)")
        }
        if let until { try checkCoverage(of: until) }
        let store = try target.openLog()
        let logs = RestoredLogs(store, last.cut)
        for cut in last.cut.groups {
            for (index, part) in (parts[cut.group] ?? []).enumerated() {
                let (content, folder) = (part.content, staging(part.backup))
                if index == 0 {
                    try store.adopt(group: cut.group, incarnation: content.incarnation, from: folder)
                } else if let after = content.after, after.index < content.cut.index {
                    try store.append(
                        group: cut.group,
                        incarnation: content.incarnation,
                        from: folder,
                        entries: (after.index + 1)...content.cut.index
                    )
                }
            }
            ends[cut.group] = cut.index
            if let until, let partition = cut.group.partition, let own = parts[cut.group]?.last?.content.cut {
                ends[cut.group] = try logs.lastEntry(of: partition, upTo: own.index, until: until)
            }
        }
        var contents = try contents(of: logs, in: store)
        let identity = try begin(store, last.cut, counting: &contents)
        try store.close()
        try target.finish()
        return Report(
            cluster: last.cut.cluster,
            backups: headers.count,
            groups: last.cut.groups.count,
            bytes: bytes,
            time: min(until ?? .max, last.completeUntil == 0 ? last.cut.time : coverage.latest),
            recordsTime: last.cut.time,
            id: last.id,
            identity: identity,
            contents: contents
        )
    }

    /// Adds the entries with which the new cluster begins, and the files that make the directory a node's. Returns the
    /// cluster's identity.
    private func begin(_ store: LogStore<PosixDisk>, _ cut: ClusterCut, counting contents: inout Contents) throws
        -> String
    {
        let node = try target.member(in: store)
        let controlEnd = ends[.control] ?? 0
        let snapshot = try store.newestSnapshot(group: .control)
        var entries: [Entry] = []
        try RestoredLogs(store, cut).readEntries(of: .control, (snapshot?.descriptor.index ?? 0) + 1, controlEnd) {
            entry in
            entries.append(entry)
            return true
        }
        let cluster = try RestoredCluster(
            cut,
            snapshot: snapshot?.state ?? [],
            entries: entries,
            node: node,
            time: WallClock.now()
        )
        contents.inventory.add(records: cluster.control.records)
        var random = Xoshiro256(seed: try SecureRandom.number())
        var items: [LogItem] = []
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition else { continue }
            let item = cluster.beginning(of: partition, after: end, random: &random)
            items.append(LogItem(group: item.group, hardState: item.hardState, entries: item.entries))
        }
        try store.append(items)
        return try target.found(cluster, in: store, after: controlEnd)
    }

    // MARK: Contents

    /// Applies all logs, to see what is in them. The node will do so again when it starts.
    private func contents(of logs: RestoredLogs, in store: LogStore<PosixDisk>) throws -> Contents {
        var contents = Contents()
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition else { continue }
            let state = try logs.state(of: partition, upTo: end)
            contents.inventory.add(state)
            switch state {
            case .rooms(let rooms):
                contents.rooms += rooms.roomNames.map { ($0, rooms.head(of: $0)) }
                if rooms.logFloor < store.retained(group: group).firstIndex { contents.incomplete.append(group) }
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
    package func forEachPartitionOfRooms(_ body: (PartitionState, RestoredLogs) async throws -> Void) async throws {
        guard let cut = headers.last?.cut else { return }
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
