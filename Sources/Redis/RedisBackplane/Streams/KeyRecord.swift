import RESP
import Rooms

/// The value of an idempotency key in Redis: the id of its message, or `-` for a reservation, followed by a space and
/// the user if there is one. Earlier versions treat a value with a user as a reservation, and search the stream.
package struct KeyRecord {
    package var id: StreamID?
    var user: UserKey

    init(_ id: StreamID?, of user: UserKey) {
        self.id = id
        self.user = user
    }

    package init(_ value: RESPValue) {
        let words = (value.bytes ?? []).split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
        id = words.first.flatMap { StreamID($0) }
        user = UserKey(rawValue: words.count == 2 ? UInt64(words[1]) ?? 0 : 0)
    }

    var argument: RESPArgument {
        RESPArgument((id?.description ?? "-") + (user == .unknown ? "" : " \(user.rawValue)"))
    }
}
