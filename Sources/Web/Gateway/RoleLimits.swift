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
        rows.isEmpty ? [] : Set(identity.limitedRoles).compactMap { role in rows[role].map { (role, $0.connections) } }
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

    private func largest(_ limit: KeyPath<Row, Int>, _ identity: Identity) -> Int? {
        rows.isEmpty
            ? nil : identity.limitedRoles.compactMap { rows[$0]?[keyPath: limit] }.filter { $0 > 0 }.max()
    }
}
