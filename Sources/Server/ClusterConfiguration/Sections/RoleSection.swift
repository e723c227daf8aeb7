import TOML

extension ClusterConfiguration {
    /// `[[role]]`: limits for clients with a role. Tokens name the roles of their clients, and clients without a token
    /// have the role `anonymous`.
    package struct Role: Sendable, Equatable {
        package var name = ""
        /// WebSockets of all clients with the role per node. 0: any number.
        package var connections = 0
        /// WebSockets of one user per node. 0: as for everybody.
        package var connectionsPerUser = 0
        /// Publications of one user per second and node. 0: as for everybody.
        package var publishesPerUser = 0
        /// Publications of one address per second and node. 0: as for everybody.
        package var publishesPerAddress = 0
        /// The counterparts for the whole cluster.
        package var clusterConnections = 0
        package var clusterConnectionsPerUser = 0
        package var clusterPublishesPerUser = 0

        package init() {}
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
            "A role of tokens, or \"anonymous\" for clients without a token. The metric role_connections counts them."
        ),
        .integer(
            "connections",
            \.connections,
            0...1_000_000,
            "WebSockets of all clients with the role per node; 0: any number."
        ),
        .integer(
            "connections_per_user",
            \.connectionsPerUser,
            0...1_000_000,
            "Takes the place of limits.connections_per_user; 0: that one holds. The largest of a user's roles counts. "
                + "Clients without a name are no users."
        ),
        .integer(
            "publishes_per_user",
            \.publishesPerUser,
            0...1_000_000,
            "Takes the place of limits.publishes_per_user in the same way."
        ),
        .integer(
            "cluster_connections",
            \.clusterConnections,
            0...100_000_000,
            "WebSockets of all clients with the role in the whole cluster; 0: any number."
        ),
        .integer(
            "publishes_per_address",
            \.publishesPerAddress,
            0...1_000_000,
            "Overrides limits.publishes_per_address, unless it is 0."
        ),
        .integer(
            "cluster_connections_per_user",
            \.clusterConnectionsPerUser,
            0...1_000_000,
            "Overrides limits.cluster_connections_per_user, unless it is 0."
        ),
        .integer(
            "cluster_publishes_per_user",
            \.clusterPublishesPerUser,
            0...1_000_000,
            "Overrides limits.cluster_publishes_per_user, unless it is 0."
        ),
    ]
}
