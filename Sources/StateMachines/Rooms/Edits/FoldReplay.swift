import Primitives

/// Rebuilds an editable room's messages from its history, by *folding*: applying the edits, appends and removals to
/// their messages. The caller reads the history from `next` on, passes each page to `consume`, and writes the returned
/// records to the log. Since feature level 6.
///
/// Only the room's *unfolded* offsets need this. They cover the messages from before the room became editable, and
/// those that were dropped to save memory below feature level 6.
///
/// The history is read twice. The first pass finds each message's *version*, the offset of its last change. The second
/// pass folds, and puts each message into a record as soon as the message reaches that version. A new owner starts
/// over, but skips the versions that the room already has.
package struct FoldReplay: Sendable {
    private enum Pass { case survey, fold }

    /// A body that is too large for one record reaches the replicas in parts of this size.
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

    /// Whether the replay still matches the room, and can continue. Call it only after the records from `consume` have
    /// been applied. `inout` avoids copying the state.
    package func isCurrent(in state: inout PartitionState) -> Bool {
        state.unfoldedOffsets(of: room) == unfolded && state.head(of: room).epoch == epoch
            && !state.erasures.mayConcern(room, after: erasures)
    }

    /// Takes the next page of the history, and returns the records to write to the log. The first pass returns none.
    ///
    /// - Parameter page: the retained publications from `next` on. It is only empty if there are none.
    package mutating func consume(_ page: [Publication], in state: inout PartitionState) -> [SpillRecord] {
        let wanted = page.prefix { [end = unfolded.upperBound] in $0.offset < end }
        // If the page starts after `next`, retention has removed publications. The partly folded messages may have
        // missed changes, so drop them.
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
            // Skip messages that the room already has, in this version or a newer one.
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

    /// Folds one publication: a new message, or a change to one. Returns the message once it has all its changes.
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
