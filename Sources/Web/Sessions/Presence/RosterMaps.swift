import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The roster maps of one edge. Creates them on demand, pushes their changes, and removes those that are unused.
final class RosterMaps {
    /// A map outlives its last request by some seconds, so a client could make thousands without subscribing to any.
    private static let countMax = 100_000

    private let context: EdgeContext
    private let sessions: SessionRegistry
    private let presence: PresenceAnnouncer
    private var bySerial: [UInt64: RosterMap] = [:]
    private var byChannel: [RoomName: RosterMap] = [:]
    private var nextSweep = Instant.zero

    init(context: EdgeContext, sessions: SessionRegistry, presence: PresenceAnnouncer) {
        self.context = context
        self.sessions = sessions
        self.presence = presence
    }

    subscript(channel: RoomName) -> RosterMap? { byChannel[channel] }

    /// Returns the map of a room's members, creating it if necessary. Nil if there are too many.
    func findOrCreate(_ channel: RoomName, _ kind: MapRequest.Kind, _ pass: RoomPass) -> RosterMap? {
        if let known = byChannel[channel] { return known }
        guard bySerial.count < RosterMaps.countMax else { return nil }
        let map = RosterMap(
            channel,
            kind,
            serial: context.rooms.followRoster(pass),
            epoch: context.loop.randomNumber() | 1,
            at: context.now
        )
        bySerial[map.serial] = map
        byChannel[map.channel] = map
        context.noteBrokerCall()
        return map
    }

    func apply(_ events: [PresenceEvent], toRoster serial: UInt64) {
        guard let map = bySerial[serial] else { return }
        let changes = map.apply(events, at: context.now)
        presence.push(changes, in: map.channel, to: Array(map.followers)) { change, format, out in
            let outgoing = OutgoingPublication(change, isStored: false)
            PushEncoder.appendPublication(channel: map.channel.bytes, outgoing, as: format, to: &out)
        }
        answerWaiters(of: map)
    }

    /// Refuses requests that have waited too long, and removes maps that nobody uses.
    func tick() {
        guard !bySerial.isEmpty, nextSweep <= context.now else { return }
        nextSweep = context.now + .milliseconds(500)
        for map in bySerial.values.sorted(by: { $0.serial < $1.serial }) {
            answerWaiters(of: map)
            guard map.isUnused(at: context.now) else { continue }
            bySerial[map.serial] = nil
            byChannel[map.channel] = nil
            context.broker.unfollowRoster(map.serial)
            context.noteBrokerCall()
        }
    }

    private func answerWaiters(of map: RosterMap) {
        let due = map.waiters.prefix { map.isComplete || $0.deadline <= context.now }
        map.waiters.removeFirst(due.count)
        for waiter in due {
            guard let session = sessions[waiter.session] as? CentrifugoSession else { continue }
            if map.isComplete {
                session.maps.sendPage(waiter.id, waiter.request, of: map)
            } else {
                session.reply(waiter.id, PresenceError.timeout.clientError)
            }
            session.answered()
        }
    }
}
