import Primitives
import Rooms

/// Restores a durable stream's content type, lifetime and closed state. It acts as a backend, because only a backend's
/// stream keeps its lifetime when the restore publishes to it.
struct StreamRestore {
    let saved: StreamStatus
    private let room: RoomName
    private let target: any RoomTarget

    /// Returns nil if the room's messages are all there is to restore.
    init?(_ room: RoomName, in state: PartitionState, to target: any RoomTarget) {
        guard let saved = state.stream(of: room, at: state.now), !saved.isDeleted else { return nil }
        let head = state.head(of: room, at: state.now)
        guard saved.options != StreamOptions() || saved.end != nil || head.first == head.next else { return nil }
        self.saved = saved
        self.room = room
        self.target = target
    }

    /// A time to live starts over, but a fixed date stays.
    func hasExpired(at time: Timestamp) -> Bool {
        if case .until(let end) = saved.options.lifetime { end <= time } else { false }
    }

    /// Creates the stream unless it exists. Returns whether it is now open, with the saved options.
    func open() async throws -> Bool { try await send(.create, closes: false) }

    func close() async throws { _ = try await send(.append, closes: true) }

    private func send(_ action: StreamCommand.Action, closes: Bool) async throws -> Bool {
        var command = StreamCommand(action, by: Author(.backend))
        command.options = saved.options
        command.closes = closes
        guard case .stream(let receipt) = try await target.call(.operation([.stream(room, command)])).outcomes.first
        else { throw RoomRefusal(description: "its partition has too many rooms") }
        return receipt.verdict == .applied || receipt.verdict == .unchanged
    }
}
