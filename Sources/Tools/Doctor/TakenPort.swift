import ClusterConfiguration

/// A port that a node cannot open, because another process is using it. Closed connections in TIME_WAIT do not count.
package struct TakenPort {
    package let listener: NodeListener
    /// Nil if this user may not see the process.
    package let holder: (program: String, pid: String)?

    package static func all(among listeners: [NodeListener]) async -> [TakenPort] {
        let names = await NameChecks(resolving: listeners.map(\.host))
        return PortChecks(listeners).taken(names)
    }
}
