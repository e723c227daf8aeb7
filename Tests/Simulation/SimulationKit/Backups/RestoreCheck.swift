import BackupFormat
import BackupLogs
import Broker
import DiskSimulation
import Keys
import LogStorage
import Primitives
import Rooms

/// Restores a chain of backups, whole and until several times, and compares the results with a replay of the committed
/// log. A restore gives exactly the state at that moment, or is refused because the chain does not claim to cover it.
final class RestoreCheck {
    private let cluster: SimulatedCluster
    private let chain: [StoredBackup]
    private let last: StoredBackup
    private var coverage = BackupCoverage()
    /// By backup: the time up to which it has all writes.
    private var reaches: [Timestamp] = []
    /// By group: the last backup's log, replayed as far as the previous comparison needed.
    private var models: [Int: Oracle.Reference] = [:]

    init(_ chain: [StoredBackup], of cluster: SimulatedCluster) {
        (self.cluster, self.chain, last) = (cluster, chain, chain[chain.count - 1])
        for backup in chain {
            coverage.add(backup.verified.span)
            let copied = isOfPrimary(backup) ? nil : backup.verified.header.completeUntil
            reaches.append(min(coverage.latest, backup.cut.time, copied ?? .max))
        }
    }

    private func isOfPrimary(_ backup: StoredBackup) -> Bool {
        zip(backup.references, backup.cut.groups).allSatisfy { $0.moments[Int($1.index) - 1].isActive }
    }

    func run(_ random: inout Xoshiro256) {
        func time(_ group: GroupID, _ index: LogIndex) -> Timestamp {
            last.references[Int(group.rawValue)].moments[Int(index) - 1].time
        }
        var snapshot: Timestamp = 0
        for case .group(let content) in random.pick(chain).pieces {
            for file in content.files where file.kind == .snapshot {
                snapshot = max(snapshot, time(content.cut.group, file.last))
            }
        }
        let end = random.pick(Array(last.cut.groups.dropFirst()))
        let write = time(end.group, random.pick((end.index + 1) / 2...end.index))
        var times = [snapshot, write + random.below(2), random.pick(chain).cut.time + random.below(3)]
        if !coverage.ranges.isEmpty { times.append(random.pick(random.pick(coverage.ranges)) + 1) }
        for time in times.sorted() where time > 1 { check(until: time - 1) }
        check(until: nil)
    }

    private func check(until: Timestamp?) {
        do { try restore(until) } catch {
            let cuts = chain.map { "\($0.cut.time) \($0.cut.groups.map(\.index))" }
            cluster.fail("restoring the backups \(cuts) until \(until.map { "\($0)" } ?? "their end"): \(error)")
        }
    }

    private struct Mismatch: Error, CustomStringConvertible { let description: String }

    private func expect(_ condition: Bool, else text: @autoclosure () -> String) throws {
        if !condition { throw Mismatch(description: text()) }
    }

    private func restore(_ until: Timestamp?) throws {
        let disk = SimulatedDisk()
        try disk.makeDirectory("/disk")
        let staged = StagedChain(
            in: "/disk",
            on: disk,
            partitions: (last.cut.partitions, last.cut.keyPartitions),
            until: until
        )
        for backup in chain {
            for piece in backup.pieces { try staged.take(piece) }
            staged.end(backup.verified)
        }
        if let until, staged.coverage.verdict(on: until) != .covered {
            // A range may begin with a snapshot that is a moment newer than its cut.
            let isListed = coverage.ranges.contains { $0.lowerBound < until && until <= $0.upperBound }
            try expect(!isListed, else: "refused, although they cover \(coverage.ranges)")
            return cluster.sometimes.note(.momentRefused)
        }
        // The first backup that reaches the time decides. A primary's backup also stands in for later times.
        let reaching = reaches.firstIndex { until ?? .max <= $0 }
        try expect(until == nil || reaching != nil || isOfPrimary(last), else: "accepted, but they may lack writes")
        let backup = reaching.map { chain[$0] } ?? last

        var settings = LogSettings()
        settings.walFileSize = 64 << 10
        let store = try LogStore.open(disk: disk, directory: "/disk/data", settings: settings, seed: 1).store
        let (ends, logs) = (try staged.assemble(in: store), RestoredLogs(store, last.cut))
        try compareRecords(of: logs, upTo: ends[.control] ?? 0)
        for partition in cluster.swarm.partitionIDs {
            let (id, group) = (GroupID(partition: partition), Int(partition.rawValue) + 1)
            // Time goes back where another region's snapshot replaces lost writes. The surviving history counts.
            let moments = last.references[group].moments.prefix(Int(backup.cut.groups[group].index))
            let end = LogIndex(1 + (moments.lastIndex { $0.time <= until ?? .max } ?? -1))
            try expect(ends[id] == end, else: "\(id) ends at entry \(ends[id] ?? 0) instead of \(end)")
            let model = try replay(group, upTo: Int(end))
            switch try logs.state(of: partition, upTo: end) {
            case .keys(var keys):
                keys.skip(to: end)
                try expect(keys.encodeSnapshot() == model.keys?.encodeSnapshot(), else: "the keys of \(id) differ")
                if until == nil, keys.keyspace.waiterCount > 0, keys.copy.mode == .active { try pushJobs(to: keys) }
            case .rooms(let rooms):
                try expect(rooms.encodeSnapshot() == model.state?.encodeSnapshot(), else: "the rooms of \(id) differ")
                // The restore reports this.
                if !backup.isComplete[group], logs.lacksMessages(of: rooms) { continue }
                try readMessages(of: rooms, from: logs)
            }
        }
        cluster.sometimes.note(.backupRestored)
        if until != nil { cluster.sometimes.note(.momentRestored) }
    }

    /// The workers that waited when the backup was taken are gone.
    private func pushJobs(to keys: KeyPartition) throws {
        var node = try RestoredKeys(keys, of: cluster)
        let lengths = node.pushJobs()
        try expect(lengths.count == 2 && lengths[0] == lengths[1], else: "a push and the list's length are \(lengths)")
        cluster.sometimes.note(.restoredWithWorkers)
    }

    private func replay(_ group: Int, upTo end: Int) throws -> Oracle.Reference {
        let kept = models.removeValue(forKey: group).flatMap { $0.log.count <= end ? $0 : nil }
        var model = kept ?? Oracle.Reference(group: group, partitions: last.cut.partitions)
        for entry in last.references[group].log[model.log.count..<end] { _ = try model.append(entry) }
        models[group] = model
        return model
    }

    /// Users and revocations are always those of the last backup.
    private func compareRecords(of logs: RestoredLogs<SimulatedDisk>, upTo end: LogIndex) throws {
        let node = ClusterNode(id: NodeID(100), name: "restored")
        let entries = Array(last.references[0].log.prefix(Int(last.cut.groups[0].index)))
        let model = try RestoredCluster(last.cut, snapshot: [], entries: entries, node: node, time: 0)
        try expect(logs.cluster(upTo: end, foundedBy: node, at: 0).records == model.records, else: "the records differ")
    }

    private func readMessages(of state: PartitionState, from logs: RestoredLogs<SimulatedDisk>) throws {
        for room in state.roomNames.sorted(by: RoomName.precedes) {
            let head = state.head(of: room)
            var next = head.first
            while next < head.next {
                let page = try logs.messages(of: room, in: state, from: next)
                try expect(page.first?.offset == next, else: "\(room) cannot be read from \(next) on: \(head)")
                for publication in page {
                    let position = Position(epoch: head.epoch, offset: next)
                    cluster.simulation.messages.observe(messageNumber(publication.body), in: room, at: position)
                    next += 1
                }
            }
        }
    }
}
