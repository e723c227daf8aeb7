import Admin
import ClusterConfiguration
import Locks
import Logging

/// Rereads the configuration file of a running node: on SIGHUP, for `vencejo reload`, or because the file has changed.
package final class ConfigurationReload: Sendable {
    private let node: String
    private let live: LiveSettings
    private let logger: Logger
    private let load: @Sendable () throws -> ClusterConfiguration
    /// Reloads run one at a time.
    private let reloadLock = Lock(())

    /// - Parameter load: reads the file, and applies the overrides of the environment and the command line.
    package init(
        of node: String,
        _ live: LiveSettings,
        _ logger: Logger,
        load: @escaping @Sendable () throws -> ClusterConfiguration
    ) {
        self.node = node
        self.live = live
        self.logger = logger
        self.load = load
    }

    /// Applies the file and logs the result. A file with errors changes nothing.
    @discardableResult
    package func run() -> ReloadReport {
        reloadLock.withLock { _ in
            let (report, plan) = check()
            apply(report, plan)
            return report
        }
    }

    private func apply(_ report: ReloadReport, _ plan: LiveSettings.Plan?) {
        guard let plan else {
            let reason = report.error?.replacing("\n", with: "; ") ?? ""
            live.noteReload(of: .configuration, failure: reason)
            logger.error("the new configuration was rejected, keeping the old one", metadata: ["reason": "\(reason)"])
            return
        }
        live.commit(plan)
        live.noteReload(of: .configuration, failure: report.obstacle.map(ConfigurationReload.explain))
        log(report)
    }

    /// Returns what `run` would report, and the configuration that the node would then run with, which is nil if the
    /// file has errors. Changes nothing.
    package func dryRun() -> (report: ReloadReport, running: ClusterConfiguration?) {
        let (report, plan) = reloadLock.withLock { _ in check() }
        return (report, plan?.running.current)
    }

    /// Reloads the file whenever it has changed and settled, until the task is cancelled.
    package func watch(_ path: String) async throws {
        var file = SettlingFile()
        let writers = WriterWatch(path)
        var isFirst = true
        while true {
            try await Task.sleep(for: SettlingFile.pollInterval)
            if writers.hasWriter() { file = SettlingFile() }
            let version = FileChanges.version(of: path)
            guard file.settles(at: version) else { continue }
            // The first version is usually the one that the node has started with.
            if exchange(&isFirst, with: false), (try? load()) == live.current { continue }
            runUnattended { FileChanges.version(of: path) == version }
        }
    }

    /// Like `run`, but leaves a file to the operator if it could do harm by being incomplete.
    ///
    /// - Parameter isUnchanged: whether the file that was read is still the one that had settled.
    func runUnattended(isUnchanged: () -> Bool) {
        reloadLock.withLock { _ in
            let (report, plan) = check()
            guard isUnchanged() else { return }
            guard let reason = plan.flatMap(objection) else { return apply(report, plan) }
            live.noteReload(of: .configuration, failure: reason)
            logger.warning("the new configuration was not applied: \(reason)")
        }
    }

    private func objection(to plan: LiveSettings.Plan) -> String? {
        func clause(_ start: String, _ items: [String]) -> String? {
            let more = items.count > 5 ? "; and \(items.count - 5) more" : ""
            return items.isEmpty ? nil : "\(start) (\(items.prefix(5).joined(separator: "; "))\(more))"
        }
        let (former, new) = (live.running, plan.running.current)
        let missing =
            MissingRestrictions.ofRooms(from: former, to: new)
            + MissingRestrictions.ofCredentials(from: live.current, to: plan.file)
        let clauses: [String] = [
            clause("would lose data", ReloadLosses(from: former, to: new).lines), clause("drops restrictions", missing),
        ].compactMap { $0 }
        return clauses.isEmpty
            ? nil : "the file waits for `vencejo reload`, because it \(clauses.joined(separator: " and "))"
    }

    /// Loads and validates the file without applying it. The plan is nil if the file has errors.
    private func check() -> (ReloadReport, LiveSettings.Plan?) {
        do {
            let new = try load()
            let plan = try live.prepare(new)
            let known = Set(live.current.warnings)
            var report = ReloadReport(node: node)
            report.applied = plan.outcome.taken
            report.waitingForRestart = plan.outcome.waiting
            report.obstacle = plan.outcome.obstacle
            report.warnings = new.warnings.filter { !known.contains($0) } + plan.warnings
            return (report, plan)
        } catch {
            return (ReloadReport(node: node, error: "\(error)"), nil)
        }
    }

    /// Returns the warning for the operator.
    ///
    /// - Parameter obstacle: why the reload could not apply the *application's settings*: namespaces, webhooks and the
    ///   others that `RunningConfiguration` takes all together or not at all.
    private static func explain(_ obstacle: String) -> String {
        "the application's settings need a restart: \(obstacle)"
    }

    private func log(_ report: ReloadReport) {
        for warning in report.warnings { logger.warning("\(warning)") }
        if let obstacle = report.obstacle { logger.warning("\(ConfigurationReload.explain(obstacle))") }
        func list(_ keys: [String]) -> String { keys.isEmpty ? "nothing" : keys.joined(separator: ", ") }
        logger.notice(
            "the configuration and its certificates were reloaded",
            metadata: ["changed": "\(list(report.applied))", "at.next.start": "\(list(report.waitingForRestart))"]
        )
    }
}
