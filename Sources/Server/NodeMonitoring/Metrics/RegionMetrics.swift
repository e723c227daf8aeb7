import Admin
import Cluster
import Primitives
import SystemOpenSSL

/// Replication between regions, as one node sees it.
package struct RegionMetrics {
    package let report: RegionReport
    let links: RegionLinkStatistics
    let expiry: CertificateExpiry?
    let objective: Interval

    package init(report: RegionReport, links: RegionLinkStatistics, expiry: CertificateExpiry?, objective: Interval) {
        self.report = report
        self.links = links
        self.expiry = expiry
        self.objective = objective
    }

    /// Nil while there is no standby to lag.
    private var progress: RegionReport.Progress? {
        report.peerID == nil || report.role == .fenced ? nil : report.progress
    }

    package static var all: [Metric<RegionMetrics>] {
        [
            Metric("region_role", .gauge, "1 for the cluster's role, and 0 for the others.", by: "role") { region in
                RegionReport.Role.allCases.map { ($0.rawValue, $0 == region.report.role ? 1 : 0) }
            },
            Metric("region_generation", .gauge, "Raised by every promotion.") { $0.report.generation },
            Metric("region_paired", .gauge, "1 if the cluster is paired with another one.") {
                $0.report.peerID == nil ? 0 : 1
            },
            Metric("region_in_contact", .gauge, "1 if the other cluster was heard in the last three seconds.") {
                $0.report.isInContact ? 1 : 0
            },
            Metric("region_lag_seconds", .gauge, "How far the standby is behind: the worst partition owned here.") {
                $0.progress.map { Double($0.lagMilliseconds) / 1000 }
            },
            Metric("region_lag_bytes", .gauge, "Estimated log that the standby lacks, in the partitions owned here.") {
                $0.progress?.lagBytes
            },
            Metric("region_lag_objective_seconds", .gauge, "The setting region.lag_objective.") {
                $0.objective.seconds
            },
            Metric("region_partitions_copying", .gauge, "Partitions owned here that the standby must copy in full.") {
                $0.progress?.copying
            },
            Metric("region_linked_nodes", .gauge, "Nodes of the other cluster with a link.") { $0.links.linkedNodes },
            Metric("region_sent_bytes_total", .counter, "Bytes sent to the other cluster.") { $0.links.bytesSent },
            Metric("region_received_bytes_total", .counter, "Bytes received from it.") { $0.links.bytesReceived },
            Metric("region_dropped_messages_total", .counter, "Messages that found no link or a full one.") {
                $0.links.dropped
            },
            Metric("region_certificate_seconds_left", .gauge, "Time until region.tls_certificate or a CA expires.") {
                $0.expiry.map { Double($0.secondsLeft) }
            },
        ]
    }
}
