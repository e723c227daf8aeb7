import Access
import ClientProtocol
import HTTP
import Primitives
import Rooms

/// Decides what reloaded settings mean for the clients that an edge already has.
///
/// Create it while the edge has its former settings, and call `apply` once it has the new ones. A client whom the
/// change does not concern is not touched.
struct SettingsReview {
    private enum Verdict {
        case keep
        /// The client may have the room, but must ask for it again.
        case renew
        case expel(Action, PolicyRefusal)
    }

    let namespaces: NamespaceIndex
    let pusherApps: PusherApps
    private let edge: ClientEdge
    private let former: NamespaceIndex
    /// Nil if they are unchanged.
    private let origins: OriginPatterns?
    /// The new settings turn authentication on.
    private let beginsAuthentication: Bool
    /// A connect hook decides on clients without a token from now on.
    private let gainsConnectHook: Bool
    private let newDeadLetterRooms: Set<RoomName>
    /// Caches whether each origin is allowed, because the check is slow and many clients share an origin.
    private var allowedOrigins: [String: Bool] = [:]
    /// Caches whether a room's access rules have changed. That comparison is slow too, and the same for many clients.
    /// The key is two *rows*: the index of the room's namespace in `former`, and its index in `namespaces`.
    private var changedAccess: [SIMD2<Int32>: Bool] = [:]

    init(of new: GatewayConfiguration, for edge: ClientEdge) {
        self.edge = edge
        former = edge.namespaces
        namespaces = NamespaceIndex(new, after: former)
        pusherApps = PusherApps(new.pusherApps)
        origins = new.origins.isSame(as: edge.configuration.origins) ? nil : new.origins
        beginsAuthentication = new.knowsUsers && !edge.knowsUsers
        gainsConnectHook = new.hasAuthorizer && !edge.configuration.hasAuthorizer
        newDeadLetterRooms = new.deadLetterRooms.subtracting(former.deadLetterRooms)
    }

    /// Counts the clients that the new settings would disconnect for good or take a room from, for a dry run.
    mutating func countClientsLosingAccess() -> Int {
        let sessions = edge.sessions.all { session in
            if let disconnect = disconnect(for: session) { return disconnect != .forceReconnect }
            return session.memberships.contains {
                switch verdict(on: $0, of: session) {
                case .keep: false
                // A server-side subscription ends, unless it is a consumer's, whose client reconnects (see `end`).
                case .renew: $0.isServerSide && $0.ackWindow == nil
                case .expel: true
                }
            }
        }
        return sessions.count + edge.streams.readers.count { if case .expel = verdict(on: $0) { true } else { false } }
    }

    mutating func apply() {
        for slot in edge.sessions.slots {
            if let session = edge.sessions[slot: slot], !session.phase.hasDeparted { apply(to: session) }
        }
        for reader in edge.streams.readers {
            switch verdict(on: reader) {
            case .keep: break
            case .renew: reader.fail(StreamFailure(.serviceUnavailable, "the room's rules have changed: read again"))
            case .expel(let action, let reason):
                edge.policy.refuse(action, reader.room, to: reader.identity, because: reason)
                reader.expel()
            }
        }
    }

    // MARK: Verdicts

    private mutating func allows(_ origin: @autoclosure () -> String?) -> Bool {
        guard let origins, let origin = origin() else { return true }
        let isAllowed = allowedOrigins[origin] ?? origins.allows(ArraySlice(origin.utf8))
        allowedOrigins[origin] = isAllowed
        return isAllowed
    }

    private func needsLogin(_ identity: Identity) -> Bool {
        beginsAuthentication || gainsConnectHook && !identity.isAuthenticated
    }

    /// Nil if the connection may stay.
    private mutating func disconnect(for session: ClientSession) -> Disconnect? {
        guard allows(session.edge.sessions.origin(of: session.id)) else {
            return Disconnect(code: Disconnect.permissionDenied.code, reason: "this origin is no longer allowed")
        }
        guard let old = (session as? PusherSession)?.app.settings else {
            return needsLogin(session.identity) ? .forceReconnect : nil
        }
        guard let new = pusherApps[old.id]?.settings, new.key == old.key else {
            return Disconnect(.unknownApp, "no [[pusher_app]] has this key any more")
        }
        // A session signs up for subscription counts when it subscribes, so it has to subscribe again if that setting
        // changes. A new need to log in matters only if the app shares its rooms with clients of other protocols.
        let keepsCounts = new.announcesCounts == old.announcesCounts || session.memberships.isEmpty
        let keepsChannels = new.roomPrefix == old.roomPrefix && keepsCounts
        return keepsChannels && !(needsLogin(session.identity) && new.sharesRooms) ? nil : .forceReconnect
    }

    private mutating func hasOtherAccess(_ room: RoomName, formerRow: Int32) -> Bool {
        if !newDeadLetterRooms.isEmpty, newDeadLetterRooms.contains(room) { return true }
        let rows = SIMD2(formerRow, namespaces.row(of: room))
        guard former[rows.x] !== namespaces[rows.y] else { return false }
        let isOther = changedAccess[rows] ?? (former[rows.x].access != namespaces[rows.y].access)
        changedAccess[rows] = isOther
        return isOther
    }

    private func verdict(on action: Action, in room: RoomName, by identity: Identity) -> Verdict {
        guard let reason = namespaces.decide(action, in: room, by: identity) else { return .keep }
        return reason == .hook ? .renew : .expel(action, reason)
    }

    private mutating func verdict(on membership: ClientSession.Membership, of session: ClientSession) -> Verdict {
        // `guardedRoom` is the room whose rules apply, normally the subscribed room. If `followsMembers` is true, the
        // subscription is to the live member list of another room, and `guardedRoom` is that other room.
        let room = membership.guardedRoom
        let row = membership.followsMembers ? former.row(of: room) : membership.namespace
        if membership.isPrefix {
            // Each message is judged anew. But the hook's consent may be outdated, and other rooms may have opened.
            return hasOtherAccess(room, formerRow: row) || !namespaces[namespaces.row(of: room)].allowsPrefixes
                || former.hooks(of: room)?.subscribe != namespaces.hooks(of: room)?.subscribe ? .renew : .keep
        }
        if hasOtherAccess(room, formerRow: row) {
            if membership.sharesCursor(as: session.identity),
                let reason = namespaces.decide(.shareCursor, in: room, by: session.identity)
            {
                return .expel(.shareCursor, reason)
            }
            // What a token or a hook has granted lasts until it expires.
            if !membership.hasToken, !(membership.followsMembers && session.gate.hasGrant(for: room)) {
                let access = verdict(on: membership.followsMembers ? .presence : .read, in: room, by: session.identity)
                guard case .keep = access else { return access }
            }
        }
        let old = former[row]
        let new = namespaces[namespaces.row(of: room)]
        guard old !== new else { return .keep }
        let usesDeltas =
            membership.wantsDeltas || (session.extras.outputStamp as? DeltaStamp)?.covers(membership.room) == true
        // `presence.answers` means that presence queries are enabled, and `announces` that joins and leaves are sent.
        // `map` is `.keys` for a map subscription, which follows the table of a keyed room.
        let losesFeature =
            usesDeltas && !new.hasDeltas || membership.map == .keys && old.isKeyed && !new.isKeyed
            || membership.followsMembers && old.presence.answers && !new.presence.answers
            || membership.wantsJoinLeave && old.presence.announces && !new.presence.announces
            || membership.serverFilter != nil && old.settings.isEditable != new.settings.isEditable
            || membership.ackWindow != nil && old.settings.redelivery != new.settings.redelivery
        return losesFeature ? .renew : .keep
    }

    private mutating func verdict(on reader: StreamReader) -> Verdict {
        guard allows(reader.origin) else { return .expel(.read, .notGranted) }
        guard !needsLogin(reader.identity) else { return .renew }
        guard reader.grant == nil, hasOtherAccess(reader.room, formerRow: former.row(of: reader.room)) else {
            return .keep
        }
        return verdict(on: .read, in: reader.room, by: reader.identity)
    }

    // MARK: Effects

    private mutating func apply(to session: ClientSession) {
        if let disconnect = disconnect(for: session) { return close(session, disconnect) }
        if let pusher = session as? PusherSession, let app = pusherApps[pusher.app.settings.id] { pusher.adopt(app) }
        var ending: [(membership: ClientSession.Membership, verdict: Verdict)] = []
        var changed: [(row: Int, old: NamespaceRules)] = []
        for row in session.memberships.indices {
            let membership = session.memberships[row]
            let verdict = verdict(on: membership, of: session)
            let namespace = namespaces.row(of: membership.name)
            let old = former[membership.namespace]
            session.memberships[row].namespace = namespace
            if case .keep = verdict {
                if old !== namespaces[namespace] { changed.append((row, old)) }
            } else {
                ending.append((membership, verdict))
            }
        }
        guard !changed.isEmpty || !ending.isEmpty else { return }
        // The namespaces of the session's rooms determine which connection quotas it counts towards, and its heartbeat.
        session.connection.renewPermits(for: session.memberships)
        session.heartbeat.chooseTightest()
        for (row, old) in changed { update(row, of: session, from: old) }
        for (membership, verdict) in ending where !session.hasEnded { end(membership, of: session, verdict) }
    }

    /// Adapts a subscription that stays to the new rules of its namespace. `row` is an index in `session.memberships`.
    private func update(_ row: Int, of session: ClientSession, from old: NamespaceRules) {
        // Writes a join or a leave to the lifecycle room, if the reload has turned those events on or off.
        session.updateLifecycleReport(row)
        let membership = session.memberships[row]
        let before = old.presence
        let now = namespaces[membership.namespace].presence
        // If the reload turns presence off, the session stops getting joins and leaves. It stays a presence member
        // until it leaves the room, because Pusher's subscription counts rely on the members too.
        // `membership.room` is negative while the subscription is still pending.
        if membership.room >= 0, before != now, before.hasMembers || now.hasMembers {
            session.presenceChanged(in: membership)
        }
    }

    /// Closes the session without counting a failed delivery attempt against its consumers.
    private func close(_ session: ClientSession, _ disconnect: Disconnect) {
        for membership in session.memberships { session.excuseAttempt(in: membership.room) }
        session.close(disconnect)
    }

    /// Ends a subscription whose verdict is `.expel` or `.renew`. The protocol's `dismiss` ends it for good, whereas
    /// its `expel` with `.insufficientState` makes the client subscribe again.
    private func end(_ membership: ClientSession.Membership, of session: ClientSession, _ verdict: Verdict) {
        session.excuseAttempt(in: membership.room)
        if case .expel(let action, let reason) = verdict {
            edge.policy.refuse(action, membership.guardedRoom, to: session.identity, because: reason)
            _ = session.dialect?.dismiss(from: membership.name)
        } else if membership.isServerSide, membership.ackWindow != nil {
            // A consumer must subscribe again, and an SDK renews a server-side subscription only by reconnecting.
            close(session, .insufficientState)
        } else if membership.isServerSide {
            // The subscription needs the subscribe hook's approval, or has lost a feature that it uses. The node asks
            // no hook for server-side subscriptions, and the client cannot renew one, so this one ends.
            _ = session.dialect?.dismiss(from: membership.name)
        } else if session is PlainSession {
            // The `/ws` protocol has no message that tells a client to join a room again, so the client must reconnect.
            close(session, .forceReconnect)
        } else {
            session.dialect?.expel(from: membership.name, .insufficientState)
        }
    }
}
