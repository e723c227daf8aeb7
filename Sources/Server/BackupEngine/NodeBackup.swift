import Admin
import BackupFormat
import Broker
import ClusterConfiguration
import EventLoops
import Glibc
import Locks
import LogStorage
import PeerProtocol
import Primitives
import Tracing

/// What a node does for `vencejo backup`. The operator's command asks one node for a cut through all groups, then each
/// node for a checkpoint of its log, and reads the files that it needs.
///
/// | Request | Answer |
/// |---|---|
/// | `POST /backup/cut` | `ClusterCut`. This node asks all others for `hold`, then for `mark`, then for `release`. |
/// | `POST /backup/open?id=[&held]` | `Checkpoint`, or 503 while it is being made. `held`: for an increment. |
/// | `GET /backup/read?id=&group=&incarnation=&file=&offset=` | up to `BackupLimits.chunk` bytes of the file |
/// | `POST /backup/close?id=[&stored=]` | nothing. `stored` names the `LogHold.Kind` of a backup that is complete. |
/// | `POST /backup/report?outcome=&milliseconds=&bytes=[&reason=]` | nothing. Updates the `BackupHistory`. |
/// | `POST /backup/inventory?horizon=` | `StateInventory`, only on the node of a drill |
package final class NodeBackup: Sendable {
    private struct Held {
        var checkpoint: Result<Checkpoint, StorageError>?
        var lastUse = MonotonicClock.now()
    }

    /// The maximum number of checkpoints. Each keeps files on the disk that the log no longer needs.
    private static let maxCheckpoints = 2
    /// A checkpoint that nobody has read for this long is removed.
    private static let timeout = Interval.seconds(120)
    /// How long to wait for another node during a cut.
    private static let stepTimeout = Interval.milliseconds(200)

    private let node: any BackupHost
    private let held = Lock<[UInt64: Held]>([:])

    package var rooms: RestoreCalls { RestoreCalls(node: node) }

    /// In the data directory, because files can only be linked within a file system.
    package var folder: String { node.own.dataDirectory + "/backup" }

    package init(_ node: any BackupHost) {
        self.node = node
        // Remove the checkpoints that an earlier process left behind.
        let left = (try? PosixDisk().list(folder)) ?? []
        guard !left.isEmpty else { return }
        let folder = folder
        node.writer.runAtLowPriority(
            { for name in left { try? PosixDisk().removeAll(in: "\(folder)/\(name)") } },
            completion: { _ in }
        )
    }

    package func answer(_ operation: String, _ parameters: [String: String]) async -> Result<[UInt8], BackupRefusal> {
        if operation == "cut" { return await cut() }
        if operation == "report" { return await record(parameters) }
        if operation == "inventory", node.isBackupViewer {
            return .success(await inventory(horizon: parameters["horizon"].flatMap { Timestamp($0) } ?? 0).encoded())
        }
        guard let id = parameters["id"].flatMap({ UInt64($0) }) else {
            return refuse(400, "the id parameter is missing")
        }
        switch operation {
        case "hold":
            let commits = await onShards { $0.hold(for: id) ? $0.commits : nil }
            guard commits.allSatisfy({ $0 != nil }) else { return refuse(409, "another backup is making its cut") }
            node.heldLog.beginCut(behind: NodeBackup.byGroup(commits.flatMap { $0 ?? [] }))
            return .success([])
        case "mark": return await mark(id)
        case "release":
            _ = await onShards { $0.release(for: id) }
            return .success([])
        case "open": return open(id, withHeldLog: parameters["held"] != nil)
        case "read": return await read(id, parameters)
        case "close":
            if let kind = parameters["stored"].flatMap(LogHold.Kind.init(rawValue:)) {
                node.heldLog.noteStored(kind)
            }
            close(id)
            return .success([])
        default: return refuse(404, "no such path")
        }
    }

    private func refuse<T>(_ status: UInt16, _ reason: String) -> Result<T, BackupRefusal> {
        .failure(BackupRefusal(status: status, reason: reason))
    }

    private func record(_ parameters: [String: String]) async -> Result<[UInt8], BackupRefusal> {
        guard let outcome = parameters["outcome"].flatMap(BackupHistory.Outcome.init(rawValue:)),
            let milliseconds = parameters["milliseconds"].flatMap({ UInt64($0) }),
            let bytes = parameters["bytes"].flatMap({ UInt64($0) })
        else { return refuse(400, "the parameters outcome (success or failure), milliseconds and bytes are required") }
        var run = BackupHistory.Run(finished: WallClock.now(), milliseconds: milliseconds, bytes: bytes)
        run.reason = PrintableText.of(parameters["reason"] ?? "")
        if let reason = await node.record(BackupHistory.rows(for: run, outcome)) { return refuse(503, reason) }
        return .success([])
    }

    private func inventory(horizon: Timestamp) async -> StateInventory {
        var inventory = StateInventory(horizon: horizon)
        for state in await onShards({ $0.states }).joined() { inventory.add(state) }
        inventory.add(records: await onShards { $0.control.records }.max { $0.revision < $1.revision })
        return inventory
    }

    // MARK: The cut

    /// Runs `body` on the brokers of all shards concurrently.
    private func onShards<T: Sendable>(_ body: @escaping @Sendable (Broker) -> T) async -> [T] {
        await withTaskGroup(of: T.self) { [node] group in
            for shard in node.shards {
                group.addTask {
                    await withCheckedContinuation { continuation in
                        node.run(onShard: shard) { broker, _ in continuation.resume(returning: body(broker)) }
                    }
                }
            }
            var answers: [T] = []
            for await answer in group { answers.append(answer) }
            return answers
        }
    }

    private func mark(_ id: UInt64) async -> Result<[UInt8], BackupRefusal> {
        let cuts = await onShards { $0.cut(for: id) }
        guard cuts.allSatisfy({ $0 != nil }) else { return refuse(409, "the owners have already resumed writing") }
        var writer = ByteWriter()
        writer.write(cuts.flatMap { $0 ?? [] })
        return .success(writer.bytes)
    }

    private func cut() async -> Result<[UInt8], BackupRefusal> {
        let level = await onShards { $0.control.featureLevel }.max() ?? 0
        guard level >= FeatureLevel.oldestServed else { return refuse(503, "the cluster has not formed yet") }
        var reason = ""
        for attempt in 0..<10 {
            if attempt > 0 { try? await Task.sleep(for: .milliseconds(UInt64.random(in: 50...300))) }
            switch await tryCut(level) {
            case .success(let cut): return .success(cut.encoded())
            case .failure(let refusal): reason = refusal.reason
            }
        }
        return refuse(503, reason)
    }

    private func tryCut(_ level: UInt16) async -> Result<ClusterCut, BackupRefusal> {
        let id = UInt64.random(in: 1...UInt64.max)
        let began = MonotonicClock.now()
        let holding = await ask("hold", id, node.members)
        defer { Task { await ask("release", id, holding.map(\.node)) } }
        let marks = await ask("mark", id, holding.map(\.node))
        // Owners resume on their own after `longestHold`, and the control group never pauses. The cut is therefore
        // consistent only if every group was cut before any owner resumed.
        let took = MonotonicClock.now() - began
        guard took < Broker.longestHold, marks.count == holding.count else {
            return refuse(
                503,
                "the nodes took \(took.milliseconds) ms to agree on a cut; retry when they are less busy"
            )
        }
        var cut = ClusterCut(
            cluster: node.configuration.cluster.name,
            time: WallClock.now(),
            featureLevel: level,
            partitions: node.configuration.cluster.partitions,
            keyPartitions: node.configuration.keys.partitions,
            groups: [],
            leaders: []
        )
        func readCuts(_ reader: inout ByteReader) throws(DecodeError) -> [GroupCut] { try reader.readCuts() }
        let missing = cut.fill(from: marks.map { ($0.node, (try? $0.body.decoded(readCuts)) ?? []) })
        let names = missing.prefix(10).map(\.description).joined(separator: ", ")
        return missing.isEmpty ? .success(cut) : refuse(503, "no owner is reachable for \(names)")
    }

    /// Sends one step of the cut to all `names`, and returns the replies of those that succeeded.
    @discardableResult
    private func ask(_ operation: String, _ id: UInt64, _ names: [String]) async -> [(node: String, body: [UInt8])] {
        await withTaskGroup(of: (String, [UInt8]?).self) { group in
            for name in names {
                group.addTask { [self] in
                    if name == node.own.id { return (name, try? await answer(operation, ["id": "\(id)"]).get()) }
                    let request = AdminRequest(isPost: true, target: "/backup/\(operation)?id=\(id)")
                    return (name, await node.send(request, to: name, timeout: NodeBackup.stepTimeout))
                }
            }
            var answers: [(node: String, body: [UInt8])] = []
            for await (name, body) in group { if let body { answers.append((name, body)) } }
            return answers
        }
    }

    // MARK: Checkpoints

    private func open(_ id: UInt64, withHeldLog: Bool) -> Result<[UInt8], BackupRefusal> {
        enum Step {
            case begin
            case wait
            case full
            case done(Result<Checkpoint, StorageError>)
        }
        let step = held.withLock { held -> Step in
            guard let known = held[id] else {
                guard held.count < NodeBackup.maxCheckpoints else { return .full }
                held[id] = Held()
                return .begin
            }
            held[id]?.lastUse = MonotonicClock.now()
            return known.checkpoint.map { .done($0) } ?? .wait
        }
        switch step {
        case .full: return refuse(409, "\(NodeBackup.maxCheckpoints) backups are already in progress")
        case .begin:
            Task { await make(id, withHeldLog: withHeldLog) }
            return refuse(503, "the checkpoint is being created")
        case .wait: return refuse(503, "the checkpoint is being created")
        case .done(.success(let checkpoint)): return .success(checkpoint.encoded())
        case .done(.failure(let error)):
            close(id)
            return refuse(500, "no checkpoint: \(error)")
        }
    }

    private static func byGroup(_ commits: [(group: GroupID, index: LogIndex)]) -> [GroupID: LogIndex] {
        Dictionary(commits.map { ($0.group, $0.index) }, uniquingKeysWith: max)
    }

    private func make(_ id: UInt64, withHeldLog: Bool) async {
        // Read the commit indexes first: those entries are already in the log, so the checkpoint will include them.
        let known = NodeBackup.byGroup(await onShards { $0.commits }.flatMap { $0 })
        let (parent, target) = (folder, "\(folder)/\(id)")
        let made: Result<Checkpoint, StorageError> = await withCheckedContinuation { continuation in
            if mkdir(parent, 0o750) != 0, errno != EEXIST {
                let error = DiskError(.makeDirectory, parent, errno)
                return continuation.resume(returning: .failure(.disk(error)))
            }
            node.writer.checkpoint(to: target) { continuation.resume(returning: $0) }
        }
        let checkpoint = made.map { made in
            Checkpoint(
                groups: made.groups.compactMap { group in
                    guard let commit = known[group.group] else { return nil }
                    var group = group
                    group.commit = commit
                    if !withHeldLog { node.heldLog.trim(&group) }
                    return group
                }
            )
        }
        let isWanted = held.withLock { held in
            held[id]?.checkpoint = checkpoint
            held[id]?.lastUse = MonotonicClock.now()
            return held[id] != nil
        }
        guard isWanted else { return remove(id) }
        while let lastUse = held.withLock({ $0[id]?.lastUse }) {
            guard MonotonicClock.now() - lastUse < NodeBackup.timeout else { return close(id) }
            try? await Task.sleep(for: .seconds(5))
        }
    }

    private func close(_ id: UInt64) { if held.withLock({ $0.removeValue(forKey: id) }) != nil { remove(id) } }

    private func remove(_ id: UInt64) {
        let path = "\(folder)/\(id)"
        node.writer.runAtLowPriority({ try? PosixDisk().removeAll(in: path) }, completion: { _ in })
    }

    private func read(_ id: UInt64, _ parameters: [String: String]) async -> Result<[UInt8], BackupRefusal> {
        guard let group = parameters["group"].flatMap({ UInt32($0) }),
            let incarnation = parameters["incarnation"].flatMap({ UInt64($0) }), let file = parameters["file"],
            let offset = parameters["offset"].flatMap({ Int($0) }), offset >= 0, LogFile.isName(file)
        else { return refuse(400, "the parameters group, incarnation, file and offset are required") }
        let isOpen = held.withLock { held in
            held[id]?.lastUse = MonotonicClock.now()
            return held[id]?.checkpoint != nil
        }
        guard isOpen else { return refuse(404, "this backup has ended, or nobody has read it for two minutes") }
        let path = "\(folder)/\(id)/groups/\(group).\(incarnation)/\(file)"
        let part: Result<[UInt8], DiskError> = await withCheckedContinuation { continuation in
            node.writer.runAtLowPriority(
                {
                    do throws(DiskError) {
                        return .success(try PosixDisk().part(of: path, from: offset, count: BackupLimits.chunk))
                    } catch {
                        return .failure(error)
                    }
                },
                completion: { continuation.resume(returning: $0) }
            )
        }
        return part.mapError { BackupRefusal(status: 500, reason: "\($0)") }
    }
}
