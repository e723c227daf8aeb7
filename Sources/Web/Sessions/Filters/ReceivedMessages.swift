import Rooms

/// Remembers which messages have passed a subscriber's filter, so that the subscriber gets changes (edits, appends and
/// removals) only for those messages.
///
/// A client asks for this with the subscription option `vencejo.filter_changes`. Such a subscription starts with
/// *folded* messages: whole messages with their changes applied.
struct ReceivedMessages {
    enum Verdict {
        case pass, skip
        /// Send this folded message, marked as an edit. Its new tags fail the filter, but the subscriber may have
        /// received it under its old tags. An edit updates the message if the subscriber has it, and is ignored
        /// otherwise.
        case passAsEdit
        /// The change gives a message new tags that pass the filter, but the subscriber may lack that message. To get
        /// the whole message, the subscriber has to read folded messages again, from the offset of this change.
        case refold
    }

    /// The most offsets that are remembered. Beyond that, the older half is dropped, and `untrackedThrough` rises to
    /// cover it.
    private static let offsetsMax = 4096

    /// Up to this offset, `offsets` is incomplete: the subscriber might have a message that is not listed there, from
    /// an earlier subscription for example.
    private var untrackedThrough: UInt64
    /// The messages that have passed the filter, by the offsets at which they were first published.
    private var offsets: Set<UInt64> = []

    init(untrackedThrough: UInt64) { self.untrackedThrough = untrackedThrough }

    /// - Parameters:
    ///   - change: the change that the publication at `offset` carries. Nil for an ordinary message.
    ///   - matches: whether the publication's own tags pass the filter.
    mutating func judge(_ change: MessageChange?, at offset: UInt64, matches: Bool) -> Verdict {
        let message = change?.message ?? offset
        let isWhole = change == nil || change?.kind == .folded
        if isWhole, matches {
            add(message)
            return .pass
        }
        guard let change else { return .skip }
        if offsets.contains(message) { return .pass }
        if change.replacesTags, matches { return .refold }
        guard message <= untrackedThrough else { return .skip }
        // The subscriber may have the message, so a change passes. A folded message has failed the filter here, and
        // passes only if its tags were once different.
        return !isWhole ? .pass : change.replacesTags ? .passAsEdit : .skip
    }

    func mayHave(_ message: UInt64) -> Bool { message <= untrackedThrough || offsets.contains(message) }

    mutating func stopTracking(through offset: UInt64) { untrackedThrough = max(untrackedThrough, offset) }

    mutating func add(_ offset: UInt64) {
        offsets.insert(offset)
        guard offsets.count > ReceivedMessages.offsetsMax else { return }
        let middle = offsets.sorted()[offsets.count / 2]
        offsets = offsets.filter { $0 > middle }
        untrackedThrough = max(untrackedThrough, middle)
    }
}
