import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The presence channels that a shard's Pusher clients are in. Each follows the member list of its room's owner.
///
/// A newcomer is confirmed when its own join comes back from the owner. Its list then has everybody who was confirmed
/// before it on any node, and the changes that it gets continue that list exactly. Where leaves are delayed, members
/// are users, and a newcomer whose user is listed already is confirmed at once.
final class PusherPresence {
    private final class Channel {
        let name: PusherChannel
        let room: RoomName
        let serial: UInt64
        var roster = PusherRoster() { didSet { list = nil } }
        /// By socket id.
        var newcomers: [ArraySlice<UInt8>: (session: SessionID, user: [UInt8])] = [:]
        /// The confirmed sessions and their users.
        var listeners: [SessionID: [UInt8]] = [:]
        /// The users that are members themselves. See `PresenceMember.isUser`.
        var listedUsers: Set<[UInt8]> = []
        private var list: [UInt8]?

        init(_ name: PusherChannel, _ room: RoomName, serial: UInt64) {
            self.name = name
            self.room = room
            self.serial = serial
        }

        /// Like any reply that a client has requested, the list may exceed its queue. All newcomers share the bytes.
        func sendList(to session: PusherSession) {
            let bytes =
                list ?? session.form.frame { $0.writeRaw(PusherMessage.subscribed(to: name, members: roster.users)) }
            list = bytes
            session.send(requested: bytes)
        }
    }

    private let context: EdgeContext
    private let sessions: SessionRegistry
    private let announcer: PresenceAnnouncer
    private var bySerial: [UInt64: Channel] = [:]
    private var byRoom: [RoomName: Channel] = [:]

    init(context: EdgeContext, sessions: SessionRegistry, announcer: PresenceAnnouncer) {
        self.context = context
        self.sessions = sessions
        self.announcer = announcer
    }

    /// Makes a subscribed session a member. Unless it is confirmed already, it gets the list and then `wasConfirmed`.
    func enter(_ session: PusherSession, _ name: PusherChannel, _ room: RoomName, as user: PusherUser) {
        let socketID = session.connectionID[...]
        let member = PresenceMember(client: socketID, user: user.id[...], roomInfo: user.info[...], since: context.wall)
        context.broker.enter(session.id, room: room, as: member, watches: false)
        let channel =
            byRoom[room] ?? Channel(name, room, serial: context.rooms.followRoster(RoomPass(exempt: .followUp, room)))
        byRoom[room] = channel
        bySerial[channel.serial] = channel
        if channel.listeners[session.id] == nil { channel.newcomers[socketID] = (session.id, user.id) }
        if channel.listedUsers.contains(user.id) { confirm(socketID, in: channel) }
        context.noteBrokerCall()
    }

    func leave(_ session: PusherSession, _ room: RoomName) {
        guard let channel = byRoom[room] else { return }
        (channel.newcomers[session.connectionID[...]], channel.listeners[session.id]) = (nil, nil)
        guard channel.newcomers.isEmpty, channel.listeners.isEmpty else { return }
        byRoom[room] = nil
        bySerial[channel.serial] = nil
        context.broker.unfollowRoster(channel.serial)
        context.noteBrokerCall()
    }

    /// Answers a repeated subscription. The list replaces the changes that are still waiting.
    func listAgain(_ room: RoomName, for session: PusherSession) {
        announcer.discardUnsent(in: room, of: session.id)
        byRoom[room]?.sendList(to: session)
    }

    func apply(_ events: [PresenceEvent], toRoster serial: UInt64) {
        guard let channel = bySerial[serial] else { return }
        for change in channel.roster.apply(events) {
            let (user, message) =
                switch change {
                case .added(let user): (user.id, PusherMessage.memberAdded(user, to: channel.name))
                case .removed(let id): (id, PusherMessage.memberRemoved(id, from: channel.name))
                }
            let others = channel.listeners.compactMap { $1 == user ? nil : $0 }
            announcer.push([message], in: channel.room, to: others) { message, _, out in out += message }
        }
        for event in events {
            switch event {
            case .left(let member) where member.isUser: channel.listedUsers.remove(Array(member.user))
            case .joined(let member) where member.isUser:
                channel.listedUsers.insert(Array(member.user))
                let waiting = channel.newcomers.filter { $0.value.user[...] == member.user }.keys
                for socketID in waiting.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
                    confirm(socketID, in: channel)
                }
            case .joined(let member): confirm(member.client, in: channel)
            case .left, .updated: break
            }
        }
    }

    private func confirm(_ socketID: ArraySlice<UInt8>, in channel: Channel) {
        // The join may be from an earlier subscription of the same connection, which has ended since.
        guard let (id, user) = channel.newcomers[socketID], channel.roster.contains(user),
            let session = sessions[id] as? PusherSession
        else { return }
        (channel.newcomers[socketID], channel.listeners[id]) = (nil, user)
        channel.sendList(to: session)
        session.wasConfirmed(in: channel.room)
    }
}
