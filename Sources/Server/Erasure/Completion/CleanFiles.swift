import EventLoops
import Primitives

/// Waits until everything that was erased before `since` has left the files of a cluster's members. Also asks the
/// members to purge their key logs and former logs, which they do not do by themselves (see `KeyPurgeWatch`).
package struct CleanFiles {
    private let partitions: Int
    private var rooms: ErasureWatch
    /// Nil until the owners of all rooms have said how many erasures there are.
    private var keys: KeyPurgeWatch?

    /// - Parameter since: see `ErasureClient.time`.
    package init(since: Timestamp, partitions: Int) {
        self.partitions = partitions
        rooms = ErasureWatch(since: since)
    }

    /// Returns what still stands in the way at the deadline.
    ///
    /// - Parameter progress: called with the remaining obstacles before each pause.
    package mutating func wait(
        for client: inout ErasureClient,
        until deadline: Instant,
        pause: Duration,
        progress: ([ErasureObstacle]) -> Void = { _ in }
    ) async throws -> [ErasureObstacle] {
        while true {
            var obstacles = rooms.obstacles(in: client.reports, partitions: partitions)
            if keys == nil, let erasures = rooms.erasures(partitions: partitions), erasures > 0 {
                await client.survey()
                keys = KeyPurgeWatch(since: rooms.since, erasures: erasures, countedAt: client.time)
                continue
            }
            if let found = await keys?.proceed(client) { obstacles += found }
            if obstacles.isEmpty || MonotonicClock.now() >= deadline { return obstacles }
            progress(obstacles)
            try await Task.sleep(for: pause)
            await client.survey()
        }
    }
}
