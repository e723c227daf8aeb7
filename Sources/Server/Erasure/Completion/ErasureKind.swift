import Rooms

/// Why an erasure was made: at a caller's request, or by a *search* (`ErasureSweep`), which looks for a user's messages
/// and for copies of erased ones.
///
/// `ErasureRecord` has no field for the kind, because Vencejo 0.5.0 must be able to read it. The kind follows from the
/// number of offsets in the request instead: a caller names a single offset, and a search always names several.
enum ErasureKind {
    /// A caller has asked for one message by its offset.
    case singleMessage
    /// A caller has asked to erase a whole room, or a user. The erasure of a user covers only that user's scheduled and
    /// expired messages (see `ErasureScope.user`). A search finds the messages that rooms still retain, and their
    /// erasures have the kind `search`.
    case roomOrUser
    /// A search has found the messages, or has erased offset 0, which no message has, to force a rewrite of the
    /// partition's log. The rewrite removes the bytes of expired messages, which a search cannot find.
    case search

    init(of record: ErasureRecord) {
        if case .messages(let offsets) = record.scope {
            self = offsets.count == 1 ? .singleMessage : .search
        } else {
            self = .roomOrUser
        }
    }

    /// Returns the offsets for a search's request to erase what it has found. The first offset is repeated, so that
    /// there are always several. Unlike a request for a single message, a request with several offsets also succeeds if
    /// the room has expired in the meantime.
    static func offsetsToErase(for offsets: ArraySlice<UInt64>) -> [UInt64] { Array(offsets) + offsets.prefix(1) }
}
