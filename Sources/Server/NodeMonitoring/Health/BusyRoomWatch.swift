import Admin
import Locks
import Primitives
import Rooms

/// Finds the node's busiest room by published bytes, but only while an alert is active that a busy room could cause.
package final class BusyRoomWatch: Sendable {
    package struct Finding: Sendable {
        /// The name of the alert that the room may explain.
        let condition: String
        let room: RoomName
        /// `messages` and `bytes` count what was published to the room during the one second of the measurement.
        let messages: Int
        let bytes: Int
        /// The room's last measured message had no subscribers.
        var hasNoSubscribers = false
    }

    private let current = RankedLock(.registry, Finding?.none)

    package init() {}

    package var busiest: Finding? { current.withLock { $0 } }

    /// Updates `busiest`. If a busy room could cause one of the active alerts in `conditions`, this measures all shards
    /// for one second. Otherwise it clears `busiest` and returns at once.
    package func measure(_ probes: [ShardProbe], for conditions: [ActiveCondition]) async {
        let condition = conditions.first {
            $0.command == ConditionCatalogue.busyRoomsCommand
                || TrafficMeasure.ofRooms.contains($0.labels["kind"] ?? "")
        }
        guard let condition else {
            return current.withLock { $0 = nil }
        }
        let id = UInt64.random(in: 0...UInt64.max)
        for probe in probes { try? await probe.run { $0.startMeasuring(id) } }
        try? await Task.sleep(for: .seconds(1))
        var traffic = ShardProbe.Traffic()
        for probe in probes {
            let part = try? await probe.run { $0.finishMeasuring(id) }
            traffic.merge(part ?? [:]) {
                ShardProbe.Flow(messages: $0.messages + $1.messages, bytes: $0.bytes + $1.bytes)
            }
        }
        let finding = traffic.max { $0.value.bytes < $1.value.bytes }.map {
            Finding(
                condition: condition.name,
                room: $0.key,
                messages: $0.value.messages,
                bytes: $0.value.bytes,
                hasNoSubscribers: $0.value.hasNoSubscribers
            )
        }
        current.withLock { $0 = finding }
    }
}
