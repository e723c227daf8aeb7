import ClientProtocol
import DequeModule
import Hubs
import Primitives
import Rooms

/// The members of a room as a table, for map subscriptions: one row for each connection, or for each user.
///
/// Presence is not in the log, so each edge makes this table itself, with positions of its own. It only keeps changes
/// while a client is paging through it and will need them to catch up. A client that reconnects reads the table again.
final class RosterMap {
    /// A request for the first page that came before the list of members.
    struct Waiter {
        let session: SessionID
        let id: UInt32
        let request: MapRequest
        let deadline: Instant
    }

    /// How long a client may take between two pages.
    private static let pagingTime = Interval.seconds(10)
    private static let changeBytesMax = 8 << 20

    let channel: RoomName
    let kind: MapRequest.Kind
    /// The broker's number for the room's members.
    let serial: UInt64
    private(set) var position: Position
    private(set) var isComplete = false
    var followers: Set<SessionID> = []
    var waiters: [Waiter] = []

    private var table = KeyedTable()
    /// The number of connections of each user.
    private var connections: [[UInt8]: Int] = [:]
    /// The last changes, up to `position`.
    private var changes: Deque<Publication> = []
    private var changeBytes = 0
    private var isPagedUntil: Instant

    init(_ channel: RoomName, _ kind: MapRequest.Kind, serial: UInt64, epoch: UInt64, at now: Instant) {
        self.channel = channel.compacted()
        self.kind = kind
        self.serial = serial
        position = Position(epoch: epoch, offset: 0)
        isPagedUntil = now + RosterMap.pagingTime
    }

    /// The room whose members a channel such as `clients:chat` stands for.
    static func room(of channel: RoomName, _ kind: MapRequest.Kind) -> RoomName? {
        let prefix = prefix(of: kind).utf8
        guard channel.count > prefix.count, channel.bytes.starts(with: prefix) else { return nil }
        return RoomName(channel.bytes.dropFirst(prefix.count))
    }

    static func prefix(of kind: MapRequest.Kind) -> String { kind == .clients ? "clients:" : "users:" }

    func isUnused(at now: Instant) -> Bool { followers.isEmpty && waiters.isEmpty && isPagedUntil <= now }

    /// Returns the changes of the table.
    func apply(_ events: [PresenceEvent], at now: Instant) -> [Publication] {
        var applied: [Publication] = []
        for event in events {
            guard let (message, since) = kind == .clients ? clientRow(event) : userRow(event) else { continue }
            position.offset += 1
            let publication = Publication(offset: position.offset, timestamp: since, body: message.encoded()[...])
            table.apply(publication)
            applied.append(publication)
        }
        if isComplete, now < isPagedUntil {
            changes.append(contentsOf: applied)
            for change in applied { changeBytes += change.body.count }
            while changeBytes > RosterMap.changeBytesMax { changeBytes -= changes.removeFirst().body.count }
        } else {
            changes = []
            changeBytes = 0
        }
        isComplete = true
        return applied
    }

    private func clientRow(_ event: PresenceEvent) -> (MessageBody, since: Timestamp)? {
        switch event {
        case .left(let member): return (MessageBody(removing: Array(member.client)), 0)
        case .joined(let member), .updated(let member):
            var message = MessageBody(
                payload: member.data.isEmpty ? Array("null".utf8)[...] : member.data,
                sender: .init(user: member.user, client: member.client, info: member.info, roomInfo: member.roomInfo)
            )
            message.key = Array(member.client)
            return (message, member.since)
        }
    }

    /// Connections without a user have no row.
    private func userRow(_ event: PresenceEvent) -> (MessageBody, since: Timestamp)? {
        switch event {
        case .joined(let member) where !member.user.isEmpty:
            let user = Array(member.user)
            connections[user, default: 0] += 1
            guard connections[user] == 1 else { return nil }
            var message = MessageBody(payload: Array("null".utf8)[...])
            message.key = user
            return (message, member.since)
        case .left(let member):
            let user = Array(member.user)
            guard let count = connections[user] else { return nil }
            connections[user] = count > 1 ? count - 1 : nil
            return count > 1 ? nil : (MessageBody(removing: user), 0)
        case .joined, .updated: return nil
        }
    }

    func page(_ query: TableQuery, at now: Instant) -> TablePage {
        isPagedUntil = now + RosterMap.pagingTime
        return TablePage(query, of: table, position, at: 0)
    }

    /// Returns about `bytes` of the changes after a position, or nil if they are not known.
    func changes(after known: Position, bytes: Int, at now: Instant) -> [Publication]? {
        guard known.epoch == position.epoch, known.offset <= position.offset,
            position.offset - known.offset <= UInt64(changes.count)
        else { return nil }
        isPagedUntil = now + RosterMap.pagingTime
        var weight = 0
        let page = changes.suffix(Int(position.offset - known.offset)).prefix { change in
            defer { weight += change.body.count + TableQuery.rowOverhead }
            return weight == 0 || weight + change.body.count <= bytes
        }
        return Array(page)
    }
}
