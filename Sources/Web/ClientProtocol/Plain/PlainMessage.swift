import JSON

/// The plain JSON protocol of `/ws`: one JSON object per text frame, without a handshake, and with optional ids. It is
/// the protocol of chat servers with a `RedisWebSocketManager` (docs/redis/redis-mode.md), plus a few messages for
/// rooms.
///
/// Client to server. The member `id` (a string or an integer) is always optional, and requests an acknowledgement:
///
///     {"content": C, "user": U}                                   broadcast to everyone
///     {"content": C, "user": U, "room": "r"}                      to the members of r only
///     {"type": "message", …}                                      the same two, spelled out
///     {"type": "join", "room": "r"}   {"type": "leave", "room": "r"}
///     {"type": "ping"}                {"type": "pong"}
///
/// C and U are any JSON values and are passed on unchanged. Both are required. Other members of a
/// message, except `id`, are passed on too.
///
/// Server to client:
///
///     {"type": "message", "content": C, "user": U}                plus the sender's members, and "room" in a room
///     {"type": "joined", "room": "r"}   {"type": "left", "room": "r"}
///     {"type": "pong"}                  {"type": "ping"}
///     {"type": "ack", "id": …}          with "offset" and "epoch" where the room has positions
///     {"type": "error", "code": n, "message": "…"}                codes of `ClientError`; "id" if the cause had one
///
/// A message is stored as the complete `{"type":"message",…}` object and delivered unchanged. The same applies to any
/// other JSON that a backend publishes, so existing publishers and readers of such a server's channels need no change.
package enum PlainMessage: Equatable, Sendable {
    /// A message to a room, or to everyone if `room` is nil. `content` and `user` are raw JSON.
    case message(content: ArraySlice<UInt8>, user: ArraySlice<UInt8>, room: ArraySlice<UInt8>?, extras: [Extra] = [])
    case join(room: ArraySlice<UInt8>)
    case leave(room: ArraySlice<UInt8>)
    case ping
    case pong
    /// JSON that is not a valid message. Answer with the error.
    case invalid(ClientError)

    /// A member that the application has added to a message.
    package struct Extra: Equatable, Sendable {
        let name: ArraySlice<UInt8>
        /// Raw JSON.
        let value: ArraySlice<UInt8>
    }

    /// Decodes one frame. `id` is the raw JSON of the message's id, or empty. Slices share the storage of `frame`.
    /// Throws if the frame is not exactly one JSON value.
    package static func decode(
        _ frame: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(JSONError) -> (message: PlainMessage, id: ArraySlice<UInt8>) {
        // Applications add members of their own, such as "Type" or "ID", so other letter case is only a fallback.
        let exact = try decode(frame, limits, ignoresCase: false)
        guard case .invalid = exact.message else { return exact }
        return (try? decode(frame, limits, ignoresCase: true)) ?? exact
    }

    private static func decode(_ frame: ArraySlice<UInt8>, _ limits: ClientProtocolLimits, ignoresCase: Bool)
        throws(JSONError) -> (message: PlainMessage, id: ArraySlice<UInt8>)
    {
        let result = frame.withUnsafeBytes { raw -> Result<(PlainMessage, ArraySlice<UInt8>), JSONError> in
            var reader = FieldReader(raw, frame: frame, from: 0, depthLimit: limits.depth)
            reader.ignoresCase = ignoresCase
            var members = PlainMembers(limits: limits)
            do throws(JSONError) {
                let isObject = try reader.object { (reader, name) throws(JSONError) in
                    try members.member(name, &reader)
                }
                try reader.scanner.expectEnd()
                return .success((isObject ? members.finish() : .notAnObject, members.id))
            } catch {
                return .failure(error)
            }
        }
        let (message, id) = try result.get()
        return (message, id)
    }

    package static func decode(
        _ frame: [UInt8],
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(JSONError) -> (message: PlainMessage, id: ArraySlice<UInt8>) {
        try decode(frame[...], limits: limits)
    }
}

/// The members of an inbound message that is being read.
private struct PlainMembers {
    private enum Kind: String {
        case message
        case join
        case leave
        case ping
        case pong
        case unknown
    }

    let limits: ClientProtocolLimits
    private(set) var id: ArraySlice<UInt8> = []
    private var kind = Kind.message
    private var content: ArraySlice<UInt8>?
    private var user: ArraySlice<UInt8>?
    private var room: ArraySlice<UInt8>?
    private var extras: [PlainMessage.Extra] = []
    /// What is wrong with the first invalid member of the protocol.
    private var problem: String?
    /// The same for the extras, which only matter in a message.
    private var problemOfExtras: String?

    init(limits: ClientProtocolLimits) { self.limits = limits }

    private var depthRule: String { "must not be nested more than \(limits.depth) levels deep" }

    mutating func member(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        reader.isBad = false
        switch name {
        case "type":
            if try !reader.skipNull() { kind = Kind(rawValue: try reader.keyword()) ?? .unknown }
            if reader.isBad { note("type must be a string") }
        case "content":
            content = try reader.raw()
            if reader.isBad { note("content \(depthRule)") }
        case "user":
            user = try reader.raw()
            if reader.isBad { note("user \(depthRule)") }
        case "room":
            if try !reader.skipNull() { room = try reader.channel(limit: limits.channel) }
            if reader.isBad { note("room must be a string of 1 to \(limits.channel) bytes without control characters") }
        case "id":
            let value = try reader.scanner.value()
            if value.range.count <= limits.name, value.kind == .string || reader.scanner.unsigned(value) != nil {
                id = reader.slice(value.range)
            } else if value.kind != .null {
                note("id must be a non-negative integer, or a string of up to \(limits.name) bytes with its quotes")
            }
        default:
            extras.append(PlainMessage.Extra(name: reader.text(name), value: try reader.raw()))
            if reader.isBad {
                problemOfExtras = problemOfExtras ?? "\(json: String(name.text.prefix(40))) \(depthRule)"
            }
        }
    }

    private mutating func note(_ text: String) { problem = problem ?? text }

    func finish() -> PlainMessage {
        if let problem { return .bad(problem) }
        switch kind {
        case .message:
            guard let content else { return .bad("content is missing: a message needs content and user") }
            guard let user else { return .bad("user is missing: a message needs content and user") }
            if let problemOfExtras { return .bad(problemOfExtras) }
            return .message(content: content, user: user, room: room, extras: extras)
        case .join: return room.map(PlainMessage.join) ?? .bad("room is missing: name the room to join")
        case .leave: return room.map(PlainMessage.leave) ?? .bad("room is missing: name the room to leave")
        case .ping: return .ping
        case .pong: return .pong
        case .unknown:
            let unknown = ClientError.methodNotFound
            let message = "\(unknown.message): type must be message, join, leave, ping or pong"
            return .invalid(ClientError(code: unknown.code, message: message))
        }
    }
}

extension PlainMessage {
    fileprivate static let notAnObject = bad(#"send a JSON object, such as {"content":"hi","user":"ann"}"#)

    fileprivate static func bad(_ reason: String) -> PlainMessage { .invalid(.badRequest(because: reason)) }
}
