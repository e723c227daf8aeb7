import BackupFormat
import BackupLogs
import Broker
import DiskSimulation
import LogStorage
import Primitives
import SystemOpenSSL

/// A verified backup, and the committed logs at the time when it was taken.
struct StoredBackup {
    let verified: VerifiedBackup
    let pieces: [BackupPiece]
    /// By group. They may go on after the cut.
    let references: [Oracle.Reference]
    /// By group: whether the chain has all retained messages. That takes a source which held its log for the backup.
    let isComplete: [Bool]

    var cut: ClusterCut { verified.header.cut }
    var since: UInt64? { verified.header.since }
}

/// The requests of one backup, in place of `BackupRun` and `NodeBackup`. Faults may strike between any two of them.
final class BackupAttempt {
    private typealias Replies<T> = [(node: SimulatedNode, life: UInt32, body: T)]

    private unowned let cluster: SimulatedCluster
    private let id: UInt64
    private let isFinal: Bool
    private var random: Xoshiro256
    private var last: StoredBackup?
    /// The processes that have kept their logs since before the cut, and their commit indexes then.
    private var holders: Replies<[GroupID: LogIndex]> = []

    init(_ cluster: SimulatedCluster, since last: StoredBackup?, isFinal: Bool, seed: UInt64) {
        self.cluster = cluster
        self.last = last
        self.isFinal = isFinal
        id = seed | 1
        random = Xoshiro256(seed: seed)
    }

    private var folder: String { "/disk/backup-\(id)" }
    private var members: [SimulatedNode] { cluster.nodes.filter { !$0.isOutside && !$0.isAbandoned } }

    func run(_ done: @escaping (StoredBackup?) -> Void) {
        cluster.simulation.examineLogs()
        let committed = cluster.oracle.references.map { cluster.oracle.mayRewind ? 0 : $0.log.count }
        let completeUntil = copiedUntil()
        makeCut { [self] cut in
            guard let cut else { return done(nil) }
            var header = BackupHeader(id: id, program: "simulation", cut: cut)
            header.completeUntil = completeUntil
            ask(members, checkpoint, after: random.milliseconds(5...200)) { [self, header] replies in
                let backup = copy(header, from: replies.filter { $0.node.life == $0.life && !$0.node.isPaused })
                for (end, count) in zip(cut.groups, committed) where backup != nil && end.index <= count {
                    cluster.fail("a backup ends at \(end), but \(count) entries were committed before it began")
                }
                ask(members, { [self] in close($0, after: backup) }) { _ in done(backup) }
            }
        }
    }

    /// Nodes that are down or paused do not reply in time. Two steps never take as long as `Broker.longestHold`.
    private func ask<T>(
        _ nodes: [SimulatedNode],
        _ request: @escaping (SimulatedNode) -> T?,
        after delay: Interval = .zero,
        then next: @escaping (Replies<T>) -> Void
    ) {
        var replies: Replies<T> = []
        for node in nodes where node.isRunning {
            let event = NodeEvent.edge(shard: 0) { _ in
                if let body = request(node) { replies.append((node, node.life, body)) }
            }
            cluster.schedule(node, event, after: delay + random.microseconds(0...2000))
        }
        let timeout = random.around(.milliseconds(10)) + .milliseconds(3)
        cluster.after(delay + timeout) { next(replies) }
    }

    /// See `BackupHeader.completeUntil`.
    private func copiedUntil() -> Timestamp? {
        let region = cluster.region
        guard region.role == .standby || region.role == .promoting else { return region.role == .fenced ? 0 : nil }
        let statuses = members.flatMap(\.brokers).map { $0.regionStatus() }
        let partitions = statuses.filter { $0.state?.revision == region.revision }.flatMap(\.partitions)
        return partitions.count < cluster.swarm.allPartitions ? nil : partitions.map(\.completeUntil).min()
    }

    private func makeCut(_ done: @escaping (ClusterCut?) -> Void) {
        ask(members, hold) { [self] replies in
            holders = replies
            ask(holders.map(\.node), mark) { [self] marks in
                ask(holders.map(\.node), { [id] node in node.brokers.forEach { $0.release(for: id) } }) { _ in }
                var cut = ClusterCut(
                    cluster: cluster.name,
                    time: cluster.nodes[0].trueWall,
                    featureLevel: cluster.latestControl?.featureLevel ?? 1,
                    partitions: cluster.swarm.partitions,
                    keyPartitions: cluster.swarm.keyPartitions,
                    groups: [],
                    leaders: []
                )
                let missing = cut.fill(from: marks.map { ($0.node.name, $0.body) })
                done(missing.isEmpty && marks.count == holders.count ? cut : nil)
            }
        }
    }

    // MARK: At a node

    private func commits(of node: SimulatedNode) -> [GroupID: LogIndex] {
        Dictionary(node.brokers.flatMap(\.commits).map { ($0.group, $0.index) }, uniquingKeysWith: max)
    }

    private func hold(_ node: SimulatedNode) -> [GroupID: LogIndex]? {
        guard node.brokers.allSatisfy({ $0.hold(for: id) }) else { return nil }
        node.logHold.beginCut(behind: commits(of: node), at: node.trueWall)
        return commits(of: node)
    }

    private func mark(_ node: SimulatedNode) -> [GroupCut]? {
        let cuts = node.brokers.compactMap { $0.cut(for: id) }
        return cuts.count == node.brokers.count ? cuts.flatMap { $0 } : nil
    }

    private func checkpoint(_ node: SimulatedNode) -> Checkpoint? {
        guard let store = node.store, node.stalledUntil <= cluster.now else { return nil }
        cluster.oracle.examine(node)
        let known = commits(of: node)
        do throws(StorageError) {
            try store.beginFile()
            var steps = 0
            while store.hasSealedEntries {
                // The oldest file may have to wait for a sync that is in flight.
                steps += 1
                if steps > 1000 { return nil }
                for row in try store.flushStep() {
                    node.broker(of: row.group).onFlushed(group: row.group, upTo: row.upTo)
                }
            }
            var groups = try store.checkpoint(to: folder).groups
            for row in groups.indices {
                groups[row].commit = known[groups[row].group] ?? 0
                if last == nil { node.logHold.trim(&groups[row]) }
            }
            return Checkpoint(groups: groups)
        } catch {
            switch error {
            case .full: break
            case .corrupt where node.wasTampered: break
            default: cluster.storageFailed(error, node, "checkpoint")
            }
            return nil
        }
    }

    private func close(_ node: SimulatedNode, after backup: StoredBackup?) {
        if let backup { node.logHold.noteStored(backup.since == nil ? .single : .series) }
        try? node.disk.removeAll(in: folder)
    }

    // MARK: Copying

    private func copy(_ header: BackupHeader, from replies: Replies<Checkpoint>) -> StoredBackup? {
        // Between the two, a restored majority may rewind the log of which the backup is a copy.
        guard cluster.simulation.isFaultPhase || isFinal else { return nil }
        let sources = replies.map {
            BackupPlan.Source(node: $0.node.name, isDirect: random.chance(1, in: 2), checkpoint: $0.body)
        }
        if let previous = last {
            let part = BackupPlan.segment(with: previous.cut.groups[0], from: sources, without: [])
            let found = part.flatMap { try? scan($0.content.files[0], of: $0) }
            if found == nil || found != previous.verified.barrier { last = nil }
        }
        var damaged: Set<BackupPlan.Copy> = []
        while true {
            let plan = BackupPlan(header.cut, since: last?.cut.groups ?? [], from: sources, without: damaged)
            guard plan.missing.isEmpty else { return nil }
            let before = damaged.count
            for part in plan.parts where node(of: part).wasTampered {
                for file in part.content.files {
                    do { _ = try scan(file, of: part) } catch { damaged.insert(part.copy(of: file)) }
                }
            }
            guard damaged.count == before else { continue }
            do { return try write(plan, header) } catch {
                cluster.fail("a backup of intact files: \(error)")
                return nil
            }
        }
    }

    private func node(of part: BackupPlan.Part) -> SimulatedNode { cluster.nodes.first { $0.name == part.node }! }

    private func bytes(of file: LogFile, _ part: BackupPlan.Part) -> [UInt8] {
        let group = "\(part.content.cut.group.rawValue).\(part.content.incarnation)"
        return node(of: part).disk.bytes(of: "\(folder)/groups/\(group)/\(file.name)") ?? []
    }

    /// Returns the entry at the part's cut, if the file has it.
    private func scan(_ file: LogFile, of part: BackupPlan.Part) throws -> Entry? {
        var verifier = GroupVerifier(part.content, partitions: cluster.swarm.partitions)
        try verifier.begin(file)
        try verifier.add(bytes(of: file, part))
        try verifier.endFile()
        return verifier.lastEntry
    }

    private func write(_ plan: BackupPlan, _ header: BackupHeader) throws -> StoredBackup {
        var (header, writer, pieces) = (header, BackupWriter(), [BackupPiece]())
        header.since = last?.verified.header.id
        header.sinceTime = last?.cut.time
        let (verifier, digest) = try (BackupVerifier(), SHA256())
        var stream = writer.header(header)
        var isComplete: [Bool] = []
        for (group, part) in plan.parts.enumerated() {
            stream += writer.group(part.content)
            for file in part.content.files {
                let data = bytes(of: file, part)
                stream += writer.file(file)
                stream += writer.data(data)
                try digest.add(data)
                writer.endFile(file, digest: try digest.finish())
            }
            let (cut, source) = (part.content.cut, node(of: part))
            let wasHeld = holders.contains { $0.node === source && $0.life == source.life && $0.body[cut.group] != nil }
            let inherited = part.content.after == nil ? nil : last?.isComplete[group]
            isComplete.append(inherited ?? wasHeld)
            if cluster.oracle.references[group].log.dropFirst(Int(cut.index) - 1).first?.term != cut.term {
                cluster.fail("a backup ends at \(cut), which is not committed")
            }
        }
        try verifier.add(stream + writer.end()) { pieces.append($0) }
        cluster.log { "backup \(header)" }
        let references = cluster.oracle.references
        return StoredBackup(
            verified: try verifier.end(),
            pieces: pieces,
            references: references,
            isComplete: isComplete
        )
    }
}
