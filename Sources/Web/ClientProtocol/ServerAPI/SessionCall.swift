import JSON
import Primitives

/// A server API call about connections. There is no cluster-wide registry of them, so the call goes to every node.
package struct SessionCall: Equatable, Sendable {
    package enum Action: Equatable, Sendable {
        case subscribe(ServerSubscription)
        case unsubscribe(channel: ArraySlice<UInt8>)
        case disconnect(Disconnect)
        /// Sets the expiry of the connections' tokens, in milliseconds since 1970. Nil means never.
        case refresh(end: UInt64?)
        /// Lists the first connections in this order.
        case list(ConnectionOrder, limit: Int)
        /// Counts the connections in the rooms whose names match a `ChannelPattern`.
        case channels(pattern: ArraySlice<UInt8>)
        case info
        /// Sums a room's delivery statistics.
        case report(channel: ArraySlice<UInt8>)
        /// Refuses the user's tokens so far for a period such as `1h`, or with `isUndone`, accepts them again. The
        /// cluster records that, so the call is not passed to other nodes.
        case revoke(period: String?, isUndone: Bool)
    }

    /// The maximum number of connections in one list.
    package static let listLimit = 10_000

    package let method: ServerMethod
    /// The JSON of the call, which is passed on to the other nodes.
    package let body: ArraySlice<UInt8>
    package let filter: SessionFilter
    package let action: Action
}

/// Selects the connections that match every non-empty field.
package struct SessionFilter: Equatable, Sendable {
    package var user: ArraySlice<UInt8> = []
    /// The id of a connection.
    package var client: ArraySlice<UInt8> = []
    /// A room that the connection is in.
    package var room: ArraySlice<UInt8> = []
    package var address = ""
    /// The ids of connections to exclude.
    package var spared: Set<[UInt8]> = []
    /// Only connections with higher ids.
    package var cursor: ArraySlice<UInt8> = []

    fileprivate var choosesAll: Bool { user.isEmpty && client.isEmpty && room.isEmpty && address.isEmpty }
}

/// A server-side subscription requested by a backend.
package struct ServerSubscription: Equatable, Sendable {
    /// The room, and the position to start from.
    package var request = SubscribeRequest()
    /// Metadata that other clients see about this one in the room: JSON, or empty.
    package var info: ArraySlice<UInt8> = []
    /// Data sent to the client with the subscription: any bytes.
    package var data: ArraySlice<UInt8> = []
    /// When the subscription expires, in milliseconds since 1970. Nil means never.
    package var end: UInt64?
}

/// Which connections come first in a list.
package enum ConnectionOrder: String, CaseIterable, Sendable {
    /// The oldest.
    case age
    /// Those with the most unsent bytes.
    case lag
    /// Those in the most rooms.
    case rooms
    /// By the names of their users.
    case user
    /// By their ids. This is the only order that is stable enough for a cursor.
    case id

    /// The values to sort by.
    package struct Key: Sendable {
        fileprivate var age: UInt64
        fileprivate var lag: Int
        fileprivate var rooms: Int
        fileprivate var user: [UInt8]
        fileprivate var id: [UInt8]

        package init(age: UInt64, lag: Int, rooms: Int, user: [UInt8], id: [UInt8]) {
            self.id = id
            self.age = age
            self.lag = lag
            self.rooms = rooms
            self.user = user
        }
    }

    /// Between connections that are equal in this order, the older one comes first.
    package func precedes(_ one: Key, _ other: Key) -> Bool {
        switch self {
        case .lag where one.lag != other.lag: one.lag > other.lag
        case .rooms where one.rooms != other.rooms: one.rooms > other.rooms
        case .user where one.user != other.user: one.user.lexicographicallyPrecedes(other.user)
        case .id: one.id.lexicographicallyPrecedes(other.id)
        default: one.age > other.age
        }
    }
}

extension SessionCall {
    /// Returns nil if the method is not about connections.
    package init?(
        _ method: ServerMethod,
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) {
        guard let names = SessionFields.names(of: method) else { return nil }
        var fields = SessionFields(limits: limits)
        let known = names.map { ($0, SessionFields.forms[$0] ?? "") }
        try ServerAPI.readFields(body, limits, known, example: #"{"user":"ann"}"#) { (name, reader) throws(JSONError) in
            try fields.take(name, &reader)
        }
        self.method = method
        self.body = body
        action = try fields.action(of: method)
        filter = fields.filter
    }
}

/// The members of a `SessionCall` that is being read.
private struct SessionFields {
    static let forms = [
        "user": "a string", "client": "the id of a connection", "address": "an IP address, as a string",
        "channel": ServerAPI.channelForm, "info": "JSON of at most 16 KiB", "data": "JSON with at most 64 levels",
        "recover_since": #"an object of "offset", a whole number, and "epoch", a string"#,
        "whitelist": "a list of at most 1,000 ids of connections",
        "disconnect": #"an object of "code", from 3000 to 4999, and "reason", a string of at most 123 bytes"#,
        "expired": "true or false", "undo": "true or false", "for": #"a string such as "1h": how long tokens last"#,
        "expire_at": "a number of seconds since 1970, not of milliseconds, or " + ISOTime.form,
        "b64info": "a base64 string of at most 16 KiB", "b64data": "a base64 string",
        "expression": "empty: choose by user, client, channel or address",
        "sort": "one of " + ConnectionOrder.allCases.map(\.rawValue).joined(separator: ", "),
        "cursor": "a string: empty for the first page, and then the cursor of the previous result",
        "limit": "a whole number up to \(SessionCall.listLimit)",
        "pattern": "a string such as chat:* or {chat,news}:*, with at most \(ChannelPattern.limit) alternatives",
    ]

    /// The years 2001 to 2200 in milliseconds. As seconds, they would keep a connection authorized for ever.
    private static let millisecondTimes = 1_000_000_000_000..<ScheduleFields.latest

    static func names(of method: ServerMethod) -> [String]? {
        switch method {
        case .subscribe:
            ["user", "client", "channel", "info", "b64info", "data", "b64data", "recover_since", "expire_at"]
        case .unsubscribe: ["user", "client", "channel"]
        case .disconnect: ["user", "client", "channel", "address", "whitelist", "disconnect"]
        case .refresh: ["user", "client", "expired", "expire_at"]
        case .connections: ["user", "client", "channel", "address", "sort", "limit", "expression", "cursor"]
        case .channels: ["pattern"]
        case .info: []
        case .report: ["channel"]
        case .revoke: ["user", "for", "undo"]
        default: nil
        }
    }

    let limits: ClientProtocolLimits
    private(set) var filter = SessionFilter()
    private var subscription = ServerSubscription()
    private var farewell = Disconnect.forceDisconnect
    private var isExpired = false
    private var isUndone = false
    private var period: String?
    private var end: UInt64 = 0
    private var order: ConnectionOrder?
    private var hasCursor = false
    private var limit: UInt64 = 0
    private var pattern: ArraySlice<UInt8> = []

    init(limits: ClientProtocolLimits) { self.limits = limits }

    mutating func take(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        switch name {
        case "user": filter.user = try reader.text()
        case "client": filter.client = try reader.text()
        case "address": filter.address = String(decoding: try reader.text(), as: UTF8.self)
        case "channel": subscription.request.channel = try reader.channel(limit: limits.channel)
        case "info": if subscription.info.isEmpty { subscription.info = try reader.raw() } else { try reader.skip() }
        case "b64info":
            let bytes = try reader.base64()
            if !bytes.isEmpty { subscription.info = StoredInfo.encode(bytes) }
        case "data":
            let json = try reader.raw()
            if subscription.data.isEmpty, !json.elementsEqual("null".utf8) { subscription.data = json }
        case "b64data":
            let bytes = try reader.base64()
            if !bytes.isEmpty { subscription.data = bytes }
        case "recover_since":
            var position = StreamPosition()
            let isPresent = try reader.object { (reader, name) throws(JSONError) in try position.member(name, &reader) }
            subscription.request.recover = isPresent
            subscription.request.position = position
        case "whitelist":
            var spared: Set<[UInt8]> = []
            try reader.list(limit: 1000) { (reader) throws(JSONError) in spared.insert(Array(try reader.text())) }
            filter.spared = spared
        case "disconnect": farewell = try SessionFields.disconnect(&reader)
        case "expired": isExpired = try reader.boolean()
        case "undo": isUndone = try reader.boolean()
        case "for": period = String(decoding: try reader.text(limit: 64), as: UTF8.self)
        case "expire_at":
            end = try reader.time(unit: 1000)
            if SessionFields.millisecondTimes.contains(end / 1000) { reader.isBad = true }
        case "sort":
            let wanted = ConnectionOrder(rawValue: try reader.keyword())
            if let wanted { order = wanted } else { reader.isBad = true }
        case "cursor": (filter.cursor, hasCursor) = (try reader.text(), true)
        case "limit": limit = try reader.number(limit: UInt64(SessionCall.listLimit))
        case "pattern":
            pattern = try reader.text(limit: limits.channel)
            if !reader.isBad, ChannelPattern(pattern) == nil { reader.isBad = true }
        default: if try !reader.isUnused() { reader.isBad = true }
        }
        if subscription.info.count > 16 << 10 { reader.isBad = true }
    }

    private static func disconnect(_ reader: inout FieldReader) throws(JSONError) -> Disconnect {
        var code: UInt64 = 0
        var reason = ""
        var usual = Disconnect.forceDisconnect
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "code": code = try reader.number(limit: 4999)
            case "reason": reason = String(decoding: try reader.text(limit: 123), as: UTF8.self)
            case "reconnect": if try reader.boolean() { usual = .forceReconnect }
            default: if try !reader.isUnused() { reader.isBad = true }
            }
        }
        if (1..<3000).contains(code) { reader.isBad = true }
        return Disconnect(code: code == 0 ? usual.code : UInt16(code), reason: reason.isEmpty ? usual.reason : reason)
    }

    mutating func action(of method: ServerMethod) throws(BodyRefusal) -> SessionCall.Action {
        let channel = subscription.request.channel
        switch method {
        case .channels: return .channels(pattern: pattern)
        case .info: return .info
        case .revoke:
            guard !filter.choosesAll else { throw BodyRefusal(isJSON: true, message: "whose tokens? user is missing") }
            return .revoke(period: period, isUndone: isUndone)
        case .report:
            filter.room = channel
            try expectFilter("channel")
            return .report(channel: channel)
        case .connections:
            filter.room = channel
            guard filter.cursor.isEmpty || order ?? .id == .id else {
                throw BodyRefusal(isJSON: true, message: "a cursor lists connections by id: leave out sort")
            }
            return .list(order ?? (hasCursor ? .id : .age), limit: limit == 0 ? 1000 : Int(limit))
        case .disconnect:
            filter.room = channel
            try expectFilter("user, client, channel or address")
            return .disconnect(farewell)
        case .refresh:
            try expectFilter("user or client")
            return isExpired ? .disconnect(.expired) : .refresh(end: end == 0 ? nil : end)
        default:
            try expectFilter("user or client")
            guard !channel.isEmpty else {
                throw BodyRefusal(isJSON: true, message: "channel is missing: the name of the room")
            }
            subscription.end = end == 0 ? nil : end
            return method == .subscribe ? .subscribe(subscription) : .unsubscribe(channel: channel)
        }
    }

    /// A backend that sends an empty user by mistake must not affect every connection.
    private func expectFilter(_ names: String) throws(BodyRefusal) {
        if filter.choosesAll { throw BodyRefusal(isJSON: true, message: "whose connections? \(names) is missing") }
    }
}
