import Admin
import BackupFormat
import ClusterConfiguration
import EventLoops
import Glibc
import Locks
import Node
import Primitives
import SystemOpenSSL

/// Makes one backup of a running cluster: asks for the cut, for checkpoints that reach up to it, and writes the files.
struct BackupRun {
    struct Outcome {
        var header: BackupHeader
        var files: Int
        var bytes: Int
        var seconds: Double
    }

    /// The longest time between two requests for a part of a file.
    private static let longestPause = Interval.milliseconds(100)

    let cluster: ClusterAdmin
    let interruption: BackupInterruption
    /// The backup that this one continues.
    var last: BackupHeader?

    /// - Parameter open: makes the target. Called when everything else is ready.
    func run(_ open: (BackupHeader) throws -> BackupTarget) async throws -> Outcome {
        let began = MonotonicClock.now()
        guard !cluster.doors.isEmpty else {
            throw BackupFailure("no node's admin port answers. Is the cluster running?")
        }
        var missing = ""
        for _ in 0..<5 {
            let id = UInt64.random(in: 1...UInt64.max)
            let cut = try await cut()
            interruption.note { await close(id) }
            do {
                let plan = try await plan(cut, id)
                if plan.missing.isEmpty {
                    let needed = Set(plan.parts.map(\.node))
                    await close(id, except: needed)
                    let header = BackupHeader(id: id, since: last?.id, program: NodeReport.version, cut: cut)
                    let files = try await write(plan, header, to: try open(header))
                    await close(id)
                    return Outcome(
                        header: header,
                        files: files,
                        bytes: plan.bytes,
                        seconds: (MonotonicClock.now() - began).seconds
                    )
                }
                // A snapshot was saved behind the cut, and the log before it is gone. Another cut is behind it.
                missing = plan.missing.prefix(10).map(\.description).joined(separator: ", ")
            } catch {
                await close(id)
                throw error
            }
            await close(id)
        }
        throw BackupFailure("no node has a sound copy of \(missing): see vencejo status")
    }

    // MARK: Asking

    private func request(
        _ target: String,
        _ method: String = "POST",
        to node: String,
        within timeout: Interval = .seconds(15)
    ) async throws -> HTTPExchange.Response {
        try await cluster.send("/backup/" + target, method: method, to: node, timeout: timeout)
    }

    private static func reason(_ response: HTTPExchange.Response) -> String {
        if response.status == 404 { return "its program is too old for backups" }
        return AdminRefusal(json: response.body)?.error ?? "status \(response.status)"
    }

    private func cut() async throws -> ClusterCut {
        var reasons: [String] = []
        for door in cluster.doors {
            let response = try await request("cut", to: door.name)
            if response.status == 200 { return try ClusterCut(decoding: response.body) }
            reasons.append("\(door.name): \(BackupRun.reason(response))")
            // Another node would say the same.
            if response.status != 503, response.status != 404 { break }
        }
        throw BackupFailure(reasons.joined(separator: "; "))
    }

    /// Asks for checkpoints until all groups are covered, and no more nodes than that takes: first those whose admin
    /// ports are reached from here, and of these first the ones that lead the fewest groups.
    private func plan(_ cut: ClusterCut, _ id: UInt64) async throws -> BackupPlan {
        let direct = Set(cluster.doors.map(\.name))
        let leaderships: [String: Int] = cut.leaders.reduce(into: [:]) { $0[$1, default: 0] += 1 }
        var waiting = cluster.nodes.map(\.id).sorted { one, other in
            func cost(_ name: String) -> (Int, Int, String) {
                (direct.contains(name) ? 0 : 1, leaderships[name] ?? 0, name)
            }
            return cost(one) < cost(other)
        }[...]
        var sources: [BackupPlan.Source] = []
        var plan = BackupPlan(cut, from: [])
        var together = 1
        while !plan.missing.isEmpty, !waiting.isEmpty {
            let names = waiting.prefix(together)
            waiting = waiting.dropFirst(together)
            together *= 2
            await withTaskGroup(of: BackupPlan.Source?.self) { group in
                for name in names {
                    group.addTask { await checkpoint(of: name, id, isDirect: direct.contains(name)) }
                }
                for await source in group { if let source { sources.append(source) } }
            }
            sources.sort { $0.node < $1.node }
            plan = BackupPlan(cut, since: last?.cut.groups ?? [], from: sources)
        }
        return plan
    }

    /// Returns nil if the node cannot help.
    private func checkpoint(of node: String, _ id: UInt64, isDirect: Bool) async -> BackupPlan.Source? {
        // A follower learns a little later what is committed.
        try? await Task.sleep(for: .milliseconds(200))
        for _ in 0..<600 {
            guard let response = try? await request("open?id=\(id)", to: node) else { return nil }
            if response.status == 200 {
                guard let checkpoint = try? Checkpoint(decoding: response.body) else { return nil }
                return BackupPlan.Source(node: node, isDirect: isDirect, checkpoint: checkpoint)
            }
            guard response.status == 503 else {
                Output.error("vencejo: \(node): \(BackupRun.reason(response))")
                return nil
            }
            try? await Task.sleep(for: .milliseconds(100))
        }
        return nil
    }

    /// Tells the nodes that their checkpoints are no longer needed.
    private func close(_ id: UInt64, except needed: Set<String> = []) async {
        _ = await cluster.each { node in
            if !needed.contains(node.id) { _ = try? await request("close?id=\(id)", to: node.id) }
        }
    }

    // MARK: Writing

    private func write(_ plan: BackupPlan, _ header: BackupHeader, to target: BackupTarget) async throws -> Int {
        var writer = BackupWriter()
        let digest = try SHA256()
        let progress = BackupProgress("backup")
        defer { progress.end() }
        var done = 0
        try target.write(writer.header(header))
        for part in plan.parts {
            try target.write(writer.group(part.content))
            for file in part.content.files {
                try target.write(writer.file(file))
                for offset in stride(from: 0, to: file.bytes, by: BackupLimits.chunk) {
                    let asked = MonotonicClock.now()
                    let bytes = try await read(
                        "read?id=\(header.id)&group=\(part.content.cut.group.rawValue)"
                            + "&incarnation=\(part.content.incarnation)&file=\(file.name)&offset=\(offset)",
                        count: min(BackupLimits.chunk, file.bytes - offset),
                        from: part.node
                    )
                    let took = MonotonicClock.now() - asked
                    try digest.add(bytes)
                    try target.write(writer.data(bytes))
                    done += bytes.count
                    progress.show(done, of: plan.bytes)
                    // The busier the node is, the longer it gets to serve its clients.
                    let pause = min(took, BackupRun.longestPause)
                    try await Task.sleep(for: .nanoseconds(pause.nanoseconds))
                }
                writer.endFile(file, digest: try digest.finish())
            }
        }
        try target.write(writer.end())
        try target.finish()
        return writer.manifest.files.count
    }

    private func read(_ target: String, count: Int, from node: String) async throws -> [UInt8] {
        var reason = ""
        for _ in 0..<3 {
            do {
                let response = try await request(target, "GET", to: node)
                if response.status == 200 {
                    guard response.body.count == count else {
                        throw BackupFailure("\(node) has only \(response.body.count) of \(count) bytes")
                    }
                    return response.body
                }
                reason = BackupRun.reason(response)
            } catch let failure as BackupFailure {
                throw failure
            } catch {
                reason = AdminClient.explain(error)
            }
            try await Task.sleep(for: .milliseconds(200))
        }
        throw BackupFailure("\(node) does not give its files: \(reason)")
    }
}

/// Cleans up when the command is interrupted. Otherwise, the nodes would keep the files for two more minutes, and
/// refuse other backups when there are too many.
final class BackupInterruption: Sendable {
    private let cleanUp = Lock<(@Sendable () async -> Void)?>(nil)

    /// Ends the process on SIGINT and SIGTERM. Call it once.
    func watch() {
        Task {
            for await number in Interrupts.stream() {
                if let cleanUp = cleanUp.withLock({ $0 }) { await cleanUp() }
                BackupTarget.abandon()
                exit(128 + number)
            }
        }
    }

    func note(_ body: @escaping @Sendable () async -> Void) { cleanUp.withLock { $0 = body } }
}
