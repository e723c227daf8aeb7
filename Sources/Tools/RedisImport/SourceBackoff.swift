import Primitives

/// Decides when an import reconnects to its source, and when it gives up. Every snapshot costs the source a fork, so an
/// import that gets nowhere must not keep requesting them.
package struct SourceBackoff {
    package enum Decision: Equatable {
        case retry(afterSeconds: Double)
        case giveUp(String)
    }

    private static let pauses = Backoff(first: .seconds(1), longest: .seconds(8))
    private static let snapshotLimit = 5
    /// With the delays between them, these take about a minute.
    private static let connectionLimit = 10
    /// How long an import must keep up with its source for the last snapshot to count as a success.
    private static let stableSeconds = 10

    private var snapshots = 0
    private var connections = 0
    private var secondsCaughtUp = 0

    package init() {}

    /// A command has arrived, so the connection works.
    package mutating func noteCommand() { connections = 0 }

    /// Called once a second while the import is connected and has caught up.
    package mutating func noteCaughtUp() {
        connections = 0
        secondsCaughtUp += 1
    }

    /// - Parameter wasFullSync: whether the source had started a snapshot for the lost connection.
    package mutating func connectionLost(_ reason: String, wasFullSync: Bool) -> Decision {
        defer { secondsCaughtUp = 0 }
        // A server that has restarted may need many minutes to load its data.
        if reason.hasPrefix("LOADING") { return .retry(afterSeconds: 2) }
        connections += 1
        if wasFullSync { snapshots += 1 }
        if secondsCaughtUp >= SourceBackoff.stableSeconds { snapshots = 0 }
        guard snapshots < SourceBackoff.snapshotLimit else {
            return .giveUp(
                "giving up after \(snapshots) snapshots, because the source keeps disconnecting (\(reason)). Check its "
                    + "log, and raise its client-output-buffer-limit for replicas, or import an RDB file instead"
            )
        }
        guard connections < SourceBackoff.connectionLimit else {
            return .giveUp("giving up after \(connections) attempts to replicate from the source (\(reason))")
        }
        // The first retry is immediate, while the source's backlog still has what is missing.
        let failures = max(connections, wasFullSync ? snapshots : 0)
        return .retry(afterSeconds: failures == 1 ? 0 : SourceBackoff.pauses.pause(doubled: failures - 1).seconds)
    }
}
