import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Locks
import PeerProtocol
import Primitives

/// Why a takeover cannot begin or go on. The rooms stay in Redis.
package struct TakeoverRefusal: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Finishes the takeover of the rooms from Redis, at the node that an operator has asked: copies the rooms while
/// clients use them, lets all nodes pause, copies the rest, and removes the record.
package final class TakeoverRun: Sendable {
    private let node: any TakeoverHost
    private let progress = RankedLock(.registry, TakeoverReport(state: .redis))

    /// How long nodes may take to leave Redis. Publishes wait meanwhile.
    private static let leaving = Interval.seconds(3)
    /// A pass that has copied fewer messages has caught up with the publishers.
    private static let fewMessages = 1000
    private static let passesMax = 5

    package init(_ node: any TakeoverHost) { self.node = node }

    /// Returns how far the takeover is. With `begins`, it goes on in the background, unless it does so already.
    package func answer(begins: Bool) async -> TakeoverReport {
        let isDone = await node.record() == nil
        return progress.withLock { progress in
            if progress.state == .redis, isDone {
                (progress.state, progress.failure) = (.done, nil)
            } else if progress.state == .redis, begins {
                progress = TakeoverReport(state: .copying)
                Task { await run() }
            }
            return progress
        }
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
            try await awaitUsers(until: MonotonicClock.now() + TakeoverRun.leaving)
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

    /// What a node outside the cluster writes to Redis would reach nobody, and messages that are acknowledged after the
    /// takeover need all their copies.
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
            throw TakeoverRefusal("the cluster is not whole: wait until vencejo status says that it is")
        }
    }

    /// Waits until no member uses Redis any more. A node that is down may only be out of reach, and still be writing.
    private func awaitUsers(until deadline: Instant) async throws {
        while let record = await node.record() {
            let names = node.members.filter { member in record.users.contains { $0.node == member.id } }
                .map(\.name)
            guard !names.isEmpty else { return }
            guard MonotonicClock.now() < deadline else {
                throw TakeoverRefusal(
                    "no word that \(names.joined(separator: ", ")) no longer use Redis: see to it that they run and "
                        + "reach it, or remove them with vencejo forget"
                )
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Changes the record, however often other changes come first. Nil removes it.
    private func change(_ changed: (Takeover) throws -> Takeover?) async throws {
        while let record = await node.record() {
            let wanted = try changed(record)
            guard wanted != record else { return }
            if try await node.replace(record, by: wanted) { return }
        }
    }
}
