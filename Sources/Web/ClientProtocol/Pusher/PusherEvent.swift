import JSON

/// What a Pusher event has besides its data. It travels in the tags of an ordinary publication, so the clients of other
/// protocols get the data unchanged, and their backends can trigger events by setting the tag `event`.
///
/// The tags that begin with `pusher_` say who has sent it. Ordinary clients cannot set them.
package struct PusherEvent: Equatable, Sendable {
    private static let nameBytesMax = 800
    private static let clientPrefix = Array("client-".utf8)

    package let name: [UInt8]
    /// The connection that does not get the event.
    package let excludedSocket: [UInt8]?
    /// That connection has sent it.
    package let isFromClient: Bool
    /// The sender of a client event in a presence channel, or the user of another protocol. Empty for a guest.
    package let user: [UInt8]?

    package init(name: [UInt8], excluding socket: [UInt8]?, isFromClient: Bool = false, user: [UInt8]? = nil) {
        self.name = name
        excludedSocket = socket
        self.isFromClient = isFromClient
        self.user = user
    }

    /// A publication without a valid event name is called `message`. The name of a client's event always begins with
    /// `client-`, so that no handler takes it for a backend's.
    ///
    /// - Parameter sender: the publication's own field. It overrules tags that were not written for that connection.
    package init(tags: ArraySlice<UInt8>, sender: (user: ArraySlice<UInt8>, client: ArraySlice<UInt8>)? = nil) {
        let fields = try? JSONMembers(Array(tags))
        let socket = fields?.text("pusher_sender")
        let given = (try? PusherEvent.checked(name: fields?.text("event"))) ?? Array("message".utf8)
        isFromClient = socket != nil
        name = isFromClient && !given.starts(with: PusherEvent.clientPrefix) ? PusherEvent.clientPrefix + given : given
        excludedSocket = socket ?? fields?.text("pusher_except")
        if let sender, socket == nil || !sender.client.isEmpty && socket?[...] != sender.client {
            user = Array(sender.user)
        } else {
            user = fields?.text("pusher_user")
        }
    }

    /// Returns the tags that a client of another protocol has chosen, without those that name a sender. If they name an
    /// event, it becomes a client event of this user and connection.
    package static func attribute(_ tags: ArraySlice<UInt8>, to user: [UInt8], client: [UInt8]) -> ArraySlice<UInt8> {
        let given = MessageWriter.members(of: tags)
        var members = given.filter { !isReserved($0.key) }
        if members.contains(where: { $0.key.elementsEqual("event".utf8) }) {
            members += [(Array("pusher_sender".utf8), client), (Array("pusher_user".utf8), user)]
        } else if members.count == given.count {
            return tags
        }
        return members.isEmpty ? [] : PusherJSON.map(members.map { ($0.key, PusherJSON.string($0.value)) })[...]
    }

    /// Returns the tags of a client that may trigger events as a backend does. It still cannot name another sender.
    package static func withoutSender(_ tags: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let given = MessageWriter.members(of: tags)
        let members = given.filter { !isReserved($0.key) || $0.key.elementsEqual("pusher_except".utf8) }
        if members.count == given.count { return tags }
        return members.isEmpty ? [] : PusherJSON.map(members.map { ($0.key, PusherJSON.string($0.value)) })[...]
    }

    package static func tags(ofMessageFrom user: [UInt8]) -> [UInt8] {
        PusherJSON.object(["pusher_user": PusherJSON.string(user)])
    }

    private static func isReserved(_ tag: [UInt8]) -> Bool {
        ["pusher_sender", "pusher_except", "pusher_user"].contains { tag.elementsEqual($0.utf8) }
    }

    /// Returns the event's tags, and those of a publish hook that do not conflict with them.
    package func tags(adding others: ArraySlice<UInt8>) -> [UInt8] {
        let own = tags
        guard others != own[...] else { return own }
        let added = MessageWriter.members(of: others).filter {
            !PusherEvent.isReserved($0.key) && !$0.key.elementsEqual("event".utf8)
        }
        return PusherJSON.map(
            (MessageWriter.members(of: own[...]) + added).map { ($0.key, PusherJSON.string($0.value)) }
        )
    }

    /// Pusher allows 200 characters, of up to four bytes each.
    static func checked(name: [UInt8]?) throws(PusherError) -> [UInt8] {
        guard let name, (1...nameBytesMax).contains(name.count), name.count(where: { $0 & 0xC0 != 0x80 }) <= 200 else {
            throw PusherError("an event's name must be a string of 1 to 200 characters")
        }
        guard !name.starts(with: "pusher:".utf8), !name.starts(with: "pusher_internal:".utf8) else {
            throw PusherError("event names that begin with pusher: or pusher_internal: are reserved")
        }
        return name
    }

    package var tags: [UInt8] {
        PusherJSON.object([
            "event": PusherJSON.string(name),
            isFromClient ? "pusher_sender" : "pusher_except": excludedSocket.map(PusherJSON.string),
            "pusher_user": user.map(PusherJSON.string),
        ])
    }

    package func request(toPublish data: [UInt8], in room: ArraySlice<UInt8>) -> PublishRequest {
        var request = PublishRequest()
        (request.channel, request.data, request.tags) = (room, data[...], tags[...])
        request.isBinary = !data.withUnsafeBytes(PayloadForm.isJSON)
        return request
    }
}
