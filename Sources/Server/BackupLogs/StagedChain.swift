import BackupFormat
import Broker
import LogStorage
import Primitives
import Rooms

/// Why a backup cannot be restored.
package struct RestoreRefusal: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Unpacks the files that a restore needs from a full backup and its incremental backups, and joins them into a log.
package final class StagedChain<D: Disk> {
    private struct Part {
        var backup: Int
        var content: GroupContent
    }

    /// What was written later is left out. Nil: everything in the backups.
    package let until: Timestamp?
    package private(set) var headers: [BackupHeader] = []
    /// The points in time that the backups cover, up to the first one that reaches `until`.
    package private(set) var coverage = BackupCoverage()
    package private(set) var bytes = 0
    /// False if the last backup is known to be below feature level 5. Nothing after `until` is then needed of rooms.
    /// An earlier backup's level does not tell, because a later one may continue its logs.
    package var mayHaveErasures = true
    /// Whether the backup may have another number of key partitions than the new cluster.
    package var mayChangeKeyPartitions = false

    private let root: String
    private let disk: D
    private let partitions: (rooms: Int, keys: Int)
    /// For each group: one full part, followed by its increments.
    private var parts: [GroupID: [Part]] = [:]
    /// Partitions that need no later backup.
    private var settled: Set<GroupID> = []
    /// For those with rooms: the parts of their newest state, which knows the later erasures.
    private var newest: [GroupID: [Part]] = [:]
    private var group: GroupContent?
    private var file: (file: DiskFile, offset: Int)?

    /// - Parameter partitions: how many the new cluster has.
    package init(in root: String, on disk: D, partitions: (rooms: Int, keys: Int), until: Timestamp?) {
        self.root = root
        self.disk = disk
        self.partitions = partitions
        self.until = until
    }

    package func abandon() { if let file = file.take() { disk.close(file.file) } }

    /// Takes the next piece of a backup. After a complete backup, those that continue it may follow.
    package func take(_ piece: BackupPiece) throws {
        switch piece {
        case .header(let header): try begin(header)
        case .group(let content):
            try endFile()
            group = nil
            if isCovered, content.cut.group != .control { settled.insert(content.cut.group) }
            guard !settled.contains(content.cut.group) else { return try takeForErasures(content) }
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

    private func takeForErasures(_ content: GroupContent) throws {
        let id = content.cut.group
        guard mayHaveErasures, let partition = id.partition, Int(partition.rawValue) < partitions.rooms else { return }
        let restored = parts[id] ?? []
        var list = newest[id] ?? restored
        if content.after == nil {
            let lastRestored = restored.last?.backup ?? -1
            for part in list where part.backup > lastRestored { try disk.removeAll(in: folder(part)) }
            list = []
        }
        let part = Part(backup: headers.count - 1, content: content)
        newest[id] = list + [part]
        group = content
        try disk.makeDirectory(folder(part))
    }

    /// Call this after the last piece of each backup.
    package func end(_ backup: VerifiedBackup) { if !isCovered { coverage.add(backup.span) } }

    /// The backups so far reach `until`. A later snapshot, or another region's data, must not replace their logs.
    private var isCovered: Bool { until.map { $0 <= coverage.latest } ?? false }

    private func staging(_ backup: Int) -> String { "\(root)/\(backup)" }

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
            let flag = partitions.keys > 0 ? ", or add --change-key-partitions" : ""
            let keys = mayChangeKeyPartitions && partitions.keys > 0 ? partitions.keys : cut.keyPartitions
            for (setting, made, wanted, advice) in [
                ("cluster.partitions", cut.partitions, partitions.rooms, ""),
                ("keys.partitions", keys, partitions.keys, flag),
            ] where made != wanted {
                throw RestoreRefusal(
                    "the backup needs \(setting) = \(made), the file says \(wanted): change the file\(advice)"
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

    /// Throws unless the backups have every group that this header names.
    package func lastHeader() throws -> BackupHeader {
        guard let last = headers.last else { throw RestoreRefusal("there is no backup") }
        for cut in last.cut.groups where !settled.contains(cut.group) && parts[cut.group]?.last?.content.cut != cut {
            throw RestoreRefusal("the backup has no \(cut.group)")
        }
        return last
    }

    /// Opens an empty log among the staged files. The caller closes it.
    package func scratchLog(_ name: String, settings: LogSettings) throws -> LogStore<D> {
        try LogStore<D>.open(disk: disk, directory: "\(root)/\(name)", settings: settings, seed: 1).store
    }

    /// Fills an empty log, and returns the last entry of each group that is restored. `coverage` must include `until`.
    ///
    /// - Parameter keys: another empty log, which gets the key partitions instead.
    package func assemble(in main: LogStore<D>, keys: LogStore<D>? = nil) throws -> [GroupID: LogIndex] {
        let last = try lastHeader().cut
        var ends: [GroupID: LogIndex] = [:]
        for cut in last.groups {
            let hasKeys = cut.group.partition.map { Int($0.rawValue) >= last.partitions } ?? false
            let store = hasKeys ? keys ?? main : main
            let logs = RestoredLogs(store, last)
            try join(parts[cut.group] ?? [], in: store)
            ends[cut.group] = cut.index
            if let until, let partition = cut.group.partition, let own = parts[cut.group]?.last?.content.cut {
                ends[cut.group] = try logs.lastEntry(of: partition, upTo: own.index, until: until)
            }
        }
        return ends
    }

    private func join(_ list: [Part], in store: LogStore<D>) throws {
        for (index, part) in list.enumerated() {
            let (content, folder) = (part.content, staging(part.backup))
            if index == 0 {
                try store.adopt(group: content.cut.group, incarnation: content.incarnation, from: folder)
            } else if let after = content.after, after.index < content.cut.index {
                try store.append(
                    group: content.cut.group,
                    incarnation: content.incarnation,
                    from: folder,
                    entries: (after.index + 1)...content.cut.index
                )
            }
        }
    }

    /// Returns the erasures as of the last backup, which `until` must not leave out. Nothing without `until`.
    package func latestErasures(settings: LogSettings) throws -> [(partition: PartitionID, ledger: ErasureLedger)] {
        let last = try lastHeader().cut
        guard until != nil, last.featureLevel >= FeatureLevel.edits else { return [] }
        let store = try scratchLog("latest", settings: settings)
        defer { try? store.close() }
        let logs = RestoredLogs(store, last)
        var found: [(partition: PartitionID, ledger: ErasureLedger)] = []
        for cut in last.groups {
            guard let partition = cut.group.partition, logs.hasRooms(partition) else { continue }
            try join(newest[cut.group] ?? parts[cut.group] ?? [], in: store)
            guard case .rooms(let state) = try logs.state(of: partition, upTo: cut.index) else { continue }
            if state.erasures.count > 0 { found.append((partition, state.erasures)) }
        }
        return found
    }
}
