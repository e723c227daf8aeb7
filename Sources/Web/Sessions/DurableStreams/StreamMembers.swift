import Access
import Hubs
import Primitives
import Rooms

/// Shows one shard's live readers in the presence of their rooms.
///
/// A long poll ends with every message. Its member therefore stays for a while, and passes to the next poll with the
/// same user, address and room, so that others see no leave and join in between.
final class StreamMembers {
    private struct Key: Hashable {
        let room: RoomName
        let user: [UInt8]
        let address: String
    }

    private struct Entry {
        let key: Key
        let pass: RoomPass
        let member: PresenceMember
    }

    private static let linger = Interval.seconds(5)

    private let context: EdgeContext
    /// The broker only accepts subscribers as members, so each has a session of its own, whose messages are ignored.
    private var entries: [SessionID: Entry] = [:]
    /// The members that wait for their next poll, oldest first.
    private var lingering: [Key: [(session: SessionID, until: Instant)]] = [:]
    private var unsubscribed: Set<SessionID> = []

    init(context: EdgeContext) { self.context = context }

    var isEmpty: Bool { entries.isEmpty }

    /// Returns the member's session and connection id. Nil if the room has no presence, or the shard no capacity.
    func enter(_ pass: RoomPass, as identity: Identity, client: [UInt8], details: RoomDetails)
        -> (session: SessionID, client: [UInt8])?
    {
        let rules = context.namespaces[context.namespaces.row(of: pass.room)].presence
        guard rules.hasMembers, !details.isHidden, !identity.isBackend else { return nil }
        let key = Key(room: pass.room, user: identity.user, address: identity.address)
        if let session = lingering[key]?.popLast()?.session, let member = entries[session]?.member {
            if member.info.elementsEqual(identity.info), member.roomInfo.elementsEqual(details.info) {
                return (session, Array(member.client))
            }
            remove(session)
        }
        guard let session = context.broker.openSession() else { return nil }
        entries[session] = Entry(
            key: key,
            pass: pass,
            member: PresenceMember(client, identity, details, since: context.wall)
        )
        subscribe(session)
        return (session, client)
    }

    func leave(_ session: SessionID, mayReturn: Bool) {
        guard mayReturn, entries.count <= context.configuration.maxConnections, let key = entries[session]?.key else {
            return remove(session)
        }
        lingering[key, default: []].append((session, context.now + StreamMembers.linger))
    }

    private func remove(_ session: SessionID) {
        entries[session] = nil
        context.broker.closeSession(session)
        context.noteBrokerCall()
    }

    func tick() {
        for (key, members) in lingering {
            let overdue = members.prefix { $0.until <= context.now }
            for member in overdue { remove(member.session) }
            lingering[key] = overdue.count < members.count ? Array(members[overdue.count...]) : nil
        }
        for session in unsubscribed { subscribe(session) }
        unsubscribed = []
    }

    private func subscribe(_ session: SessionID) {
        guard let pass = entries[session]?.pass else { return }
        let token = RequestToken(session: session, command: 0)
        context.rooms.subscribe(token, pass, options: SubscribeOptions(timeout: .endless))
        context.noteBrokerCall()
    }

    /// Ignores the directives of other sessions.
    func handle(_ directive: EdgeDirective) {
        switch directive {
        case .subscribed(let token, let room, .success):
            guard let member = entries[token.session]?.member else { return }
            context.broker.enter(token.session, room: room, as: member, watches: false)
            context.noteBrokerCall()
        case .subscribed(let token, _, .failure) where entries[token.session] != nil: unsubscribed.insert(token.session)
        case .resubscribe(let session, _): subscribe(session)
        default: break
        }
    }
}
