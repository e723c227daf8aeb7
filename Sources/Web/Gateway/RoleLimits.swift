import Access

/// Limits for clients with certain roles.
package struct RoleLimits: Sendable {
    package struct Row: Sendable {
        /// The limit on the WebSockets of all clients with the role. 0 means unlimited.
        fileprivate let connections: Int
        /// Per user. 0 selects the general limit.
        fileprivate let connectionsPerUser: Int
        fileprivate let publishesPerUser: Int
        fileprivate let publishesPerAddress: Int

        package init(
            connections: Int = 0,
            connectionsPerUser: Int = 0,
            publishesPerUser: Int = 0,
            publishesPerAddress: Int = 0
        ) {
            self.connections = connections
            self.connectionsPerUser = connectionsPerUser
            self.publishesPerUser = publishesPerUser
            self.publishesPerAddress = publishesPerAddress
        }
    }

    private let rows: [String: Row]

    package init(_ rows: [String: Row] = [:]) { self.rows = rows }

    var names: [String] { rows.keys.sorted() }

    /// The roles of a client that have limits, with the WebSockets that each may have.
    func connections(of identity: Identity) -> [(role: String, limit: Int)] {
        guard !rows.isEmpty else { return [] }
        var found: [(role: String, limit: Int)] = []
        for role in identity.limitedRoles {
            guard let row = rows[role], !found.contains(where: { $0.role == role }) else { continue }
            found.append((role, row.connections))
        }
        return found
    }

    /// The highest limit among the user's roles, or else the general one.
    package func connectionsPerUser(_ identity: Identity, else general: Int) -> Int {
        largest(\.connectionsPerUser, identity) ?? general
    }

    package func publishesPerUser(_ identity: Identity, else general: Int) -> Int {
        largest(\.publishesPerUser, identity) ?? general
    }

    func publishesPerAddress(_ identity: Identity, else general: Int) -> Int {
        largest(\.publishesPerAddress, identity) ?? general
    }

    private func largest(_ limit: (Row) -> Int, _ identity: Identity) -> Int? {
        guard !rows.isEmpty else { return nil }
        var most = 0
        for role in identity.limitedRoles { most = max(most, rows[role].map(limit) ?? 0) }
        return most > 0 ? most : nil
    }
}
