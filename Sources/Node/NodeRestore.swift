import BackupFormat
import Broker
import ClusterConfiguration
import EventLoops
import Glibc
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

/// Makes the data directory of a new cluster's first node from a backup, and from those that continue it.
///
/// The files are first written to `restoring/` in the data directory. While that is there, no node starts. They are
/// then adopted by a new log (`LogStore.adopt`), in which each group goes on behind the backup's cut
/// (`RestoredCluster`).
package final class NodeRestore {
    /// What was restored.
    package struct Report: Sendable {
        package var cluster: String
        package var backups: Int
        package var groups: Int
        package var bytes: Int
        /// Everything that was acknowledged before this time is there.
        package var time: Timestamp
        /// The same for users and revocations, which are always those of the newest backup.
        package var recordsTime: Timestamp
        /// Of the newest backup.
        package var id: UInt64
        /// The identity of the new cluster.
        package var identity: String
        package var stock: Stock
    }

    /// What the logs of a backup amount to.
    package struct Stock: Sendable {
        /// The retained messages of each room.
        package var rooms: [(name: RoomName, head: RoomHead)] = []
        /// Those of the keyed rooms that were asked for.
        package var tables: [(room: RoomName, table: KeyedTable)] = []
        package var keys = 0
        /// Those of the keys that expire.
        package var expiringKeys = 0
        /// Users of Redis clients, and users whose tokens are revoked.
        package var users = 0
        package var revocations = 0

        package var messages: UInt64 { rooms.reduce(0) { $0 + $1.head.next - $1.head.first } }
    }

    private struct Part {
        var backup: Int
        var content: GroupContent
    }

    private static let readBytes = 4 << 20

    private let configuration: ClusterConfiguration
    private let own: ClusterConfiguration.Node
    private let keepsRecords: Bool
    private let disk = PosixDisk()
    private let target: NewDirectory
    private var headers: [BackupHeader] = []
    /// What restores each group: one part that has it whole, and those that continue it.
    private var parts: [GroupID: [Part]] = [:]
    private var group: GroupContent?
    private var file: (file: DiskFile, offset: Int)?
    private var bytes = 0

    private func staging(_ backup: Int) -> String { "\(target.staging)/\(backup)" }

    /// Throws if the node's data directory is not empty. It must exist.
    ///
    /// - Parameter keepsRecords: false leaves out the users of Redis clients and revoked tokens.
    package init(configuration: ClusterConfiguration, node name: String, keepsRecords: Bool = true)
        throws
    {
        guard let own = configuration.node(id: name) else {
            throw NodeError.unknownNode(name, known: configuration.nodes.map(\.id))
        }
        guard configuration.mode != .redis else {
            throw RestoreRefusal(
                "a node in Redis mode keeps no data: cluster.backplane must be \"cluster\""
            )
        }
        self.configuration = configuration
        self.own = own
        self.keepsRecords = keepsRecords
        target = try NewDirectory(own.dataDirectory)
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
            // The disk works while the next piece is read.
            if offset % (8 << 20) == 0 { disk.startWriting(file) }
            self.file?.offset += bytes.count
            self.bytes += bytes.count
        case .manifest: try endFile()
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
                    "this backup does not continue the one before it: name them in their order"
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
        guard cut.featureLevel <= BrokerSettings.supportedFeatureLevel else {
            throw RestoreRefusal(
                "the backup is of version \(header.program): use that program, or a newer one"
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

    /// Makes the data directory, in which the node can then be started.
    ///
    /// - Parameters:
    ///   - until: leaves out what was written later. Nil: everything in the backups.
    ///   - tables: selects the keyed rooms whose tables the report gets.
    package func finish(until: Timestamp? = nil, tables: (RoomName) -> Bool = { _ in false }) throws -> Report {
        guard let last = headers.last else { throw RestoreRefusal("there is no backup") }
        for cut in last.cut.groups where parts[cut.group]?.last?.content.cut != cut {
            throw RestoreRefusal("the backup has no \(cut.group)")
        }
        let (store, _) = try LogStore<PosixDisk>.open(
            disk: disk,
            directory: target.path,
            settings: LogSettings(configuration),
            seed: SecureRandom.number()
        )
        var ends: [GroupID: LogIndex] = [:]
        var hasOlder = false
        for cut in last.cut.groups {
            for (place, part) in (parts[cut.group] ?? []).enumerated() {
                let (content, folder) = (part.content, staging(part.backup))
                if place == 0 {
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
            if let until, cut.group != .control {
                let (end, isOlder) = try lastEntry(of: cut, in: store, until: until)
                ends[cut.group] = end
                hasOlder = hasOlder || isOlder
            }
        }
        if let until, !hasOlder {
            throw RestoreRefusal("nothing in this backup is from before \(UTCText.of(until))")
        }
        var stock = try stock(of: store, ends, tables)
        let identity = try begin(store, last.cut, ends, counting: &stock)
        try store.close()
        try target.finish()
        return Report(
            cluster: last.cut.cluster,
            backups: headers.count,
            groups: last.cut.groups.count,
            bytes: bytes,
            time: min(until ?? .max, last.cut.time),
            recordsTime: last.cut.time,
            id: last.id,
            identity: identity,
            stock: stock
        )
    }

    /// Adds the entries with which the new cluster begins, and the files that make the directory a node's. Returns the
    /// cluster's identity.
    private func begin(
        _ store: LogStore<PosixDisk>,
        _ cut: ClusterCut,
        _ ends: [GroupID: LogIndex],
        counting stock: inout Stock
    ) throws -> String {
        let node = try ClusterNode(own, NodeIdentity.load(from: store).node)
        let controlEnd = ends[.control] ?? 0
        let snapshot = try store.newestSnapshot(group: .control)
        var entries: [Entry] = []
        try readEntries(of: .control, in: store, (snapshot?.descriptor.index ?? 0) + 1, controlEnd) {
            entry in
            entries.append(entry)
            return true
        }
        func restored(keepsRecords: Bool) throws -> RestoredCluster {
            try RestoredCluster(
                cut,
                snapshot: snapshot?.state ?? [],
                entries: entries,
                node: node,
                time: WallClock.now(),
                keepsRecords: keepsRecords
            )
        }
        let whole = try restored(keepsRecords: true)
        stock.users = whole.control.records.rows(NodeRecords.users).count
        stock.revocations = whole.control.records.rows(NodeRecords.revoked).count
        let cluster = keepsRecords ? whole : try restored(keepsRecords: false)
        var random = Xoshiro256(seed: try SecureRandom.number())
        var items: [LogItem] = []
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition else { continue }
            let item = cluster.beginning(of: partition, after: end, random: &random)
            items.append(LogItem(group: item.group, hardState: item.hardState, entries: item.entries))
        }
        try store.append(items)
        return try cluster.begin(in: store, after: controlEnd)
    }

    /// Calls `body` for the entries `first...last` until it returns false.
    private func readEntries(
        of group: GroupID,
        in store: LogStore<PosixDisk>,
        _ first: LogIndex,
        _ last: LogIndex,
        _ body: (Entry) throws -> Bool
    ) throws {
        var next = first
        while next <= last {
            let entries = try store.read(
                group: group,
                from: next,
                upTo: last,
                maxBytes: NodeRestore.readBytes
            )
            guard !entries.isEmpty else { throw NodeError.shortLog(group: group, entry: next) }
            for entry in entries { guard try body(entry) else { return } }
            next += LogIndex(entries.count)
        }
    }

    // MARK: What there is

    /// Applies all logs, to see what is in them. The node will do so again when it starts.
    private func stock(of store: LogStore<PosixDisk>, _ ends: [GroupID: LogIndex], _ tables: (RoomName) -> Bool) throws
        -> Stock
    {
        var stock = Stock()
        for (group, end) in ends.sorted(by: { $0.key < $1.key }) {
            guard let partition = group.partition else { continue }
            let snapshot = try store.newestSnapshot(group: group)
            let first = (snapshot?.descriptor.index ?? 0) + 1
            if Int(partition.rawValue) < configuration.cluster.partitions {
                var rooms =
                    try snapshot.map {
                        try PartitionState(partition: partition, snapshot: $0.state, tailBytesMax: 0)
                    }
                    ?? PartitionState(partition: partition, tailBytesMax: 0)
                var effects: [PartitionState.Effect] = []
                try readEntries(of: group, in: store, first, end) { entry in
                    if entry.kind == .command {
                        try rooms.apply(index: entry.index, data: entry.data, into: &effects)
                        effects.removeAll(keepingCapacity: true)
                    }
                    return true
                }
                stock.rooms += rooms.roomNames.map { ($0, rooms.head(of: $0)) }
                stock.tables += rooms.roomNames.filter(tables).map { ($0, rooms.table(of: $0)) }
            } else {
                let share = share(of: partition)
                var keys =
                    try snapshot.map {
                        try KeyPartition(partition: partition, snapshot: $0.state, share: share)
                    }
                    ?? KeyPartition(partition: partition, share: share)
                var effects: [KeyPartition.Effect] = []
                try readEntries(of: group, in: store, first, end) { entry in
                    if entry.kind == .command {
                        try keys.apply(index: entry.index, data: entry.data, into: &effects)
                        effects.removeAll(keepingCapacity: true)
                    }
                    return true
                }
                for database in 0..<Keyspace.databaseCount {
                    stock.keys += keys.keyspace.keyCount(database)
                    stock.expiringKeys += keys.keyspace.expiringCount(database)
                }
            }
        }
        stock.rooms.sort { RoomName.precedes($0.name, $1.name) }
        return stock
    }

    private func share(of partition: PartitionID) -> KeyShare {
        KeyShare(
            partition: Int(partition.rawValue) - configuration.cluster.partitions,
            of: configuration.keys.partitions
        )
    }

    // MARK: A moment in the past

    /// Returns the last entry of a partition that was written until then, and whether there is any.
    private func lastEntry(
        of cut: GroupCut,
        in store: LogStore<PosixDisk>,
        until: Timestamp
    ) throws -> (index: LogIndex, isOlder: Bool) {
        let snapshot = try store.newestSnapshot(group: cut.group)
        let base = snapshot?.descriptor.index ?? 0
        if let snapshot, let time = try time(of: cut.group, snapshot.state), time > until {
            throw RestoreRefusal(
                "\(cut.group) can only be restored from \(UTCText.of(time)) on: take an older backup, and those that "
                    + "continue it"
            )
        }
        var (last, isOlder) = (base, snapshot != nil)
        try readEntries(of: cut.group, in: store, base + 1, cut.index) { entry in
            if entry.kind == .command {
                let time = try RestoredCluster.time(of: entry)
                if time > until { return false }
                // A new cluster writes its first settings before it knows the time.
                if time > 0 { isOlder = true }
            }
            last = entry.index
            return true
        }
        return (last, isOlder)
    }

    private func time(of group: GroupID, _ state: [UInt8]) throws -> Timestamp? {
        guard let partition = group.partition else { return nil }
        if Int(partition.rawValue) < configuration.cluster.partitions {
            return try PartitionState(partition: partition, snapshot: state, tailBytesMax: 0).now
        }
        return try KeyPartition(partition: partition, snapshot: state, share: share(of: partition)).now
    }
}

/// Formats and parses times in UTC (RFC 3339).
package enum UTCText {
    /// Such as `2026-12-22T20:00:00Z`, from milliseconds since 1970.
    package static func of(_ time: Timestamp) -> String {
        var seconds = time_t(time / 1000)
        var parts = tm()
        gmtime_r(&seconds, &parts)
        var text = [CChar](repeating: 0, count: 32)
        strftime(&text, text.count, "%Y-%m-%dT%H:%M:%SZ", &parts)
        return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    /// Returns nil if the text is not a time in UTC. Seconds may be left out.
    package static func parse(_ text: String) -> Timestamp? {
        let halves = text.split(separator: "T", omittingEmptySubsequences: false)
        guard halves.count == 2, halves[1].hasSuffix("Z") else { return nil }
        let date = halves[0].split(separator: "-", omittingEmptySubsequences: false).map { Int32($0) }
        let clock = halves[1].dropLast().split(separator: ":", omittingEmptySubsequences: false).map {
            Int32($0)
        }
        guard date.count == 3, (2...3).contains(clock.count), let year = date[0], let month = date[1],
            let day = date[2], let hour = clock[0], let minute = clock[1],
            let second = clock.count == 3 ? clock[2] : 0, (1970...9999).contains(year),
            (1...12).contains(month),
            (1...31).contains(day), (0...23).contains(hour), (0...59).contains(minute),
            (0...60).contains(second)
        else { return nil }
        var parts = tm()
        (parts.tm_year, parts.tm_mon, parts.tm_mday) = (year - 1900, month - 1, day)
        (parts.tm_hour, parts.tm_min, parts.tm_sec) = (hour, minute, second)
        return Timestamp(timegm(&parts)) * 1000
    }
}
