import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Locks
import Logging
import Primitives

/// Why a takeover cannot begin or go on. The rooms stay in Redis.
package struct TakeoverRefusal: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Finishes the takeover of the rooms from Redis, at the node that an operator has asked: copies the rooms while
/// clients use them, lets all nodes pause, copies the rest, and removes the record.
final class TakeoverRun: Sendable {
    private let node: NodeRuntime
    private let report: NodeReport
    private let progress = RankedLock(.registry, TakeoverReport(state: .redis))

    /// How long nodes may take to leave Redis. Publishes wait meanwhile.
    private static let leaving = Interval.seconds(3)
    /// A pass that has copied fewer messages has caught up with the publishers.
    private static let fewMessages = 1000
    private static let passesMax = 5

    init(_ node: NodeRuntime, _ report: NodeReport) {
        self.node = node
        self.report = report
    }

    private var takeover: NodeTakeover { node.takeover }

    /// Returns how far the takeover is. With `begins`, it goes on in the background, unless it does so already.
    func answer(begins: Bool) async -> TakeoverReport {
        let isDone = await takeover.record() == nil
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
            node.events.append(kind: "redis", "the takeover was given up: \(error)")
            node.logger.warning("the takeover was given up", metadata: ["reason": "\(error)"])
            progress.withLock { ($0.state, $0.failure) = (.redis, "\(error)") }
        }
    }

    private func finish() async throws {
        guard let redis = await takeover.bridge() else { throw TakeoverRefusal("this node has only just started") }
        let rooms = RedisRooms(redis, takeover) { change in self.progress.withLock { change(&$0) } }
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
        let members = node.members.list.nodes.map(\.name)
        let listed = node.configuration.nodes.map(\.id)
        let outside = Set(try await rooms.users() + listed).subtracting(members).sorted()
        guard outside.isEmpty else {
            throw TakeoverRefusal(
                "not in the cluster yet: \(outside.joined(separator: ", ")). Restart such nodes with --join, or stop "
                    + "them and remove them from the file"
            )
        }
        if let health = await report.status().health, !health.healthy {
            throw TakeoverRefusal("the cluster is not whole: wait until vencejo status says that it is")
        }
    }

    /// Waits until no member uses Redis any more. A node that is down may only be out of reach, and still be writing.
    private func awaitUsers(until deadline: Instant) async throws {
        while let record = await takeover.record() {
            let names = node.members.list.nodes.filter { member in record.users.contains { $0.node == member.id } }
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
        while let record = await takeover.record() {
            let wanted = try changed(record)
            guard wanted != record else { return }
            switch await takeover.replace(record, by: wanted) {
            case .done: return
            case .outdated: continue
            case .failed(let reason): throw TakeoverRefusal(reason)
            }
        }
    }
}
