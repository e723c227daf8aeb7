import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import JSON
import Primitives

/// `vencejo status`.
struct StatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Show the state of the cluster and of each node.",
        discussion: """
            Needs to reach only one node, which queries the others. Exits with 0 if all members respond and every \
            partition has all its replicas, with none diverging, so that a node can safely be stopped or replaced. \
            Exits with 1 otherwise, and also while full disks reject writes, every node is drained, the cluster is \
            fenced or hands over to a silent standby, or a node cannot serve its clients. In Redis mode, exits with 1 \
            while Redis cannot store messages.
            """
    )

    @Flag(name: .long, help: "Print a JSON object with each node's report, or null if it does not respond.")
    var json = false

    @Flag(name: .long, help: "Also show recent events, such as failovers, suspected nodes and quorum loss.")
    var events = false

    @Flag(name: .long, help: "On a local cluster, also show the warnings that only matter in production.")
    var advice = false

    @Flag(name: .long, help: "Also exit with 1 while any node reports a condition.")
    var strict = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let configuration = try configurationOptions.load()
        let answers = await ClusterSurvey.ask(configuration)
        if json {
            let members = answers.map { "\(json: $0.node.id):\($0.report?.json() ?? "null")" }
            Output.line("{\(members.joined(separator: ","))}")
        } else {
            printReport(configuration, answers)
        }
        guard ClusterSurvey.isWhole(answers), !answers.contains(where: { $0.report?.health?.hasFullDisks == true })
        else { throw ExitCode.failure }
        if ClusterSurvey.isFullyDrained(answers) { throw ExitCode.failure }
        if answers.contains(where: { $0.report?.region?.role == .fenced }) { throw ExitCode.failure }
        let reports = answers.compactMap(\.report)
        if reports.contains(where: ClusterSurvey.isFailing) { throw ExitCode.failure }
        if strict, reports.contains(where: { $0.conditions?.isEmpty == false }) { throw ExitCode.failure }
    }

    private func printReport(_ configuration: ClusterConfiguration, _ answers: [ClusterSurvey.Answer]) {
        let reports = answers.compactMap(\.report)
        guard let best = reports.first(where: \.ready) ?? reports.first else {
            for answer in answers { Output.error(answer.absence) }
            if let advice = ClusterAdmin.advice(configuration, answers.map(\.reason)) { Output.error(advice) }
            return
        }
        let owned = best.partitions.count { $0.owner != nil }
        let placement =
            ": \(owned) of \(best.partitions.count) partitions have an owner, "
            + "placement version \(best.placementEpoch), control leader \(best.controlLeader ?? "unknown")"
        Output.line(
            "Cluster \(best.cluster), mode \(best.mode), version \(best.version)"
                + (best.mode == "redis" ? "" : placement)
                + (best.featureLevel.map { ", feature level \($0)" } ?? "")
                + (best.clusterID.map { ", id \($0)" } ?? "")
        )
        Output.line()
        for line in TextTable.format(ClusterSurvey.rows(answers), right: ClusterSurvey.numberColumns) {
            Output.line(line)
        }
        printRedisMasters(of: best, reports)
        let troubles = StatusCommand.troubles(answers)
        for line in troubles { Output.line("\n" + line) }
        printConditions(reports)
        if let health = ClusterSurvey.worst(reports), !health.healthy {
            Output.line("\nThe cluster is not healthy: \(health.reason)")
            if health.missingCopies ?? 0 > 0 || health.hasDetour == true {
                Output.line("Do not stop or replace another node until it is.")
            }
        }
        if ClusterSurvey.isFullyDrained(answers) {
            Output.line("\nNo node accepts clients: all are drained or draining. Run `vencejo undrain <node>`.")
        }
        let clusters = ClusterSurvey.clusters(reports)
        if clusters.count > 1 {
            Output.line("\nThese nodes are \(clusters.count) different clusters:")
            for id in clusters {
                Output.line("  \(id): \(reports.filter { $0.clusterID == id }.map(\.node).joined(separator: ", "))")
            }
            Output.line("Keep one. Stop the other nodes, remove their data directories, and start them with --join.")
        }
        for node in configuration.nodes
        where configuration.discoveryName == nil && !answers.contains(where: { $0.node.id == node.id }) {
            Output.line("\n\(node.id) is in \(configuration.path), but not in the cluster")
        }
        for node in best.nodes {
            guard let skew = node.clockSkewMilliseconds, skew.magnitude >= 1000 else { continue }
            let seconds = Double(skew.magnitude) / 1000
            Output.line(
                "\n\(node.name): its clock is \(seconds) s \(skew < 0 ? "behind" : "ahead of") the cluster's time"
            )
        }
        for id in clusters where !configuration.cluster.accepts(id: id) {
            Output.line("warning: cluster.id is \(configuration.cluster.id), but cluster \(id) answered")
        }
        if let region = RegionSurvey(reports) { Output.line("\n" + region.lines.joined(separator: "\n")) }
        printWarnings(reports, except: troubles)
        if events { printEvents(answers) }
    }

    /// What is wrong at the nodes, each in one line. The likeliest cause of an incident comes first.
    private static func troubles(_ answers: [ClusterSurvey.Answer]) -> [String] {
        let reports = answers.compactMap(\.report)
        let causes: [Cause] = reports.flatMap { $0.causes ?? [] }
        func texts(_ severity: Condition.Severity) -> [String] {
            causes.filter { $0.severity == severity.rawValue }.map(\.text)
        }
        var lines: [String] = answers.filter { $0.report == nil }.map(\.absence)
        lines += texts(.critical)
        for report in reports {
            if !report.ready { lines.append("\(report.node) is not ready: \(report.reason)") }
            if !report.diskHealthy { lines.append("\(report.node): \(diskAdvice(report))") }
        }
        lines += texts(.warning)
        lines += texts(.info)
        // Several nodes report what concerns the whole cluster.
        var seen: Set<String> = []
        return lines.filter { seen.insert($0).inserted }
    }

    private func printRedisMasters(of best: StatusReport, _ reports: [StatusReport]) {
        guard let masters = best.redis?.masters else { return }
        let links = reports.flatMap { $0.redis?.masters ?? [] }.filter(\.isUp).map(\.address)
        let rows = masters.map { master in
            [master.address, "\(master.slots)", "\(links.count { $0 == master.address }) of \(reports.count)"]
        }
        Output.line()
        for line in TextTable.format([["REDIS MASTER", "SLOTS", "NODES CONNECTED"]] + rows) { Output.line(line) }
    }

    private func printWarnings(_ reports: [StatusReport], except shown: [String]) {
        var warnings: [String] = []
        var hidesAdvice = false
        for report in reports {
            let hidden = advice ? [] : report.advice ?? []
            warnings += report.warnings.filter { !hidden.contains($0) && !warnings.contains($0) }
            if !hidden.isEmpty { hidesAdvice = true }
        }
        for warning in warnings where !shown.contains(where: { $0.contains(warning) }) {
            Output.line("warning: \(warning)")
        }
        if hidesAdvice {
            Output.line("\nLocal cluster: `vencejo status --advice` lists what to change for production.")
        }
    }

    private func printConditions(_ reports: [StatusReport]) {
        // Several nodes report what concerns the whole cluster.
        var seen: Set<String> = []
        for condition in ActiveCondition.sorted(reports.flatMap { $0.conditions ?? [] })
        where seen.insert(condition.text).inserted {
            let since = UTCText.of(condition.since)
            Output.line("\n\(condition.name) (\(condition.severity), since \(since)): \(condition.text)")
            let advice = condition.command == "vencejo status" ? "See" : "Run `\(condition.command)`, and see"
            Output.line("  \(advice) \(condition.runbook)")
        }
    }

    private static func diskAdvice(_ report: StatusReport) -> String {
        let place = report.disk.map { " in \($0.path)" } ?? ""
        return switch report.diskProblem {
        case "slow": "its disk is slow, so others own its partitions. Check the disk's latency and I/O limits"
        case "full": "its disk is full, so others own its partitions. Free space\(place), or lower log.min_free_disk"
        case "lost": "it has lost its data directory and is about to exit. Its log says what to do"
        default: "its disk is full or unresponsive, so others own its partitions"
        }
    }

    private func printEvents(_ answers: [ClusterSurvey.Answer]) {
        var rows: [(time: UInt64, line: [String])] = []
        for answer in answers {
            for event in answer.report?.events ?? [] {
                rows.append((event.time, [TimeText.utc(event.time), answer.node.id, event.kind, event.text]))
            }
        }
        rows.sort { $0.time < $1.time }
        Output.line()
        for line in TextTable.format(rows.map(\.line)) { Output.line(line) }
    }
}

/// The reports of all nodes about themselves.
struct ClusterSurvey {
    typealias Answer = ClusterAdmin.Answer

    /// Asks all nodes of the cluster at the same time. See `ClusterAdmin.nodes`.
    static func ask(_ configuration: ClusterConfiguration, timeout: Interval = .seconds(3)) async -> [Answer] {
        await ClusterAdmin.open(configuration, timeout: timeout).survey(timeout: timeout)
    }

    /// Prints to standard error which nodes' data is missing, and exits if no node has answered.
    static func reportMissing(_ answers: [Answer], _ part: String) throws {
        for answer in answers where answer.report == nil {
            Output.error("vencejo: \(part) of \(answer.node.id) are missing: \(answer.reason)")
        }
        guard answers.contains(where: { $0.report != nil }) else {
            Output.error("vencejo: no node answers")
            throw ExitCode.failure
        }
    }

    /// True if every member answers, and none knows of a detour, or of a replica that is missing or differs. A node
    /// that counts no replicas has to be ready.
    static func isWhole(_ answers: [Answer]) -> Bool {
        let reports = answers.compactMap(\.report)
        guard clusters(reports).count <= 1, !reports.contains(where: { $0.health?.hasConflict == true }) else {
            return false
        }
        return answers.allSatisfy { answer in
            guard let report = answer.report else { return false }
            if report.mode == "redis", report.health?.healthy == false { return false }
            if report.health?.hasDetour == true { return false }
            return report.health?.missingCopies.map { $0 == 0 } ?? report.ready
        }
    }

    /// True if drains have left no node for clients, even though every replica may be in place.
    static func isFullyDrained(_ answers: [Answer]) -> Bool {
        !answers.isEmpty && answers.allSatisfy { $0.report?.drain != nil }
    }

    /// True if the node cannot serve its clients, whether or not it has left the balancer.
    static func isFailing(_ report: StatusReport) -> Bool { report.causes?.contains(where: \.isCritical) ?? false }

    /// The ids of the clusters that the nodes belong to, sorted. There should be one.
    static func clusters(_ reports: [StatusReport]) -> [String] {
        Set(reports.filter { $0.mode == "cluster" }.compactMap(\.clusterID)).sorted()
    }

    /// The most pessimistic view of the cluster's health. Nodes learn of changes a moment apart. A node that is cut
    /// off from a majority which serves knows nothing about the cluster.
    static func worst(_ reports: [StatusReport]) -> StatusReport.Health? {
        let isServed = reports.contains { $0.ready && !$0.degraded }
        let informed = reports.filter { !isServed || $0.ready || !$0.degraded || $0.health?.hasConflict == true }
        return informed.compactMap(\.health).max { one, other in
            (one.healthy ? 0 : 1, one.missingCopies ?? 0) < (other.healthy ? 0 : 1, other.missingCopies ?? 0)
        }
    }

    private static func state(_ report: StatusReport) -> String {
        if let drain = report.drain { return drain.state == "empty" ? "drained" : "draining" }
        if report.degraded { return "degraded" }
        if isFailing(report) { return "failing" }
        if report.reason == StatusReport.lossyLinks { return "lossy links" }
        return !report.diskHealthy ? "disk \(report.diskProblem ?? "trouble")" : report.ready ? "ready" : "starting"
    }

    static let numberColumns: Set<Int> = [2, 3, 4, 5, 6, 7, 10]

    /// Returns the rows of the table, with a header. With the `earlier` answers, from `seconds` before, it shows rates
    /// instead of totals.
    static func rows(_ answers: [Answer], earlier: [Answer] = [], seconds: Double = 0) -> [[String]] {
        let hasRates = !earlier.isEmpty && seconds > 0
        let head = [
            "NODE", "STATE", "OWNS", "REPLICAS", "CONNECTIONS", hasRates ? "PUBLISHES/S" : "PUBLISHES",
            hasRates ? "MESSAGES/S" : "MESSAGES", "LOG", "ZONE", "GATEWAY", "DISK FREE",
        ]
        return [head]
            + answers.map { answer in
                let disk: StatusReport.Disk? = answer.report?.disk
                let free: String = disk.map { SizeText.short(Int(clamping: $0.freeBytes)) } ?? "-"
                let tail = [answer.node.zone, hostAndPort(answer.node.host, answer.node.gatewayPort), free]
                guard let report = answer.report else {
                    return [answer.node.id, answer.isWaiting ? "waiting" : "no answer", "-", "-", "-", "-", "-", "-"]
                        + tail
                }
                func rate(_ now: UInt64, _ value: KeyPath<StatusReport, UInt64>) -> String {
                    guard hasRates else { return String(now) }
                    guard let then = earlier.first(where: { $0.node.id == answer.node.id })?.report else { return "-" }
                    let before = then[keyPath: value]
                    return now < before ? "-" : String(Int((Double(now - before) / seconds).rounded()))
                }
                return [
                    answer.node.id, state(report), String(report.partitions.count { $0.owner == report.node }),
                    String(report.partitions.count { $0.role != "none" }), String(report.connections),
                    rate(report.publishesAccepted, \.publishesAccepted), rate(report.messagesSent, \.messagesSent),
                    SizeText.short(report.logBytes),
                ] + tail
            }
    }
}
