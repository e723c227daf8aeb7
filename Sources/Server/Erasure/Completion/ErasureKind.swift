import Rooms

/// Why an erasure was made. Its record has no field for that, because 0.5.0 must be able to read it, so the number of
/// offsets in the request tells: a caller names a single message, and a search always names several.
enum ErasureKind {
    /// A caller has asked for one message by its offset.
    case singleMessage
    /// A caller has asked for a room's messages, or a user's.
    case roomOrUser
    /// A search has found the messages, or wants a log rewritten.
    case search

    init(of record: ErasureRecord) {
        if case .messages(let offsets) = record.scope {
            self = offsets.count == 1 ? .singleMessage : .search
        } else {
            self = .roomOrUser
        }
    }

    /// Returns the offsets with which a search asks for what it has found. The first is repeated, so that there are
    /// several. Unlike a request for a single message, such a request also succeeds if the room has expired meanwhile.
    static func searchRequest(for offsets: ArraySlice<UInt64>) -> [UInt64] { Array(offsets) + offsets.prefix(1) }
}
