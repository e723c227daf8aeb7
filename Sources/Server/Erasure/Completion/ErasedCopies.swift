import Hubs
import Primitives
import Rooms

/// Tells from the ledgers of all partitions which dead letters have copies of erased messages, and which logs may still
/// have expired ones.
struct ErasedCopies: Sendable {
    private let ledgers: [ErasureLedger?]
    private let origins: ErasedOrigins
    /// This and the next three are for copies from below feature level 6.
    private let filter: ErasureFilter
    /// For Pusher client events: by room, the time of the last erasure that was asked for by offset.
    private let singles: [RoomName: Timestamp]
    /// The same for erasures of rooms and users.
    private let others: ErasureFilter
    private let empty: PartitionState
    /// Grows with each erasure but a `mark`. 0 if nothing was ever erased.
    let erasureCount: UInt64

    /// - Parameters:
    ///   - ledgers: one for each partition.
    ///   - subject: an erasure that need not be in them.
    ///   - found: further such erasures, of what a search has found.
    init(_ ledgers: [ErasureLedger?], subject: ErasureRecord?, found: [ErasureRecord] = []) {
        var records: [ErasureRecord] = subject.map { [$0] } ?? []
        var offsets: [RoomName: [[UInt64]: [UInt64]]] = [:]
        var sum: UInt64 = 0
        var every: [ErasureRecord] = records
        for ledger in ledgers.compactMap({ $0 }) {
            let known: [ErasureRecord] = ledger.remembered
            every += known
            if let last = known.lastIndex(where: { $0.scope != ErasureScope.messages([]) }) {
                sum += ledger.count - UInt64(known.count - 1 - last)
            }
            for record in known {
                if case .messages(let some) = record.scope {
                    for offset in some {
                        offsets[record.room, default: [:]][record.epochs(at: offset), default: []].append(offset)
                    }
                } else {
                    records.append(record)
                }
            }
        }
        // These have no time, because a delivery that was under way can become a dead letter after the erasure.
        for (room, byEpochs) in offsets {
            for (epochs, all) in byEpochs where !all.isEmpty {
                records.append(ErasureRecord(room: room, scope: .messages(all), epochs: epochs))
            }
        }
        let asked: [ErasureRecord] = every.filter { ErasureKind(of: $0) == .singleMessage }
        let byOffset = ErasureFilter(asked)
        let state = PartitionState(partition: PartitionID(0))
        var times: [RoomName: Timestamp] = [:]
        for record in asked where times[record.room] == nil {
            times[record.room] = byOffset.messages(of: record.room, in: state).unknownBefore
        }
        singles = times
        others = ErasureFilter(every.filter { ErasureKind(of: $0) == .roomOrUser })
        empty = state
        self.ledgers = ledgers
        origins = ErasedOrigins(every + found)
        filter = ErasureFilter(records + found)
        erasureCount = sum
    }

    /// Whether some erasures have made way for newer ones.
    var hasForgotten: Bool { ledgers.contains { ($0?.forgottenBefore ?? 0) > 0 } }

    /// Its offset is not known, so it may be any message that was erased from its room afterwards.
    private func covers(event: ErasureAnswer.ClientEvent) -> Bool {
        let room = RoomName(event.room)
        if let time = singles[room], event.timestamp < time { return true }
        let sender = MessageBody.Sender(user: event.user[...], client: [], info: [])
        let body: [UInt8] = MessageBody(payload: [], sender: sender).encoded()
        let publication = Publication(offset: UInt64.max, timestamp: event.timestamp, body: body[...])
        return others.messages(of: room, in: empty).covers(publication)
    }

    func covers(_ letter: ErasureAnswer.Letter) -> Bool {
        if let origin = letter.origin, origins.covers(origin, copiedAt: letter.timestamp) { return true }
        if let event = letter.event, covers(event: event) { return true }
        let body: [UInt8] = MessageBody(payload: ArraySlice(letter.outline.utf8)).encoded()
        return filter.covers(letter: Publication(offset: letter.offset, timestamp: letter.timestamp, body: body[...]))
    }

    /// Expired dead letters cannot be found, but erasing no message has the log rewritten without them. Doing that in
    /// this room leaves a record that it was done for the present erasures.
    func mark(of partition: Int) -> (room: RoomName, isPresent: Bool) {
        let map = PartitionMap(partitions: ledgers.count)
        let room = map.someRoom(in: PartitionID(UInt32(partition)), prefix: "letters-\(erasureCount)-")
        let known: [ErasureRecord] = ledgers[partition]?.remembered ?? []
        return (room, known.contains(where: { $0.room == room }))
    }
}
