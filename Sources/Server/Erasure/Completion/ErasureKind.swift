import Rooms

/// Why an erasure was made: at a caller's request, or by a *search* (`ErasureSweep`), which looks for a user's messages
/// and for copies of erased ones.
///
/// `ErasureRecord` has no field for the kind, because Vencejo 0.5.0 must be able to read the record. The number of
/// offsets shows the kind instead: a caller names one offset, and a search always names several.
enum ErasureKind {
    /// A caller has asked for one message by its offset.
    case singleMessage
    /// A caller has asked to erase a whole room, or a user. A user's erasure covers only their scheduled messages, and
    /// expired ones that are still in the log. A search finds and erases the user's messages that rooms still keep.
    case roomOrUser
    /// A search has asked to erase the messages that it has found, or to rewrite a partition's log. To get only a
    /// rewrite, the search erases offset 0, which no message has.
    case search

    init(of record: ErasureRecord) {
        if case .messages(let offsets) = record.scope {
            self = offsets.count == 1 ? .singleMessage : .search
        } else {
            self = .roomOrUser
        }
    }

    /// Returns the offsets for a search's erase request. The first offset is repeated, so that there are always
    /// several: [7] becomes [7, 7].
    static func offsetsToErase(for offsets: ArraySlice<UInt64>) -> [UInt64] { Array(offsets) + offsets.prefix(1) }
}
