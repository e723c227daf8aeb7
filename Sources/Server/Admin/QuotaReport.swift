import Primitives

/// The answer to `/quotas`: how much of the cluster-wide quotas is in use, as one node sees it.
package struct QuotaReport: AdminReport, Sendable {
    package struct Row: Codable, Sendable {
        package let kind: String
        package let name: String
        /// Connections, or publications in the last second.
        package let used: Int
        /// For a user: the limit that applies unless a role overrides it, or nil if there is none.
        package let limit: Int?
        /// For a user: the overrides, by role. Roles come with each token, so a node cannot tell which of them apply to
        /// connections elsewhere. Nil in other rows, and from older versions.
        package let roleLimits: [String: Int]?

        package init(_ key: QuotaKey, used: Int, limit: Int?, roleLimits: [String: Int]? = nil) {
            kind = key.kind.label
            name = String(decoding: key.name, as: UTF8.self)
            self.used = used
            self.limit = limit
            self.roleLimits = roleLimits
        }
    }

    package var quotas: [Row] = []
    /// The members that do not report to this node, so that their clients are missing.
    package var uncounted: [String] = []
    /// This node's refusals since its start, by kind.
    package var refused: [String: UInt64] = [:]

    package init() {}

    package static var metrics: [Metric<QuotaReport>] {
        [
            Metric(
                "quota_used",
                .gauge,
                "Connections, or publications in the last second, of a role or namespace in the whole cluster.",
                by: ["kind", "name"]
            ) { $0.quotas.map { ([$0.kind, $0.name], $0.used) } },
            Metric("quota_limit", .gauge, "Cluster-wide quota of a role or namespace.", by: ["kind", "name"]) {
                $0.quotas.map { ([$0.kind, $0.name], $0.limit ?? 0) }
            },
            Metric("quota_refused_total", .counter, "This node's refusals for cluster-wide quotas.", by: "kind") {
                $0.refused.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
            },
            Metric(
                "quota_uncounted_nodes",
                .gauge,
                "Members whose clients this node cannot count towards cluster-wide quotas."
            ) { $0.uncounted.count },
        ]
    }
}

extension QuotaKey.Kind {
    package var label: String {
        switch self {
        case .userConnections: "user_connections"
        case .roleConnections: "role_connections"
        case .namespaceConnections: "namespace_connections"
        case .userPublishes: "user_publishes"
        case .namespacePublishes: "namespace_publishes"
        }
    }
}
