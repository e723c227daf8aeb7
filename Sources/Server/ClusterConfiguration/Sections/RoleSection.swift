import TOML

extension ClusterConfiguration {
    /// `[[role]]`: limits for clients with a role. Tokens name the roles of their clients, and clients without a token
    /// have the role `anonymous`.
    package struct Role: Sendable, Equatable {
        package var name = ""
        package var connections = 0
        package var connectionsPerUser = 0
        package var publishesPerUser = 0
        package var publishesPerAddress = 0
        package var clusterConnections = 0
        package var clusterConnectionsPerUser = 0
        package var clusterPublishesPerUser = 0

        package init() {}

        init(named name: String) { self.name = name }

        /// Nil removes the rates.
        func withRates(of other: Role?) -> Role {
            var role = self
            role.publishesPerUser = other?.publishesPerUser ?? 0
            role.publishesPerAddress = other?.publishesPerAddress ?? 0
            return role
        }
    }

    func validateRoles(_ problems: inout ProblemList) {
        var names: Set<String> = []
        for (index, role) in roles.enumerated() where !names.insert(role.name).inserted {
            problems.add("role[\(index)].name", value: .string(role.name), "it is listed twice")
        }
    }
}

extension ClusterConfiguration.Role {
    static let settings: [Setting<Self>] = [
        .text(
            "name",
            \.name,
            limit: 64,
            required: true,
            "The role as it appears in tokens, or `anonymous` for clients without a token."
        ),
        .integer(
            "connections",
            \.connections,
            0...1_000_000,
            "Maximum WebSockets of all clients with this role, on each node. 0: unlimited."
        ),
        .integer(
            "connections_per_user",
            \.connectionsPerUser,
            0...1_000_000,
            "Overrides `limits.connections_per_user`, unless it is 0."
        ),
        .integer(
            "publishes_per_user",
            \.publishesPerUser,
            0...1_000_000,
            "Overrides `limits.publishes_per_user`, unless it is 0."
        ).reloading,
        .integer(
            "cluster_connections",
            \.clusterConnections,
            0...100_000_000,
            "Cluster-wide quota of WebSockets for all clients with this role (docs/operations/quotas.md). 0: unlimited."
        ),
        .integer(
            "publishes_per_address",
            \.publishesPerAddress,
            0...1_000_000,
            "Overrides `limits.publishes_per_address`, unless it is 0."
        ).reloading,
        .integer(
            "cluster_connections_per_user",
            \.clusterConnectionsPerUser,
            0...1_000_000,
            "Overrides `limits.cluster_connections_per_user`, unless it is 0."
        ),
        .integer(
            "cluster_publishes_per_user",
            \.clusterPublishesPerUser,
            0...1_000_000,
            "Overrides `limits.cluster_publishes_per_user`, unless it is 0."
        ),
    ]
}
