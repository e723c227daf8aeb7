import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Locks
import PeerProtocol
import Primitives

/// Why a takeover cannot start or continue. The rooms stay in Redis.
package struct TakeoverRefusal: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Completes the takeover from Redis on the node that received the operator's request: copies the rooms while clients
/// use them, pauses all nodes, copies the rest, and removes the takeover record.
package final class TakeoverRun: Sendable {
    private let node: any TakeoverHost
    private let progress = RankedLock(.registry, TakeoverReport(state: .redis))

    /// How long nodes may take to leave Redis. Publishes wait meanwhile.
    private static let leaveTimeout = Interval.seconds(3)
    /// A pass that has copied fewer messages has caught up with the publishers.
    private static let fewMessages = 1000
    private static let passesMax = 5

    package init(_ node: any TakeoverHost) { self.node = node }

    /// Returns the takeover's progress. With `begins`, starts it in the background unless it is already running.
    package func answer(begins: Bool) async -> TakeoverReport {
        let isDone = await node.record() == nil
        return progress.withLock { progress in
            if progress.state == .redis, isDone {
                progress.state = .done
                progress.failure = nil
            } else if progress.state == .redis, begins {
                progress = TakeoverReport(state: .copying)
                Task { await run() }
            }
            return progress
        }
    }

    /// Copies the revocations from Redis into the cluster. Returns false if the node has no connection to Redis.
    package func copyRevocations() async throws -> Bool {
        guard let redis = await node.source() else { return false }
        try await RedisRooms(redis, node) { _ in }.copyRevocations()
        return true
    }

    private func run() async {
        do {
            try await finish()
            progress.withLock { $0.state = .done }
        } catch {
            node.logFailure(error)
            progress.withLock { ($0.state, $0.failure) = (.redis, "\(error)") }
        }
    }

    private func finish() async throws {
        guard let redis = await node.source() else { throw TakeoverRefusal("this node has only just started") }
        let rooms = RedisRooms(redis, node) { change in self.progress.withLock { change(&$0) } }
        try await checkNodes(rooms)
        try await rooms.copyRevocations()
        var took = Interval.zero
        for _ in 0..<TakeoverRun.passesMax {
            let began = MonotonicClock.now()
            let copied = try await rooms.copy()
            took = MonotonicClock.now() - began
            if copied < TakeoverRun.fewMessages { break }
        }
        try await checkNodes(rooms)

        let began = MonotonicClock.now()
        // The record keeps whole milliseconds.
        let pause = Takeover.Pause(number: WallClock.now(), limit: .milliseconds(10_000 + 3 * took.milliseconds))
        try await change { record in
            guard record.pause == nil else { throw TakeoverRefusal("another node is finishing the takeover") }
            var paused = record
            paused.pause = pause
            return paused
        }
        progress.withLock { $0.state = .paused }
        do {
            try await awaitUsers(until: MonotonicClock.now() + TakeoverRun.leaveTimeout)
            _ = try await rooms.copy()
            try await change { record in
                guard record.pause == pause else { throw TakeoverRefusal("the last copy took too long: try again") }
                return nil
            }
        } catch {
            // If this fails too, the pause ends at its limit.
            try? await change { record in
                var resumed = record
                if record.pause == pause { resumed.pause = nil }
                return resumed
            }
            throw error
        }
        progress.withLock { $0.pauseMilliseconds = Int((MonotonicClock.now() - began).milliseconds) }
    }

    /// Requires that all nodes have joined and that the cluster is healthy. Otherwise a node could keep writing to a
    /// Redis that nobody reads, or messages acknowledged after the takeover would lack replicas.
    private func checkNodes(_ rooms: RedisRooms) async throws {
        let members = node.members.map(\.name)
        let listed = node.configuration.nodes.map(\.id)
        let outside = Set(try await rooms.users() + listed).subtracting(members).sorted()
        guard outside.isEmpty else {
            throw TakeoverRefusal(
                "not in the cluster yet: \(outside.joined(separator: ", ")). Restart such nodes with --join, or stop "
                    + "them and remove them from the file"
            )
        }
        guard await node.isClusterHealthy() else {
            throw TakeoverRefusal("the cluster is not healthy: wait until vencejo status says that it is")
        }
    }

    /// Waits until every member has stopped using Redis. Nodes that appear down are not skipped: they may only be
    /// partitioned from this one, and still be writing.
    private func awaitUsers(until deadline: Instant) async throws {
        while let record = await node.record() {
            let names = node.members.filter { member in record.users.contains { $0.node == member.id } }
                .map(\.name)
            guard !names.isEmpty else { return }
            guard MonotonicClock.now() < deadline else {
                throw TakeoverRefusal(
                    "no confirmation that \(names.joined(separator: ", ")) no longer use Redis: check that they can "
                        + "reach it, or remove them with vencejo forget"
                )
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Updates the record, retrying whenever a concurrent change wins. Nil removes it.
    private func change(_ changed: (Takeover) throws -> Takeover?) async throws {
        while let record = await node.record() {
            let wanted = try changed(record)
            guard wanted != record else { return }
            if try await node.replace(record, by: wanted) { return }
        }
    }
}
