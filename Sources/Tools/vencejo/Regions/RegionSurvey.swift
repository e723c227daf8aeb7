import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Primitives

/// What the nodes of one cluster report about replication between regions.
struct RegionSurvey {
    let report: RegionReport
    private let partitions: Int

    /// Returns nil if no node knows of another region.
    init?(_ statuses: [StatusReport]) {
        guard let merged = RegionReport(merging: statuses.compactMap(\.region)) else { return nil }
        report = merged
        partitions = statuses.map(\.partitions.count).max() ?? 0
    }

    /// Exits if no node answers, or there is no other region.
    static func ask(_ configuration: ClusterConfiguration) async throws -> RegionSurvey {
        let statuses = try await EveryNode(configuration).cluster.survey().compactMap(\.report)
        if let survey = RegionSurvey(statuses) { return survey }
        Output.error("vencejo: this cluster has no other region: see docs/operations/regions.md")
        throw ExitCode.failure
    }

    /// Partitions whose owners did not report. The figures say nothing about them.
    var unreported: Int { max(0, partitions - report.progress.partitions) }

    var acceptsWrites: Bool { report.role == .primary && report.progress.writable >= partitions }

    /// Until when the standby has all writes of all partitions, if that is known.
    var completeUntil: Timestamp? {
        unreported == 0 && report.progress.completeUntil > 0 ? report.progress.completeUntil : nil
    }

    /// The standby has data that the primary lacks. Its lag then says nothing. Every version reports this only as text.
    static func hasStoppedCopying(_ report: RegionReport) -> Bool {
        report.problems.contains { $0.contains("has stopped copying") }
    }

    /// Whether the standby is copying, has the same namespaces and every partition, and is at most `limit` behind.
    func isCurrent(within limit: Interval) -> Bool {
        report.peerID != nil && report.role != .fenced && report.isInContact && completeUntil != nil
            && report.progress.copying == 0 && report.progress.lagMilliseconds <= limit.milliseconds
            && report.hasSameNamespaces && !RegionSurvey.hasStoppedCopying(report)
    }

    var lines: [String] {
        let peer = report.peerID.map { "paired with \(report.peerAddress) (id \($0))" } ?? "not paired"
        var details = report.peerID == nil ? [] : replication
        details += report.problems.map { "warning: \($0)" }
        details += report.diverged.map { "Writes left behind by a forced promotion: \($0)" }
        return ["Region: \(report.role.rawValue), generation \(report.generation), \(peer)"] + details.map { "  " + $0 }
    }

    private var replication: [String] {
        guard report.role != .fenced else {
            return ["The other cluster was promoted by force. To make this one its standby: vencejo region follow"]
        }
        guard !RegionSurvey.hasStoppedCopying(report) else { return [] }
        let progress = report.progress
        let knowsLag = report.isInContact || report.role == .primary
        let bytes = knowsLag ? SizeText.short(Int(clamping: progress.lagBytes)) : "size unknown"
        var lines: [String] = []
        if completeUntil != nil { lines.append("Lag: \(Double(progress.lagMilliseconds) / 1000) s, \(bytes)") }
        if progress.copying > 0 {
            lines.append("The standby has yet to copy \(progress.copying) of \(partitions) partitions (\(bytes))")
        }
        if unreported > 0 { lines.append("The lag is unknown: \(unreported) partitions have no owner that answers") }
        if !report.isInContact {
            let time = report.silenceMilliseconds.map { "for \($0 / 1000) s" } ?? "since these nodes started"
            lines.append("The other cluster has not been heard \(time)")
        }
        return lines
    }
}
