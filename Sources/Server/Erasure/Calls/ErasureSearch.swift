import EventLoops
import Primitives
import Rooms

/// Finds messages that have to be erased but whose offsets are unknown: those that a user has sent, and *copies* of
/// messages, such as dead letters (`ErasureAnswer.Letter`). It searches one partition's state and log, and answers in
/// pages.
///
/// The log is read either in one *pass* for all rooms, or room by room. Folded messages (those with their edits
/// applied) and the rows of keyed rooms are always read room by room.
struct ErasureSearch: Sendable {
    enum Goal: Sendable {
        /// The messages of the user that the filter names.
        case messages(ErasureFilter)
        /// All dead letters and other copies in the partition. A copy has to be erased if its original was, but the
        /// original may be in another partition. So the caller decides, since it has the erasures of all partitions.
        case copies(DeadLetterRooms)
    }

    /// A position in the room-by-room search. Each room is searched in three parts: its log, its folded messages and
    /// its keyed rows. The last two can hold content that has left the log.
    private struct Place {
        enum Part: Int { case log, folded, rows, end }

        let room: RoomName
        var part = Part.log
        var offset: UInt64 = 0
        var key: [UInt8] = []

        init(_ room: RoomName, part: Part) {
            self.room = room
            self.part = part
        }

        init(cursor: Substring) {
            let words: [Substring] = cursor.split(separator: "-", omittingEmptySubsequences: false)
            room = RoomName(Hex.decode(Array(words[0].utf8)) ?? [UInt8]())
            guard words.count == 4 else { return }
            part = Part(rawValue: Int(words[1]) ?? 0) ?? Part.log
            offset = UInt64(words[2]) ?? 0
            key = Hex.decode(Array(words[3].utf8)) ?? []
        }

        /// This place as text, for `ErasureAnswer.next`. It holds only the first 256 bytes of a row's key, because a
        /// whole key may not fit into a request. The next page resumes after that prefix, and so may report some rows
        /// again.
        var cursor: String {
            "\(Hex.text(Array(room.bytes)))-\(part.rawValue)-\(offset)-\(Hex.text(Array(key.prefix(256))))"
        }
    }

    /// A page ends after about this time, or with about this many bytes.
    private static let pageTime = Interval.milliseconds(500)
    private static let pageBytes = 64 << 10
    /// The number of messages in a room's *sample*. The room-by-room search for copies reads all of a room that is
    /// known to get copies. Any other room may have been a `dead_letter_room` under an earlier configuration, and would
    /// then begin with dead letters. So the search samples its oldest messages, and skips the room if none is a letter.
    private static let sample = 16

    /// About how much of the log is read for the sample of one room.
    private static let sampleBytes = 64 << 10
    /// A pass over the log reads up to about this many entries at once.
    private static let passEntries: LogIndex = 4096
    /// The prefix of a cursor once the pass over the log is complete, and only folded messages and rows are left.
    private static let afterPass = "after"

    let goal: Goal
    /// Keeps an unfinished pass until its next page is requested.
    let passes: LogPasses
    /// Reads the log entries at these indexes. A size limit may leave out the later ones. Returns none if the log
    /// cannot be read.
    let entries: @Sendable ([LogIndex]) async -> [Entry]

    /// Returns the next page of findings, or nil if the log cannot be read.
    ///
    /// - Parameter cursor: `ErasureAnswer.next` of the previous page, or empty for the first page.
    func page(of state: inout PartitionState, after cursor: String) async -> ErasureAnswer? {
        if let pass = passes.resume(cursor) { return await page(of: pass) }
        if cursor.hasPrefix(ErasureSearch.afterPass) || cursor.contains("-") {
            return await page(ofRoomsIn: &state, after: cursor)
        }
        // A pass is the default, because reading room by room reads an entry again for every room that has a message in
        // it. The search for copies only samples most rooms, so it goes room by room if the samples are smaller than
        // the log.
        if case .copies = goal, state.roomCount * ErasureSearch.sampleBytes < state.logBytes {
            return await page(ofRoomsIn: &state, after: "")
        }
        // There is no sweep if no room has messages in the log.
        guard let sweep = LogSweep(state, at: 0) else {
            return await page(ofRoomsIn: &state, after: ErasureSearch.afterPass)
        }
        return await page(of: LogPasses.Pass(state: state, sweep: sweep))
    }

    /// Returns the next page of a pass over the log. The pass's `LogSweep` finds the room and offset of each message.
    /// At the end of the log, continues with the folded messages and rows.
    private func page(of pass: LogPasses.Pass) async -> ErasureAnswer? {
        var state = pass.state
        var sweep = pass.sweep
        let deadline = MonotonicClock.now() + ErasureSearch.pageTime
        var answer = ErasureAnswer()
        var bytes = 0
        while sweep.index <= state.applied {
            let last = min(state.applied, sweep.index + ErasureSearch.passEntries)
            let found = await entries(Array(sweep.index...last))
            guard !found.isEmpty else { return nil }
            for entry in found { do { try sweep.consume(entry, state) } catch { return nil } }
            for (room, batch) in sweep.takeMessages(in: state) {
                bytes += answer.add(finding(among: batch, of: room, in: state))
            }
            guard bytes >= ErasureSearch.pageBytes || MonotonicClock.now() >= deadline else { continue }
            answer.next = passes.suspend(LogPasses.Pass(state: state, sweep: sweep))
            return answer
        }
        guard let rest = await page(ofRoomsIn: &state, after: ErasureSearch.afterPass) else { return nil }
        answer.findings += rest.findings
        answer.next = rest.next
        return answer
    }

    /// Returns the next page of the room-by-room search. Skips the log if the cursor starts with `afterPass`.
    private func page(ofRoomsIn state: inout PartitionState, after cursor: String) async -> ErasureAnswer? {
        let prefix = cursor.hasPrefix(ErasureSearch.afterPass) ? ErasureSearch.afterPass : ""
        let first = Place(cursor: cursor.dropFirst(prefix.count))
        let rooms = state.roomNames.filter { !RoomName.precedes($0, first.room) }.sorted(by: RoomName.precedes)
        let deadline = MonotonicClock.now() + ErasureSearch.pageTime
        var answer = ErasureAnswer()
        var bytes = 0
        for room in rooms {
            var place =
                room == first.room && first.room.count > 0 ? first : Place(room, part: prefix.isEmpty ? .log : .folded)
            // After a pass, report only offsets that have left the log, because the pass has reported the others.
            let end = prefix.isEmpty ? UInt64.max : state.head(of: room).first
            while place.part != .end {
                let isFull = bytes >= ErasureSearch.pageBytes || MonotonicClock.now() >= deadline
                // A page must not end at the cursor at which it began, or the caller would request it again forever.
                if isFull, prefix + place.cursor != cursor {
                    answer.next = prefix + place.cursor
                    return answer
                }
                // Once per room, report the user's messages that a change has removed. Suppose that Ann's message was
                // edited by a backend, and then removed. Her publication may have left the log while the edit, which
                // does not name her, is still there. Only the removal's marker remembers that the message was hers.
                // Erasing the message by its offset also erases the edit.
                if case .messages(let filter) = goal, place.part == .folded, place.offset == 0 {
                    let removed = filter.removedMessages(of: room, in: state).filter { $0 < end }
                    bytes += answer.add(ErasureAnswer.Finding(room: Hex.text(Array(room.bytes)), offsets: removed))
                }
                guard let batch = await read(&place, in: &state, followsPass: !prefix.isEmpty) else { return nil }
                bytes += answer.add(finding(among: batch.filter { $0.offset < end }, of: room, in: state))
            }
        }
        return answer
    }

    private func finding(among batch: [Publication], of room: RoomName, in state: PartitionState)
        -> ErasureAnswer.Finding
    {
        var found = ErasureAnswer.Finding(room: Hex.text(Array(room.bytes)))
        switch goal {
        case .messages(let filter):
            let erased = filter.messages(of: room, in: state)
            for publication in batch where erased.covers(publication) {
                found.offsets.append(publication.messageOffset)
            }
        case .copies(let rooms):
            found.letters = batch.compactMap { rooms.letter($0, in: room) }
        }
        return found
    }

    // MARK: Reading

    /// Returns the next publications at `place`, and advances `place` past them. Returns nil if the log cannot be read.
    ///
    /// - Parameter followsPass: a pass has already examined the log, so leave out the folded messages whose bodies are
    ///   in the log rather than in memory.
    private func read(_ place: inout Place, in state: inout PartitionState, followsPass: Bool) async -> [Publication]? {
        let room = place.room
        let limit = 1024
        let bytes = 1 << 20
        if place.part == .rows {
            let page = state.table(of: room).page(after: place.key[...], limit: limit, bytes: bytes, at: 0)
            if let next = page.next { place.key = next } else { place.part = .end }
            return page.publications
        }
        if place.part == .folded {
            var page = state.readFolded(room, .offsets, from: place.offset, limit: limit, maxBytes: bytes, at: 0)
            if let last = page.lastOffset { place.offset = last + 1 } else { place.part = .rows }
            if followsPass { page.dropSpilled() }
            while let first = page.wanted.first {
                let found = await entries(page.wanted)
                guard found.first?.index == first else { return nil }
                for entry in found { do { try page.consume(entry) } catch { return nil } }
            }
            return page.publications
        }
        if place.offset == 0, case .copies(let rooms) = goal, !rooms.mayHaveCopies(room),
            !state.roomsWithCopies.contains(room)
        {
            guard let oldest = await read(room, from: 1, limit: ErasureSearch.sample, in: state) else { return nil }
            guard oldest.contains(where: ErasureSearch.mayHaveBeenLetter) else {
                place.part = .end
                return []
            }
        }
        guard let page = await read(room, from: place.offset, limit: limit, in: state) else { return nil }
        place.offset = page.last.map { $0.offset + 1 } ?? UInt64.max
        if place.offset >= state.head(of: room).next {
            place.part = .folded
            place.offset = 0
        }
        return page
    }

    /// Whether this is a dead letter, or may be the marker that erasure has left in place of one. Markers count because
    /// a room's oldest dead letters may be erased already, while later ones remain.
    private static func mayHaveBeenLetter(_ publication: Publication) -> Bool {
        if MessageBody.isChange(publication.body), publication.mayBeMarker { return true }
        return ErasureAnswer.Letter(publication, isInLetterRoom: false) != nil
    }

    /// Returns the next retained messages, including those that have expired and are held for a consumer.
    private func read(_ room: RoomName, from: UInt64, limit: Int, in state: PartitionState) async -> [Publication]? {
        var scan: LogScan
        switch state.read(room, from: max(1, from), limit: limit, maxBytes: 1 << 20) {
        case .publications(let publications): return publications
        case .log(let begun): scan = begun
        }
        while !scan.isComplete {
            let found = await entries(scan.wanted(upTo: state.applied))
            guard !found.isEmpty else { return nil }
            do { try scan.consume(found) } catch { return nil }
        }
        return scan.publications
    }
}

extension ErasureAnswer {
    /// Leaves out an empty finding. Returns about how many bytes the answer has grown.
    fileprivate mutating func add(_ found: Finding) -> Int {
        guard !found.offsets.isEmpty || !found.letters.isEmpty else { return 0 }
        findings.append(found)
        return found.letters.reduce(found.room.utf8.count + 16 * found.offsets.count) { $0 + $1.size }
    }
}
