import Primitives

/// The members of a subscribe command that make it one of Centrifugo's map subscriptions.
///
/// The SDK first asks for the table, page by page, and then for the changes since the first page. A reply with the
/// phase `live` completes the subscription. Source: centrifuge-js 5.7, `subscription.ts`.
package struct MapRequest: Equatable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// An ordinary subscription.
        case none = 0
        /// The table of a keyed room.
        case keys = 1
        /// The members of a room, by connection or by user.
        case clients = 2
        case users = 3
    }

    package enum Phase: UInt8, Sendable {
        case live = 0
        case stream = 1
        case state = 2
    }

    package var kind = Kind.none
    package var phase = Phase.live
    /// The maximum number of rows of a page. 0 asks for as many as the server allows.
    package var limit: Int32 = 0
    /// The page begins after this key.
    package var after: [UInt8] = []

    /// Each returns false if the value is not known.
    mutating func set(kind number: UInt64) -> Bool {
        guard let known = UInt8(exactly: number).flatMap(Kind.init) else { return false }
        kind = known
        return true
    }

    mutating func set(phase number: UInt64) -> Bool {
        guard let known = UInt8(exactly: number).flatMap(Phase.init) else { return false }
        phase = known
        return true
    }

    /// A cursor is a key in base64, because keys of Redis clients may be any bytes.
    mutating func set(cursor: ArraySlice<UInt8>) -> Bool {
        guard cursor.count <= 2048, let key = cursor.isEmpty ? [] : Base64.url.decode(cursor) else { return false }
        after = key
        return true
    }
}

/// The members of a subscribe result that answer a `MapRequest`.
package struct MapResult: Equatable, Sendable {
    private let kind: MapRequest.Kind
    private let phase: MapRequest.Phase
    private let state: [OutgoingPublication]
    private let next: [UInt8]?

    /// - Parameter next: the key after which the next page begins. Nil on the last page.
    package init(
        _ kind: MapRequest.Kind,
        _ phase: MapRequest.Phase,
        state: [OutgoingPublication] = [],
        next: [UInt8]? = nil
    ) {
        self.kind = kind
        self.phase = phase
        self.state = state
        self.next = next
    }

    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.number("type", 15, UInt64(kind.rawValue), &out)
        if phase != .live { fields.number("phase", 16, UInt64(phase.rawValue), &out) }
        if let next { fields.text("cursor", 17, Base64.url.encode(next)[...], &out) }
        if !state.isEmpty { fields.list("state", 18, state, &out) { $0.write(&$1, &$2) } }
    }
}
