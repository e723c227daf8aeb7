import JSON

/// The call `unread`, of the server API or as an RPC.
package struct UnreadRequest: Equatable, Sendable {
    /// Only a backend names the user.
    package var user: ArraySlice<UInt8> = []
    package var channels: [ArraySlice<UInt8>] = []
    /// Nil if the call names `channels`.
    package var prefix: ArraySlice<UInt8>?
    /// With a prefix: the last room of the previous page.
    package var cursor: ArraySlice<UInt8> = []
    package var filter: TagFilter?

    init(_ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits, namesUser: Bool) throws(BodyRefusal) {
        let fields = [
            ("channels", "a list of at most \(ServerAPI.channelLimit) names of rooms"),
            ("prefix", "the beginning of rooms' names, such as chat:acme:"),
            ("cursor", "the cursor in the previous page's result"), ("tf", "a filter"),
        ]
        var (hasChannels, requested): (Bool, TagFilter.Requested?) = (false, nil)
        try ServerAPI.readFields(body, limits, fields + ServerAPI.userField(namesUser), example: #"{"prefix":"chat:"}"#)
        {
            (name, reader) throws(JSONError) in
            switch name {
            case "channels":
                hasChannels = true
                try reader.list(limit: ServerAPI.channelLimit) { (reader) throws(JSONError) in
                    channels.append(try reader.channel(limit: limits.channel))
                }
            case "prefix": prefix = try reader.channel(limit: limits.channel)
            case "cursor": cursor = try reader.text(limit: limits.channel)
            case "tf": requested = try reader.filter()
            default: user = try reader.text(limit: ServerAPI.userLimit)
            }
        }
        guard hasChannels == (prefix == nil) else {
            throw BodyRefusal(isJSON: true, message: "name either channels, a list of rooms, or a prefix")
        }
        guard prefix?.last != UInt8(ascii: "*") else {
            throw BodyRefusal(isJSON: true, message: "prefix is the beginning of the rooms' names: leave out the *")
        }
        if namesUser { try ServerAPI.expectUser(user) }
        do { filter = try requested?.get() } catch { throw BodyRefusal(isJSON: true, message: error.message) }
    }
}

/// The call `mark_read`, of the server API or as an RPC.
package struct MarkRequest: Equatable, Sendable {
    /// Only a backend names the user.
    package var user: ArraySlice<UInt8> = []
    package var channel: ArraySlice<UInt8> = []
    /// Nil stands for the room's end.
    package var offset: UInt64?
    package var epoch = EpochField.none

    init(_ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits, namesUser: Bool) throws(BodyRefusal) {
        let fields = [("offset", "a whole number"), ("epoch", "a string")] + ServerAPI.userField(namesUser)
        channel = try ServerAPI.readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            switch name {
            case "offset": offset = try reader.number(limit: 1 << 62)
            case "epoch": epoch = try reader.epoch()
            default: user = try reader.text(limit: ServerAPI.userLimit)
            }
        }
        if namesUser { try ServerAPI.expectUser(user) }
    }
}

extension ServerAPI {
    /// The longest name that a token may give its user.
    static let userLimit = 254
    static let userForm = "a user's name, a string of at most \(userLimit) bytes"

    fileprivate static func userField(_ isKnown: Bool) -> [(String, String)] { isKnown ? [("user", userForm)] : [] }

    fileprivate static func expectUser(_ user: ArraySlice<UInt8>) throws(BodyRefusal) {
        if user.isEmpty { throw BodyRefusal(isJSON: true, message: "user is missing: whose read markers?") }
    }
}
