import BackupFormat
import BackupLogs
import CommandKit
import EventLoops
import Primitives
import SystemOpenSSL

/// Takes one backup of a running cluster: requests a cut, then checkpoints that include it, and writes their files.
///
/// Files are verified while they are written. If one is damaged, the backup restarts, and this time finds an intact
/// replica of every group before it writes anything.
struct BackupRun {
    struct Outcome {
        var header: BackupHeader
        var files: Int
        var bytes: Int
        var seconds: Double
    }

    private static let attempts = 5

    private let nodes: BackupNodes
    private let interruption: BackupInterruption
    private let kind: LogHold.Kind
    private var last: VerifiedBackup?
    private let isStream: Bool
    private var damaged: Set<BackupPlan.Copy> = []
    /// Why nodes and replicas were skipped.
    private var faults: [String] = []

    /// - Parameters:
    ///   - last: the backup that this one should continue.
    ///   - isStream: the target cannot be rewound, so all files are verified before it gets its first byte.
    init(
        _ nodes: BackupNodes,
        _ interruption: BackupInterruption,
        _ kind: LogHold.Kind,
        last: VerifiedBackup?,
        isStream: Bool
    ) {
        (self.nodes, self.interruption, self.kind, self.last, self.isStream) = (
            nodes, interruption, kind, last, isStream
        )
    }

    static func announceFull(because reason: String) { Output.error("vencejo: taking a full backup: \(reason)") }

    /// - Parameter open: makes the target for about that many bytes. Called when everything else is ready.
    mutating func run(version: String, _ open: (BackupHeader, Int) throws -> BackupTarget) async throws -> Outcome {
        let began = MonotonicClock.now()
        var missing: [GroupID] = []
        for _ in 0..<BackupRun.attempts {
            let id = UInt64.random(in: 1...UInt64.max)
            let cut = try await nodes.cut()
            interruption.note { [nodes] in await nodes.close(id) }
            do {
                let plan = try await plan(cut, id)
                // A replica may have saved a snapshot after the cut and dropped the log before it. A new cut fixes
                // that.
                missing = plan.missing
                if missing.isEmpty {
                    await nodes.close(id, except: Set(plan.parts.map(\.node)))
                    var header = BackupHeader(id: id, since: last?.header.id, program: version, cut: cut)
                    (header.clusterID, header.sinceTime) = (nodes.clusterID, last?.header.cut.time)
                    header.site = nodes.site
                    header.completeUntil = nodes.completeUntil
                    let files = try await write(plan, header, to: try open(header, plan.bytes))
                    await nodes.close(id, stored: kind)
                    warnOfGaps(in: plan)
                    let seconds = (MonotonicClock.now() - began).seconds
                    return Outcome(header: header, files: files, bytes: plan.bytes, seconds: seconds)
                }
            } catch let bad as BackupNodes.BadReplica where !isStream {
                await interruption.awaitExit()
                skip(bad)
            } catch {
                await interruption.awaitExit()
                await nodes.close(id)
                throw error
            }
            await nodes.close(id)
        }
        let reasons = faults.isEmpty ? "see vencejo status" : faults.suffix(5).joined(separator: "; ")
        throw BackupFailure(missing.isEmpty ? reasons : "no node can supply \(BackupRun.list(missing)): \(reasons)")
    }

    private static func list(_ groups: [GroupID]) -> String {
        groups.prefix(10).map(\.description).joined(separator: ", ") + (groups.count > 10 ? " and others" : "")
    }

    private func warnOfGaps(in plan: BackupPlan) {
        guard last != nil, !plan.wholePartitions.isEmpty else { return }
        Output.error(
            "vencejo: warning: the log of \(BackupRun.list(plan.wholePartitions)) does not reach back to the last "
                + "backup, so --until may not reach every moment since. Each erasure has that effect. Otherwise, see "
                + "backup check and log.backup_hold_size"
        )
    }

    private mutating func skip(_ bad: BackupNodes.BadReplica) {
        if let file = bad.file { damaged.insert(BackupPlan.Copy(node: bad.node, group: file.group, file: file.name)) }
        guard !faults.contains(bad.description) else { return }
        faults.append(bad.description)
        Output.error("vencejo: warning: \(bad). Trying another replica")
    }

    // MARK: Planning

    /// Requests checkpoints until all groups are covered, from as few nodes as possible.
    private mutating func plan(_ cut: ClusterCut, _ id: UInt64) async throws -> BackupPlan {
        var waiting = nodes.preferred(for: cut)[...]
        var sources: [BackupPlan.Source] = []
        var intact: Set<BackupPlan.Copy> = []
        var batchSize = 1
        while true {
            let plan = BackupPlan(cut, since: last?.header.cut.groups ?? [], from: sources, without: damaged)
            if !waiting.isEmpty, !plan.missing.isEmpty || last != nil && !plan.wholePartitions.isEmpty {
                sources += await checkpoints(of: waiting.prefix(batchSize), id)
                waiting = waiting.dropFirst(batchSize)
                batchSize *= 2
                continue
            }
            guard plan.missing.isEmpty else { return plan }
            do {
                if let last, try await !sharesHistory(with: last, sources, id) {
                    BackupRun.announceFull(because: "this cluster's log does not continue the last backup")
                    self.last = nil
                    continue
                }
                for part in plan.parts where isStream || !damaged.isEmpty {
                    for file in part.content.files where intact.insert(part.copy(of: file)).inserted {
                        try await nodes.read(file, of: part, id)
                    }
                }
                return plan
            } catch let bad as BackupNodes.BadReplica {
                await interruption.awaitExit()
                skip(bad)
                if bad.file == nil { sources.removeAll { $0.node == bad.node } }
            }
        }
    }

    private mutating func checkpoints(of names: ArraySlice<String>, _ id: UInt64) async -> [BackupPlan.Source] {
        let (nodes, isIncrement) = (nodes, last != nil)
        var sources: [BackupPlan.Source] = []
        for task in names.map({ name in Task { await nodes.checkpoint(of: name, id, isIncrement: isIncrement) } }) {
            switch await task.value {
            case .success(let source): sources.append(source)
            case .failure(let bad): skip(bad)
            }
        }
        return sources
    }

    /// Whether the control group's log contains the exact entry at which `last` ended. The cluster id does not prove
    /// that: cloned data directories share it, and backups of version 0.3.0 have none.
    private func sharesHistory(
        with last: VerifiedBackup,
        _ sources: [BackupPlan.Source],
        _ id: UInt64
    ) async throws -> Bool {
        guard last.header.clusterID ?? nodes.clusterID == nodes.clusterID, let barrier = last.barrier,
            let end = last.header.cut[.control],
            let part = BackupPlan.segment(with: end, from: sources, without: damaged)
        else { return false }
        return try await nodes.read(part.content.files[0], of: part, id) == barrier
    }

    // MARK: Writing

    private func write(_ plan: BackupPlan, _ header: BackupHeader, to target: BackupTarget) async throws -> Int {
        var writer = BackupWriter()
        let digest = try SHA256()
        let progress = BackupProgress("backup")
        defer { progress.end() }
        let total = plan.bytes
        var done = 0
        try target.write(writer.header(header))
        for part in plan.parts {
            try target.write(writer.group(part.content))
            for file in part.content.files {
                try target.write(writer.file(file))
                try await nodes.read(file, of: part, header.id) { bytes in
                    try digest.add(bytes)
                    try target.write(writer.data(bytes))
                    done += bytes.count
                    progress.show(done, of: total)
                }
                writer.endFile(file, digest: try digest.finish())
            }
        }
        try target.write(writer.end())
        try target.finish()
        return writer.manifest.files.count
    }
}
