import Access
import ClientProtocol
import JSON
import Primitives
import Rooms

/// Reads the claims that Centrifugo's tokens have, so that a backend's tokens work with both. An unsupported claim
/// that grants something is ignored and logged. One that restricts the client invalidates the token.
/// Source: https://centrifugal.dev/docs/server/authentication, channel_token_auth, and pro/capabilities.
extension TokenClaims {
    /// The maximum number of roles in one token.
    private static let countMax = 512
    /// The size limit of `info`, which is attached to each of the client's publications.
    private static let infoMax = 4096
    /// The size limit of `data`, which has to fit into the client's queue.
    static let dataMax = 64 << 10
    /// The `data` of all rooms together may have `dataMax`, or this much for each room.
    private static let dataPerRoom = 512

    /// - Parameters:
    ///   - rolesName: the member with the roles.
    ///   - isFromHook: the members are the connect hook's result rather than a token.
    init(_ members: JSONMembers, rolesIn rolesName: String, isFromHook: Bool = false) throws(TokenRefusal) {
        self.init()
        let userName = isFromHook ? "user" : "sub"
        if members.has(userName) {
            guard let subject = members.text(userName), TokenClaims.isName(subject, limit: 254) else {
                throw TokenRefusal(.malformed, "\(userName) must be a user name of at most 254 bytes, in quotes")
            }
            user = subject
        }
        try TokenClaims.refuse(TokenClaims.unsupportedRestrictions(in: members))
        readRoles(members, in: rolesName)
        try readPermissions(members)
        if members.has("channel") {
            guard let name = members.text("channel") else {
                throw TokenRefusal(.malformed, "the claim channel must be the name of a room")
            }
            // Libraries encode unset members as empty strings.
            if !name.isEmpty { subscription = try TokenClaims.room(name, "channel") }
        }
        if let subscription {
            connection = members.text("client") ?? []
            details[subscription] = try TokenClaims.details(members)
        } else {
            guard !TokenClaims.hidesClient(members) else {
                throw TokenRefusal(.malformed, "override applies to one room: move it into subs")
            }
            try readRooms(members, merging: isFromHook)
            info = try TokenClaims.info(members)
            readMeta(members)
            filter = try TokenClaims.filter(members)
        }
        let roomDataMax = max(TokenClaims.dataMax, rooms.count * TokenClaims.dataPerRoom)
        if details.values.reduce(0, { $0 + $1.data.count }) > roomDataMax {
            for room in details.keys { details[room]?.data = [] }
            ignored.append("the data of its rooms, which have more than \(roomDataMax >> 10) KiB")
        }
        // `expire_at` lets the connection expire at a different time than the token. 0 means never.
        let name = members.has("expire_at") ? "expire_at" : "exp"
        if let time = try TokenClaims.time(members, name), time > 0 { end = time }
        issued = try TokenClaims.time(members, "iat")
    }

    static func time(_ members: JSONMembers, _ name: String) throws(TokenRefusal) -> Timestamp? {
        if let seconds = members.seconds(name), (0...1e12).contains(seconds) { return Timestamp(seconds * 1000) }
        guard members.has(name) else { return nil }
        if let time = members.text(name).flatMap({ ISOTime.parse($0[...]) }) { return time }
        throw TokenRefusal(.malformed, "the claim \(name) must be a number of seconds since 1970, not of milliseconds")
    }

    // MARK: Data

    /// Returns the JSON of a member, or the bytes that another member has in base64, such as `b64data`.
    static func bytes(_ members: JSONMembers, _ name: String) throws(TokenRefusal) -> [UInt8] {
        var bytes = members.valueText(name) ?? []
        if let text = members.text("b64" + name), !text.isEmpty {
            guard let decoded = LenientBase64.decode(text[...]) else {
                throw TokenRefusal(.malformed, "b64\(name) is not in base64")
            }
            bytes = decoded
        }
        return bytes
    }

    /// Reads the data for the connect reply.
    mutating func readData(_ members: JSONMembers) throws(TokenRefusal) {
        data = try TokenClaims.bytes(members, "data")
        guard data.count > TokenClaims.dataMax else { return }
        data = []
        ignored.append("its data, which has more than \(TokenClaims.dataMax >> 10) KiB")
    }

    private mutating func readMeta(_ members: JSONMembers) {
        meta = members.valueText("meta") ?? []
        guard meta.count > TokenClaims.dataMax else { return }
        meta = []
        ignored.append("its meta, which has more than \(TokenClaims.dataMax >> 10) KiB")
    }

    private static func info(_ members: JSONMembers) throws(TokenRefusal) -> [UInt8] {
        let bytes = try bytes(members, "info")
        guard !bytes.isEmpty else { return [] }
        let info = Array(StoredInfo.encode(bytes[...]))
        guard StoredInfo.json(info[...]).count <= infoMax else {
            throw TokenRefusal(.malformed, "info has more than \(infoMax) bytes")
        }
        return info
    }

    static func details(_ members: JSONMembers) throws(TokenRefusal) -> RoomDetails? {
        // The other values of `allow` are permissions that every subscriber has anyway.
        let mayPublish = members.strings("allow")?.contains(Array("pub".utf8)) == true
        var details = RoomDetails(info: try info(members), data: try bytes(members, "data"), mayPublish: mayPublish)
        details.recoversCache = members.isTrue("cache_recover")
        details.isHidden = hidesClient(members)
        details.filter = try filter(members)
        details.forcesJoinLeave = override("force_push_join_leave", in: members)
        return details.isEmpty ? nil : details
    }

    // MARK: Restrictions

    /// The names of the members that restrict a subscription in a way that cannot be obeyed.
    static func unsupportedRestrictions(in members: JSONMembers) -> [String] {
        isSet("override", in: members) && members.object("override") == nil ? ["override in this form"] : []
    }

    private static func filter(_ members: JSONMembers) throws(TokenRefusal) -> TagFilter? {
        guard isSet("server_tags_filter", in: members), let text = members.valueText("server_tags_filter") else {
            return nil
        }
        do { return try TagFilter.read(text[...], as: .json).get() } catch {
            throw TokenRefusal(.malformed, "server_tags_filter: \(error.message)")
        }
    }

    private static func refuse(_ unsupported: [String]) throws(TokenRefusal) {
        guard let name = unsupported.first else { return }
        throw TokenRefusal(.malformed, "\(name) is not supported, and ignoring it would allow too much")
    }

    /// Libraries encode an unset object as null, `{}`, `[]` or `""`.
    private static func isSet(_ name: String, in members: JSONMembers) -> Bool {
        members.has(name) && !members.isEmptyArray(name) && members.object(name)?.names.isEmpty != true
            && members.text(name)?.isEmpty != true
    }

    /// Members and their joins cannot be hidden separately, so either override hides both.
    private static func hidesClient(_ members: JSONMembers) -> Bool {
        members.has("override")
            && (override("presence", in: members) == false || override("join_leave", in: members) == false)
    }

    /// Nil if the option is not overridden. Anything but `{"value": true}` or `true` turns it off.
    private static func override(_ name: String, in members: JSONMembers) -> Bool? {
        guard let overrides = members.object("override"), overrides.has(name) else { return nil }
        return overrides.object(name)?.isTrue("value") ?? overrides.isTrue(name)
    }

    // MARK: Rooms

    /// Centrifugo merges the `subs` and `channels` of a hook, but in a token `subs` replaces `channels`.
    private mutating func readRooms(_ members: JSONMembers, merging: Bool) throws(TokenRefusal) {
        guard members.has("subs") || members.has("channels") else { return }
        var names: [[UInt8]] = []
        let subscriptions = members.object("subs")
        if members.has("subs"), !members.isEmptyArray("subs") {
            guard let subscriptions else {
                throw TokenRefusal(.malformed, "the claim subs must be an object that maps rooms to options")
            }
            names = subscriptions.names.sorted().map { Array($0.utf8) }
        }
        let optioned = Set(names)
        if names.isEmpty || merging, members.has("channels") {
            guard let list = members.strings("channels") else {
                throw TokenRefusal(.malformed, "the claim channels must be a list of rooms")
            }
            names += list
        }
        var known: Set<[UInt8]> = []
        for name in names where !name.isEmpty && known.insert(name).inserted {
            let room = try TokenClaims.room(name, "channels")
            rooms.append(room)
            let member = String(decoding: name, as: UTF8.self)
            guard let subscriptions, optioned.contains(name), TokenClaims.isSet(member, in: subscriptions) else {
                continue
            }
            guard let options = subscriptions.object(member) else {
                throw TokenRefusal(.malformed, "the options of a room in subs must be an object with unique names")
            }
            try TokenClaims.refuse(TokenClaims.unsupportedRestrictions(in: options))
            if try TokenClaims.time(options, "expire_at") ?? 0 > 0 { try TokenClaims.refuse(["expire_at in subs"]) }
            details[room] = try TokenClaims.details(options)
        }
    }

    private static func room(_ name: [UInt8], _ claim: String) throws(TokenRefusal) -> RoomName {
        guard isName(name, limit: 255) else {
            throw TokenRefusal(.malformed, "the claim \(claim) must contain room names of at most 255 bytes")
        }
        return RoomName(name)
    }

    private static func isName(_ bytes: [UInt8], limit: Int) -> Bool {
        bytes.count <= limit && !bytes.contains { $0 < 0x20 || $0 == 0x7F }
    }

    // MARK: Permissions

    /// A member's own name may contain dots, as in `https://example.org/roles`. Otherwise dots select nested members,
    /// as in `realm_access.roles`.
    mutating func readRoles(_ members: JSONMembers, in name: String) {
        var (object, member) = (members, name)
        while !object.has(member) {
            guard let dot = member.utf8.firstIndex(of: UInt8(ascii: ".")),
                let inner = object.object(String(member[..<dot]))
            else { return }
            object = inner
            member = String(member[member.utf8.index(after: dot)...])
        }
        guard let strings = object.strings(member), strings.count <= TokenClaims.countMax else {
            return ignored.append(
                "the roles in \(name), which is not a list of at most \(TokenClaims.countMax) strings"
            )
        }
        roles = strings.map { String(decoding: $0, as: UTF8.self) }
    }

    mutating func readPermissions(_ members: JSONMembers) throws(TokenRefusal) {
        guard members.has("caps") else { return }
        guard let rows = members.objects("caps") else {
            return ignored.append("the claim caps, which is not a list of objects")
        }
        for row in rows {
            let match = row.string("match") ?? ""
            let filter = try TokenClaims.filter(row)
            guard filter == nil || ["", "wildcard"].contains(match) && row.strings("channels") != nil else {
                throw TokenRefusal(
                    .malformed,
                    "a filter in caps needs a list of channels, and no match but \"wildcard\""
                )
            }
            guard ["", "wildcard"].contains(match) else {
                ignored.append(
                    "permissions from caps.match = \"\(match.prefix(20))\", which can only be \"wildcard\" here"
                )
                continue
            }
            guard let channels = row.strings("channels") else {
                ignored.append("permissions from caps.channels, which is not a list")
                continue
            }
            var actions: Set<Action> = []
            for word in row.strings("allow") ?? [] {
                if word == Array("sub".utf8) { actions.insert(.read) }
                if word == Array("pub".utf8) { actions.insert(.publish) }
                if word == Array("prs".utf8) { actions.insert(.presence) }
            }
            let special = Array((match.isEmpty ? #"\*?[]"# : #"\?[]"#).utf8)
            for name in channels where !name.isEmpty {
                let pattern = name.flatMap { special.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0] }
                permissions.append(RoomPermission(pattern: Glob(pattern), actions: actions, filter: filter))
            }
        }
    }
}
