import Admin

extension StatusReport {
    /// The status of a 0.1.0 node that has one peer.
    package static func former(_ node: String) -> StatusReport {
        var report = StatusReport(
            node: node,
            mode: "cluster",
            version: "0.1.0",
            cluster: "vencejo",
            uptimeSeconds: 1,
            ready: true,
            reason: "",
            degraded: false,
            diskHealthy: true,
            controlLeader: node,
            placementEpoch: 1,
            connections: 0,
            sessions: 0,
            publishesAccepted: 0,
            messagesSent: 0,
            logBytes: 0,
            nodes: [],
            partitions: [],
            events: [],
            warnings: []
        )
        report.nodes = ["n1", "n2"].map {
            StatusReport.Node(name: $0, id: $0, state: "up", host: "192.0.2.1", gatewayPort: 1, zone: "a", owned: 0)
        }
        return report
    }
}
