import Access
import Hubs
import JSON
import Primitives
import Rooms
import Tracing

/// Lifecycle events and cleanup when a client connects, joins, leaves or disconnects.
extension ClientSession {
    /// Reports the connection, once the client is identified.
    final func arrive() {
        edge.diagnostics.deliveries?.record(.connected, .connection(rooms: []), self, "roles: \(identity.limitedRoles)")
        guard edge.configuration.lifecycleRoom != nil else { return }
        isReported = true
        report(nil, isEnd: false)
    }

    /// Reports the disconnect and cleans up after the client.
    final func reportDeparture(code: UInt16, reason: String) {
        if memberships.contains(where: { $0.followsMembers || $0.isPrefix }) {
            for membership in memberships { stopFollowing(membership) }
        }
        guard isReported || memberships.contains(where: { $0.stay.contains(.keyed) }) else { return }
        endAllStays(code: code, reason: reason)
    }

    /// Not inlined, or every departure would copy its memberships for the closure.
    @inline(never)
    private final func endAllStays(code: UInt16, reason: String) {
        edge.broker.perform(.departures) { [self, memberships] _ in
            for membership in memberships { endStay(membership, "disconnected") }
            if isReported {
                let more = Array(#","code":\#(code)"#.utf8) + ClientSession.member("reason", reason.utf8)
                report(nil, isEnd: true, more: more)
            }
            return ClientSession.reportCost * (memberships.count + 1)
        }
    }

    /// The units of work of one lifecycle event.
    private static let reportCost = 8

    final func arrive(in row: Int) {
        guard memberships.read(row, { $0.stay }) == .none else { return }
        memberships.change(row) { $0.stay = .arrived }
        if isReported { updateLifecycleReport(row) }
    }

    /// Begins or ends the visit in the lifecycle room, as the room's namespace says.
    final func updateLifecycleReport(_ row: Int) {
        let stay = memberships[row].stay
        let isWanted = edge.namespaces[memberships[row].namespace].reportsMembers
        guard isReported, stay != .none, isWanted != stay.contains(.reported) else { return }
        memberships[row].stay.formSymmetricDifference(.reported)
        let reason = isWanted ? [] : ClientSession.member("reason", "unsubscribed".utf8)
        report(memberships[row], isEnd: !isWanted, more: reason)
    }

    final func departed(from membership: Membership) {
        guard !phase.hasDeparted else { return }
        stopFollowing(membership)
        endStay(membership, "unsubscribed")
        if membership.hasToken { gate.grantEnded(for: membership.name) }
    }

    private final func stopFollowing(_ membership: Membership) {
        if membership.isPrefix { edge.prefixes.remove(id, from: membership.name) }
        guard membership.followsMembers else { return }
        edge.rosterMaps[membership.name]?.followers.remove(id)
        edge.presence.discardUnsent(in: membership.name, of: id)
    }

    private final func endStay(_ membership: Membership, _ reason: StaticString) {
        if membership.stay.contains(.reported) {
            report(membership, isEnd: true, more: ClientSession.member("reason", reason.description.utf8))
        }
        guard membership.stay.contains(.keyed) else { return }
        let key = connectionID
        edge.rooms.change(
            .departure,
            RoomPass(exempt: .departure, membership.name),
            PublishCommand(membership.name, MessageBody(removing: key), TableTerms([.present(key)]))
        )
        edge.noteBrokerCall()
    }

    private final func report(_ membership: Membership?, isEnd: Bool, more: [UInt8] = []) {
        guard let room = edge.context.lifecycleRoom else { return }
        let client = connectionID
        var details = membership.map { ClientSession.member("channel", $0.name.bytes) } ?? []
        details += ClientSession.member("client", client) + ClientSession.member("user", identity.user)
        details += ClientSession.member("node", edge.configuration.nodeName.utf8)
        for (name, info) in [("conn_info", identity.info), ("chan_info", membership?.details.info ?? [])]
        where !info.isEmpty {
            details += #","\#(name)":"#.utf8
            JSONWriter.append(value: info[...], to: &details)
        }
        let visit = VisitChange(
            client: client,
            room: membership?.name,
            isEnd: isEnd,
            details: Array(details.dropFirst()) + more
        )
        edge.broker.report(visit, in: room)
        edge.noteBrokerCall()
    }

    /// A member of a JSON object, after a comma.
    private static func member(_ name: String, _ text: some Sequence<UInt8>) -> [UInt8] {
        var member = Array(#","\#(name)":"#.utf8)
        JSONWriter.append(text: Array(text)[...], to: &member)
        return member
    }
}
