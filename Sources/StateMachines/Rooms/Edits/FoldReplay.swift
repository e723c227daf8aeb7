import Primitives

/// *Folds* the part of a room's history that its `FoldedRoom` lacks: applies the edits, appends and removals in it to
/// their messages. The caller reads the history from `next` on, passes each page to `consume`, and writes the returned
/// records to the log. Since feature level 6.
///
/// A `FoldedRoom` lacks the messages from before the room became editable. It also lacks those that were dropped to
/// save memory below feature level 6, when messages could not be moved to the log (*spilled*) yet. That range of the
/// history is the room's *unfolded* offsets.
///
/// The history is read twice. The first pass finds each message's *version*, the offset of its last change, so that the
/// second can put a message into a record as soon as that change is applied. A new owner starts over, but skips the
/// versions that the room already has.
package struct FoldReplay: Sendable {
    private enum Pass { case survey, fold }

    /// A body above `FoldedMessage.spilledBytesMax` is too large to be spilled, so every replica keeps it in memory.
    /// Only the owner runs the replay, so it sends such a body to the replicas through the log, in parts of this size.
    private static let partBytes = 1 << 20

    package let room: RoomName
    /// The offset from which the caller reads the next page.
    package private(set) var next: UInt64 = 1
    private let epoch: UInt64
    /// The partition's number of erasures when the replay began. A later erasure in the room makes the replay outdated.
    private let erasures: UInt64
    /// The offsets that remain to be folded once the room has applied all records that `consume` has returned.
    private var unfolded: Range<UInt64>
    private var pass = Pass.survey
    /// The version of each changed message, by the message's offset. The first pass fills it.
    private var versions: [UInt64: UInt64] = [:]
    /// The partly folded messages, by offset: the second pass has not reached their last change yet.
    private var open: [UInt64: FoldedMessage] = [:]

    /// Nil if the room has nothing left to fold.
    package init?(_ room: RoomName, in state: inout PartitionState) {
        guard let offsets = state.unfoldedOffsets(of: room) else { return nil }
        self.room = room
        epoch = state.head(of: room).epoch
        erasures = state.erasures.count
        unfolded = offsets
    }

    /// Whether the replay still matches the room, and so can continue. Call it only once the records that `consume` has
    /// returned are applied. The state is `inout` because that saves a copy.
    package func isCurrent(in state: inout PartitionState) -> Bool {
        state.unfoldedOffsets(of: room) == unfolded && state.head(of: room).epoch == epoch
            && !state.erasures.mayConcern(room, after: erasures)
    }

    /// Takes the next page of the history, and returns the records to write to the log. The first pass returns none.
    ///
    /// - Parameter page: the retained publications from `next` on. It is only empty if there are none.
    package mutating func consume(_ page: [Publication], in state: inout PartitionState) -> [SpillRecord] {
        let wanted = page.prefix { [end = unfolded.upperBound] in $0.offset < end }
        // If the page starts after `next`, retention has removed publications, perhaps changes to the open messages.
        // Those messages are therefore dropped. If a later change to one of them follows, `fold` has no body to apply
        // it to, and marks the message as one that cannot be rebuilt (`.lost`).
        if wanted.first?.offset != next { open = [:] }
        next = wanted.last.map { $0.offset + 1 } ?? unfolded.upperBound
        guard pass == .fold else {
            for publication in wanted where MessageBody.isChange(publication.body) {
                versions[publication.messageOffset] = publication.offset
            }
            if next == unfolded.upperBound { (pass, next) = (.fold, 1) }
            return []
        }
        var records: [SpillRecord] = []
        var (messages, bytes): ([FoldedMessage], Int) = ([], 0)
        for publication in wanted {
            // Skip what the room already has. For example, if a message's latest change comes after the unfolded
            // offsets, the room has a newer version than the one that is folded here.
            guard let whole = fold(publication), whole.version >= unfolded.lowerBound,
                !state.hasFolded(whole.offset, in: room)
            else { continue }
            if whole.spilledForm.isOversized { records += parts(of: whole.body ?? []) }
            messages.append(whole)
            bytes += whole.size
            guard messages.count == SpillRecord.messagesMax || bytes >= SpillRecord.bytesMax else { continue }
            records.append(record(exchange(&messages, with: []), upTo: whole.version + 1))
            bytes = 0
        }
        if next > unfolded.lowerBound { records.append(record(messages, upTo: next)) }
        return records
    }

    /// Starts a message with the publication, or applies the publication to the message that it changes. Returns that
    /// message if no later change to it follows.
    private mutating func fold(_ publication: Publication) -> FoldedMessage? {
        let offset = MessageBody.isChange(publication.body) ? publication.messageOffset : publication.offset
        var message: FoldedMessage
        if offset == publication.offset {
            message = FoldedMessage(publication)
        } else {
            message = open.removeValue(forKey: offset) ?? FoldedMessage(lostAt: offset)
            if let piece = try? MessageBody(decoding: publication.body) { message.apply(piece, of: publication) }
        }
        guard versions[offset] ?? offset > publication.offset else { return message }
        open[offset] = message
        return nil
    }

    private func parts(of body: [UInt8]) -> [SpillRecord] {
        stride(from: 0, to: body.count, by: FoldReplay.partBytes).map { start in
            let bytes = Array(body[start...].prefix(FoldReplay.partBytes))
            let purpose = SpillRecord.Purpose.part(bytes, position: start, erasures: erasures)
            return SpillRecord(room: room, epoch: epoch, purpose: purpose, messages: [])
        }
    }

    /// Returns the record that completes the offsets below `end`, and removes those offsets from `unfolded`.
    private mutating func record(_ messages: [FoldedMessage], upTo end: UInt64) -> SpillRecord {
        let purpose = SpillRecord.Purpose.replay(unfolded: unfolded, end: end, erasures: erasures)
        unfolded = end..<unfolded.upperBound
        return SpillRecord(room: room, epoch: epoch, purpose: purpose, messages: messages)
    }
}
