import ClientProtocol
import Rooms

/// An app's secret, and the digests that Pusher's signatures need. Digests are lower-case hexadecimal digits.
package protocol PusherSigner: Sendable {
    /// Checks an HMAC-SHA256 in constant time.
    func isSignature(_ signature: [UInt8], of message: [UInt8]) -> Bool
    /// Nil if the system forbids MD5.
    func md5(of body: [UInt8]) -> [UInt8]?
}

/// An application that uses Pusher's protocol: its credentials, and where its channels are among the rooms.
package final class PusherApp: Sendable {
    package struct Settings: Sendable {
        package let id: String
        package let key: String
        package let roomPrefix: [UInt8]
        /// The app's paths also exist below this one. It is empty, or has a slash at its start and none at its end.
        package var pathPrefix = ""
        /// Other protocols use the rooms too, so their namespaces decide who may read public channels.
        package var sharesRooms = false
        package var hasPresence = true
        package var announcesCounts = false
        package var allowsClientEvents = true
        /// Per connection. Nil means unlimited.
        package var clientEventRate: RateLimit?
        /// Clients of other protocols with one of these roles name events as backends do.
        package var trustedRoles: [String] = []
        package var webhookEvents: Set<PusherWebhookEvent.Name> = []
        /// Where client events and cache misses wait for the webhook.
        package var webhookRoom = RoomName("")

        package init(id: String, key: String, roomPrefix: String) {
            self.id = id
            self.key = key
            self.roomPrefix = Array(roomPrefix.utf8)
        }
    }

    let settings: Settings
    let signer: any PusherSigner

    package init(_ settings: Settings, signer: any PusherSigner) {
        self.settings = settings
        self.signer = signer
    }

    func room(of channel: PusherChannel) -> RoomName { RoomName(settings.roomPrefix + channel.name) }

    /// Nil if the room is not one of this app's.
    func channel(of room: RoomName) -> PusherChannel? {
        guard room.bytes.starts(with: settings.roomPrefix) else { return nil }
        return try? PusherChannel(Array(room.bytes.dropFirst(settings.roomPrefix.count)))
    }

    func hasPresence(in room: RoomName) -> Bool { settings.hasPresence && channel(of: room)?.kind == .presence }

    func expectRoom(of channel: PusherChannel, toFit limit: Int) throws(PusherError) {
        guard settings.roomPrefix.count + channel.name.count > limit else { return }
        throw PusherError("the channel's name and the app's room_prefix exceed limits.room_name_bytes, \(limit)")
    }

    /// The name under which limits, revocations and the server API know a user. Users are apart where rooms are.
    func qualified(user id: [UInt8]) -> [UInt8] { settings.roomPrefix + id }

    /// Whether both belong to an app that does not share its rooms. Its events have a sender only for erasure, and keep
    /// their payload.
    static func isOwn(user: ArraySlice<UInt8>, room: ArraySlice<UInt8>) -> Bool {
        let prefix = "$pusher:".utf8
        return user.starts(with: prefix) && room.starts(with: prefix)
    }

    /// Checks the `auth` that a backend has given a client, `KEY:SIGNATURE`. The parts are signed with colons between.
    func verify(_ auth: [UInt8], of parts: [[UInt8]]) throws(PusherError) {
        let key = Array("\(settings.key):".utf8)
        guard auth.starts(with: key) else {
            throw PusherError("auth must be this app's key, a colon and the backend's signature", code: .unauthorized)
        }
        let message = Array(parts.joined(separator: [UInt8(ascii: ":")]))
        guard signer.isSignature(Array(auth.dropFirst(key.count)), of: message) else {
            throw PusherError.invalidSignature(of: message)
        }
    }
}

extension PusherError {
    /// Names what had to be signed, which is all that the sender knows already.
    static func invalidSignature(of message: [UInt8]) -> PusherError {
        let text = String(decoding: message.prefix(512), as: UTF8.self)
        return PusherError("invalid signature: expected the HMAC-SHA256 hex digest of \(text)", code: .unauthorized)
    }
}
