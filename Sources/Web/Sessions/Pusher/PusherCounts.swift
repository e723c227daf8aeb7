import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Sends a shard's Pusher clients the number of subscriptions that their channels have on all nodes.
///
/// Each subscription is a member of its room, so the count follows the owner's member list, which also drops the
/// members of a failed node.
final class PusherCounts {
    private final class Channel {
        let name: PusherChannel
        let room: RoomName
        let serial: UInt64
        var count = 0
        /// The count that each session was last sent, or 0.
        var listeners: [SessionID: Int] = [:]
        var quietUntil: Instant

        init(_ name: PusherChannel, _ room: RoomName, serial: UInt64, now: Instant) {
            self.name = name
            self.room = room
            self.serial = serial
            quietUntil = now
        }
    }

    /// Announcing every change would make filling a channel quadratic.
    private static let throttle = (above: 100, interval: Interval.seconds(5))

    private let context: EdgeContext
    private let announcer: PresenceAnnouncer
    private var bySerial: [UInt64: Channel] = [:]
    private var byRoom: [RoomName: Channel] = [:]
    /// The serials of the channels with unannounced changes.
    private var changed: Set<UInt64> = []

    init(context: EdgeContext, announcer: PresenceAnnouncer) {
        self.context = context
        self.announcer = announcer
    }

    func enter(_ session: PusherSession, _ name: PusherChannel, _ membership: ClientSession.Membership) {
        let room = membership.name
        // A namespace with presence has registered the session already.
        if !context.namespaces[membership.namespace].presence.hasMembers {
            let member = PresenceMember(client: session.connectionID[...], user: [], since: context.wall)
            context.broker.enter(session.id, room: room, as: member, watches: false)
        }
        let channel =
            byRoom[room]
            ?? Channel(
                name,
                room,
                serial: context.rooms.followRoster(RoomPass(exempt: .followUp, room)),
                now: context.now
            )
        byRoom[room] = channel
        bySerial[channel.serial] = channel
        channel.listeners[session.id] = 0
        context.noteBrokerCall()
    }

    func leave(_ session: SessionID, _ room: RoomName) {
        guard let channel = byRoom[room] else { return }
        channel.listeners[session] = nil
        guard channel.listeners.isEmpty else { return }
        byRoom[room] = nil
        bySerial[channel.serial] = nil
        changed.remove(channel.serial)
        context.broker.unfollowRoster(channel.serial)
        context.noteBrokerCall()
    }

    func apply(_ events: [PresenceEvent], toRoster serial: UInt64) {
        guard let channel = bySerial[serial] else { return }
        for event in events {
            switch event {
            case .joined: channel.count += 1
            case .left: channel.count -= 1
            case .updated: break
            }
        }
        changed.insert(serial)
    }

    func tick() {
        guard !changed.isEmpty else { return }
        for serial in changed.sorted() {
            guard let channel = bySerial[serial], channel.quietUntil <= context.now else { continue }
            changed.remove(serial)
            if channel.count > 0 { announce(channel) }
        }
    }

    private func announce(_ channel: Channel) {
        let count = channel.count
        if count > PusherCounts.throttle.above { channel.quietUntil = context.now + PusherCounts.throttle.interval }
        let outdated = channel.listeners.compactMap { $1 == count ? nil : $0 }
        for session in outdated { channel.listeners[session] = count }
        let message = PusherMessage.subscriptionCount(count, in: channel.name)
        announcer.push([message], in: channel.room, to: outdated) { message, _, out in out += message }
    }
}
