/// Collects the positions of consumers, to send or store them together. One is kept for each consumer. Like a stored
/// cursor, it only moves forward within an epoch.
package struct CursorBatch {
    private struct Owner: Hashable {
        var room: RoomName
        var consumer: [UInt8]
    }

    /// This is more than the number of consumers expected to acknowledge between two batches. Positions of any further
    /// consumers are dropped: until their next acknowledgement, messages may be delivered again, but none is lost.
    private static let limit = 65_536

    private var updates: [CursorUpdate] = []
    private var indices: [Owner: Int] = [:]

    package init() {}

    package var count: Int { updates.count }
    package var isEmpty: Bool { updates.isEmpty }

    package mutating func note(_ update: CursorUpdate) {
        let owner = Owner(room: update.room, consumer: update.consumer)
        if let index = indices[owner] {
            let former = updates[index]
            let isSameEpoch = former.position.epoch == update.position.epoch
            if isSameEpoch, update.isStart { return }
            updates[index] = update
            guard isSameEpoch, !former.isStart else { return }
            if former.position.offset > update.position.offset { updates[index].position = former.position }
            updates[index].details.failures = max(former.details.failures, update.details.failures)
        } else if updates.count < CursorBatch.limit {
            indices[owner] = updates.count
            updates.append(update)
        }
    }

    package func update(of consumer: [UInt8], in room: RoomName) -> CursorUpdate? {
        indices[Owner(room: room, consumer: consumer)].map { updates[$0] }
    }

    /// Empties the batch, and returns the positions in the order in which their consumers first appeared.
    package mutating func take() -> [CursorUpdate] {
        let taken = updates
        updates.removeAll(keepingCapacity: true)
        indices.removeAll(keepingCapacity: true)
        return taken
    }
}
