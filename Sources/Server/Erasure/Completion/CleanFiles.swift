import EventLoops
import Primitives

/// Waits until everything that was erased before `since` has left the files of a cluster's members.
///
/// Also asks the members to purge two kinds of log that they do not purge by themselves (see `KeyPurgeWatch`):
/// - The logs of key partitions, whose commands may have published an erased message.
/// - What a replica logged before it loaded a snapshot from the other region, or before a promotion gave it new epochs.
///   That part of the log may hold messages that the current state does not know.
package struct CleanFiles {
    /// The number of room partitions.
    private let partitions: Int
    private var rooms: ErasureWatch
    /// Nil until the owners of all room partitions have reported how many erasures they have, because the watch needs
    /// the total. Stays nil if the total is 0, because there is then nothing to purge.
    private var keys: KeyPurgeWatch?

    /// - Parameter since: a time on the nodes' clocks, from `ErasureClient.time`.
    package init(since: Timestamp, partitions: Int) {
        self.partitions = partitions
        rooms = ErasureWatch(since: since)
    }

    /// Polls the nodes until their files are clean, and then returns an empty list. If `deadline` comes first, returns
    /// the remaining *obstacles*: the reasons why the erasure is not complete yet.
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
                // `KeyPurgeWatch` needs reports that were requested after the erasures were counted.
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
