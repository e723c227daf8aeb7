import DequeModule
import Primitives

/// Collects the messages that are still retained in the oldest part of a partition's log, so that they can be written
/// again at its end and that part can be dropped. Otherwise, a single message that is kept for a month would keep all
/// other traffic of that month on disk.
///
/// A sweep starts at the beginning of the log. It therefore sees all retained messages of every room in order, and
/// finds their offsets by counting, as `LogScan` does for one room. Erased messages are moved as tombstones. Of the
/// spilled folded messages, it only collects those that are still current.
package struct LogSweep: Sendable {
    private struct Count {
        var epoch: UInt64
        /// The offset of the room's next publish in the log.
        var offset: UInt64
        var bytesBefore: UInt64
    }

    private struct Found {
        var epoch: UInt64
        var runs: [MovedRoom.Run] = []
    }

    /// The first entry that the sweep reads.
    package let start: LogIndex
    /// The next entry that the sweep needs.
    package private(set) var index: LogIndex
    /// The log's time before that entry.
    private var clock: Timestamp
    private let time: Timestamp
    private var counts: [RoomName: Count] = [:]
    private var found: [RoomName: Found] = [:]
    private var relocations: [SpillRecord] = []
    /// Approximate size of the retained messages found so far.
    package private(set) var bytes = 0
    /// The number of publishes and runs examined so far.
    package private(set) var visits = 0
    /// The approximate number of rooms in the command that `write` will produce.
    package var roomCount: Int { max(counts.count, found.count) }

    /// Returns nil if no room needs the log. Messages that have expired at `time` are not collected.
    package init?(_ state: PartitionState, at time: Timestamp) {
        self.time = time
        if let spilled = state.folds.logStart, spilled.index < state.logStarts.first?.key ?? .max {
            index = spilled.index
            clock = spilled.clock
            start = index
            return
        }
        guard let first = state.logStarts.first else { return nil }
        let anchors = state.rooms[first.slot].anchors
        guard let start = anchors.first(where: { $0.index == first.key }) else { return nil }
        index = start.index
        self.start = index
        // The anchor has the time of the message, which is older than the entry that it was moved to.
        clock = start.isMoved ? state.milestones.clock(ofMove: start.index) : start.timestamp
    }

    /// Reads the entry at `index`. `state` is the current state.
    package mutating func consume(_ entry: Entry, _ state: PartitionState) throws(DecodeError) {
        guard entry.index == index else { throw .malformed("entry index in a log sweep") }
        index += 1
        guard state.copy.isData(entry) else { return }
        let data = entry.data
        let outcome = data.withUnsafeBytes { raw -> Result<Void, DecodeError> in
            do throws(DecodeError) {
                var reader = CommandReader(raw, data, index: entry.index)
                clock = max(clock, try reader.readTimestamp())
                if entry.index < state.logFloor {
                    // This part of the log was dropped during the sweep, and the list of its rejected publishes with
                    // it, so the counted offsets are no longer reliable.
                    counts = [:]
                    return .success(())
                }
                while let message = try reader.next() {
                    visits += 1
                    switch message {
                    case .publish(let ordinal, let command):
                        if state.rejected.contains(index: entry.index, ordinal: reader.commandOrdinal) { continue }
                        visit(command, index: entry.index, ordinal: ordinal, in: state)
                    case .run(let ordinal, let name, let run):
                        visit(run, of: name, index: entry.index, ordinal: ordinal, in: state)
                    case .spill(let record): try visit(record, in: data, state)
                    }
                }
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        try outcome.get()
    }

    private mutating func visit(
        _ command: PublishCommand,
        index: LogIndex,
        ordinal: UInt32,
        in state: PartitionState
    ) {
        guard let slot = state.roomIndex[command.room] else { return }
        let (room, name) = (state.rooms[slot], state.roomIndex.name(of: slot))
        var count: Count
        if let known = counts[name], known.epoch == room.epoch {
            count = known
        } else {
            // Messages before the room's first anchor have expired.
            guard let anchor = room.firstInPlace, (anchor.index, anchor.ordinal) <= (index, ordinal) else { return }
            count = Count(epoch: room.epoch, offset: anchor.offset, bytesBefore: anchor.bytesBefore)
        }
        let publication = Publication(offset: count.offset, timestamp: clock, body: command.body)
        keep(publication, bytesBefore: count.bytesBefore, in: room, named: name, state.erased(in: name))
        count.offset += 1
        count.bytesBefore += UInt64(command.body.count)
        counts[name] = count
    }

    private mutating func visit(
        _ run: MovedRoom.Run,
        of name: RoomName,
        index: LogIndex,
        ordinal: UInt32,
        in state: PartitionState
    ) {
        guard let slot = state.roomIndex[name], let last = run.publications.last else { return }
        let room = state.rooms[slot]
        // The run may belong to a room that was deleted, or may have been moved again.
        guard let anchor = room.anchors.last(where: { $0.offset <= last.offset }), anchor.isMoved,
            anchor.index == index,
            anchor.ordinal == ordinal
        else { return }
        // An imported run does not know how many bytes came before it.
        let beforeAnchor = run.publications.prefix { $0.offset < anchor.offset }.reduce(0) { $0 + $1.body.count }
        var bytesBefore = anchor.bytesBefore - UInt64(beforeAnchor)
        let erased = state.erased(in: name)
        for publication in run.publications {
            keep(publication, bytesBefore: bytesBefore, in: room, named: name, erased)
            bytesBefore += UInt64(publication.body.count)
        }
    }

    private mutating func visit(_ record: SpillRecord, in data: [UInt8], _ state: PartitionState) throws(DecodeError) {
        let current = try state.currentMessages(of: record, in: data)
        guard !current.isEmpty else { return }
        let epoch = state.head(of: record.room).epoch
        let relocation = SpillRecord(room: record.room, epoch: epoch, purpose: .relocation, messages: current)
        relocations.append(relocation)
        visits += current.count
        bytes += relocation.bodyBytes + record.room.count + 16 * current.count + 32
    }

    private mutating func keep(
        _ original: Publication,
        bytesBefore: UInt64,
        in room: PartitionState.Room,
        named name: RoomName,
        _ erased: ErasedMessages?
    ) {
        guard original.offset >= room.first else { return }
        var publication = original
        if erased?.covers(original) == true { publication.body = MessageBody.tombstone(for: original.body) }
        if publication.timestamp < room.horizon(at: time), !room.isHeld {
            // If a cursor's hold ends during the sweep, keep collecting. Otherwise there would be a hole after the
            // messages that were already collected for it.
            guard found[name]?.runs.last?.publications.last?.offset == publication.offset - 1 else { return }
        }
        bytes += publication.body.count + 16
        var list = found.removeValue(forKey: name) ?? Found(epoch: room.epoch)
        // The room was deleted and recreated during the sweep.
        if list.epoch != room.epoch { list = Found(epoch: room.epoch) }
        // Retention removes whole runs. If those of a held room were merged, expired messages would be visible again.
        let beginsRun = room.isHeld && room.hasAnchor(at: publication.offset)
        if let last = list.runs.indices.last, let before = list.runs[last].publications.last,
            before.offset + 1 == publication.offset, !beginsRun
        {
            list.runs[last].publications.append(publication)
        } else {
            bytes += name.count + 32
            list.runs.append(MovedRoom.Run(bytesBefore: bytesBefore, publications: [publication]))
        }
        found[name] = list
    }

    /// Returns the messages that were collected since the last call, as readers get them. Use it instead of `write`.
    /// They include the spilled folded messages that have outlived their original publications.
    package mutating func takeMessages(in state: PartitionState) -> [RoomName: [Publication]] {
        var taken = exchange(&found, with: [:]).mapValues {
            $0.runs.flatMap(\.publications).map { $0.shown(hiding: nil) }
        }
        for record in takeRelocations() {
            let first = state.head(of: record.room).first
            let older = record.messages.filter { $0.offset < first }
            taken[record.room, default: []] += older.map { $0.publication(in: .offsets) }
        }
        return taken
    }

    /// Returns the collected spill records. A caller that takes them has to write them before it calls `write`.
    package mutating func takeRelocations() -> [SpillRecord] { exchange(&relocations, with: []) }

    /// Writes the collected messages. The log below `index` is no longer needed once this is applied.
    package func write(into batch: inout RoomEntryWriter, _ state: PartitionState) {
        var moved: [MovedRoom] = []
        for slot in state.logStarts.slots(upTo: index - 1, limit: .max) {
            let (room, name) = (state.rooms[slot], state.roomIndex.name(of: slot))
            var rest: MovedRoom.Rest?
            if let anchor = room.firstInPlace, anchor.index < index {
                if let count = counts[name], count.epoch == room.epoch {
                    rest = MovedRoom.Rest(offset: count.offset, bytesBefore: count.bytesBefore)
                } else {
                    rest = MovedRoom.Rest(offset: anchor.offset, bytesBefore: anchor.bytesBefore)
                }
            }
            let list = found[name].flatMap { $0.epoch == room.epoch ? $0.runs : nil }
            moved.append(MovedRoom(room: name, epoch: room.epoch, runs: list ?? [], rest: rest))
        }
        for record in relocations { batch.spill(record) }
        batch.move(moved, upTo: index, clock: clock)
    }
}
