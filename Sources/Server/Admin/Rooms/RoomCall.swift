import JSON

/// An operator's validated request to look into a room, or to publish to it.
///
/// The node that has checked the operator's rights carries it out. It is never forwarded, nor accepted from another
/// node, because older versions forward any path without knowing of these rights.
package struct RoomCall: Sendable {
    /// No permission includes these. The raw values are the settings that grant them.
    enum Right: String, Sendable {
        case read = "read_messages"
        case publish = "publish_messages"
    }

    package enum Action: Equatable, Sendable {
        /// The newest messages, or those before an offset.
        case history(before: UInt64?)
        /// Starts to collect the room's live messages.
        case watch
        /// Takes the messages that a watch has collected.
        case poll(watch: UInt64, stops: Bool)
        /// The data and the tags are exactly one JSON value each. The key names a row of a keyed room.
        case publish([UInt8], key: String?, tags: String?)
        case consumers(ConsumerList.Query)
    }

    /// The right that each path needs.
    static let rights: [String: Right] = [
        "/room/history": .read, "/room/watch": .read, poll: .read, "/room/consumers": .read, "/room/publish": .publish,
    ]
    /// It only continues a read that the audit log already has.
    static let poll = "/room/poll"

    package let room: String
    package let action: Action
    /// The operator's name, which may be empty, and address.
    package let user: String
    package let address: String

    init(target: String, body: [UInt8], user: String, address: String) throws(DiagnosticQuery.Invalid) {
        let (path, parameters) = AdminDispatcher.parts(of: target)
        guard let room = parameters["room"], (1...255).contains(room.utf8.count) else {
            throw DiagnosticQuery.Invalid(reason: "room must be a name of 1 to 255 bytes")
        }
        self.room = room
        self.user = user
        self.address = address
        switch path {
        case "/room/publish":
            guard body.withUnsafeBytes(PayloadForm.isJSON) else {
                throw DiagnosticQuery.Invalid(reason: "the message must be JSON: put plain text in double quotes")
            }
            guard parameters["tags"].map({ Array($0.utf8).withUnsafeBytes(PayloadForm.isJSON) }) != false else {
                throw DiagnosticQuery.Invalid(reason: #"tags must be a JSON object, such as {"team":"red"}"#)
            }
            action = .publish(body, key: parameters["key"], tags: parameters["tags"])
        case "/room/watch": action = .watch
        case RoomCall.poll:
            guard let watch = parameters["watch"].flatMap({ UInt64($0, radix: 16) }) else {
                throw DiagnosticQuery.Invalid(reason: "watch must be the id that /room/watch has returned")
            }
            guard let stops = Bool(parameters["stop"] ?? "false") else {
                throw DiagnosticQuery.Invalid(reason: "stop must be true or false")
            }
            action = .poll(watch: watch, stops: stops)
        case "/room/consumers":
            let (cursor, owner) = (parameters["cursor"] ?? "", parameters["user"] ?? "")
            action = .consumers(ConsumerList.Query(room: room, cursor: cursor, user: owner))
        default:
            let before: UInt64? = parameters["before"].flatMap { UInt64($0) }
            guard before != nil || parameters["before"] == nil else {
                throw DiagnosticQuery.Invalid(reason: "before must be an offset")
            }
            action = .history(before: before)
        }
    }
}
