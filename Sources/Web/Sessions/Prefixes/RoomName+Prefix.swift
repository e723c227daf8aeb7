import ClientProtocol
import Rooms

/// Clients, hooks and the gate know a prefix as a name that ends in `*`.
extension RoomName {
    private static let star = UInt8(ascii: "*")

    init(prefix: some Sequence<UInt8>) { self.init(Array(prefix) + [RoomName.star]) }

    var endsInStar: Bool { bytes.last == RoomName.star }

    var withoutStar: RoomName {
        assert(endsInStar, "it stands for a prefix")
        return RoomName(bytes.dropLast())
    }
}

extension NamespaceIndex {
    /// Whether a subscriber to this room probably means all rooms that begin like it, and would wait in vain.
    func looksLikePrefix(_ room: RoomName) -> Bool { room.endsInStar && self[row(of: room)].allowsPrefixes }
}

extension ClientError {
    static let tooManyPrefixes = ClientError(
        code: 111,
        message: "this node has too many different prefixes",
        isTemporary: true
    )

    /// A backend may sign a token for any room that a user has named, and the name may end in `*`.
    static let tokenForPrefix = ClientError(
        code: 108,
        message:
            "a subscription token cannot open a prefix: put caps into the connection's token, or use a subscribe hook"
    )
}
