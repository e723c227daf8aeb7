import DequeModule
import Primitives

/// Imports rooms from another system, part by part. Their messages are stored in the log like moved runs.
///
/// Parts may be repeated, missing or late, because a takeover can be aborted and restarted on any node. None of
/// that may leave a hole in a room, or change one that the cluster has begun to serve.
extension PartitionState {
    /// - Parameter ordinal: the position of the part's messages among the runs of the entry.
    mutating func applyPart(
        _ part: RoomPart,
        from origin: Origin,
        index: LogIndex,
        ordinal: UInt32,
        into effects: inout [Effect]
    ) {
        applyOnce(in: part.room, from: origin, into: &effects) { $0.decide(part, index: index, ordinal: ordinal) }
    }

    private mutating func decide(_ part: RoomPart, index: LogIndex, ordinal: UInt32) -> PublishOutcome {
        let isNew = !contains(part.room)
        guard let slot = room(part.room) else { return .limitReached }
        let isServed = rooms[slot].anchors.last?.isMoved == false
        if !isServed, isNew || part.epoch >= rooms[slot].epoch {
            merge(part, into: slot, index: index, ordinal: ordinal)
        }
        return .appended(Position(epoch: rooms[slot].epoch, offset: rooms[slot].next - 1))
    }

    private mutating func merge(_ part: RoomPart, into slot: Int, index: LogIndex, ordinal: UInt32) {
        let retained = rooms[slot].retainedBytes
        let start = rooms[slot].anchors.first
        let epoch = rooms[slot].epoch
        let next = rooms[slot].next
        tails.removeAll(of: slot)
        if part.epoch != rooms[slot].epoch {
            rooms[slot].epoch = part.epoch
            changeKeys(in: slot) { $0.producers = ProducerRegistry() }
            rooms[slot].cursors = RoomCursors()
            if readRooms.isOccupied(slot) { readRooms[slot] = ReadRoom() }
            rooms[slot].lineage = EpochLineage()
            rooms[slot].skip(to: part.first)
        } else if part.publications.isEmpty, part.first > rooms[slot].next {
            rooms[slot].skip(to: part.first)
        }
        if part.first == rooms[slot].next, !part.publications.isEmpty {
            milestones.noteMove(at: index, clock: now)
            rooms[slot].append(run: part.publications, index: index, ordinal: ordinal)
        }
        if !part.lineage.isEmpty {
            adopt(PartitionFormat.identity)
            rooms[slot].lineage = part.lineage
        }
        for cursor in part.cursors {
            let row = RoomCursors.Cursor(
                consumer: cursor.consumer,
                offset: cursor.offset,
                lastTime: now,
                isOfFormerEpoch: cursor.isOfFormerEpoch,
                isUnowned: ConsumerName.withoutUser(cursor.consumer).count == cursor.consumer.count
            )
            rooms[slot].cursors.adopt(row, limit: PartitionState.cursorsPerRoom)
        }
        for key in part.keys where rooms[slot].producers.offset(ofKey: key.key[...], of: .unknown) == nil {
            remember(producer: nil, key: key.key[...], of: .unknown, offset: key.offset, time: key.time, in: slot)
        }
        if canSpill, rooms[slot].epoch != epoch || rooms[slot].next != next {
            folds.remove(slot)
            reopenFold(of: slot)
        }
        noteRetained(slot, before: retained)
        if rooms[slot].anchors.first != start { noteLogStart(slot) }
        // An empty room may have subscribers, which are about to register here.
        vacancies.remove(slot)
        expire(slot)
    }
}
