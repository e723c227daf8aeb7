import Access
import ClientProtocol
import FanOut
import Hubs
import Primitives
import Rooms

extension ClientSession {
    /// A room that the session is in, or has asked to join.
    struct Membership {
        /// What has to be undone when the client leaves.
        struct Stay: OptionSet {
            static let none: Stay = []
            static let arrived = Stay(rawValue: 1)
            /// The lifecycle room was told of the arrival.
            static let reported = Stay(rawValue: 2)
            /// The client has set the row whose key is its connection id.
            static let keyed = Stay(rawValue: 4)

            let rawValue: UInt8
        }

        /// What a subscription only has with a token, acknowledgements, deltas, folding, a filter or a prefix.
        private struct Terms: SparseValue {
            var cursor: [UInt8] = []
            var tokenDeadline = Instant.distantFuture
            var details = RoomDetails()
            var tokenEnd: Timestamp?
            var ackWindow: UInt32?
            var isGrantedByHook = false
            var sharesCursor = false
            var wantsDeltas = false
            var isFolded = false
            var isPrefix = false
            var serverFilter: TagFilter?

            static var blank: Terms { Terms() }
            var isBlank: Bool {
                ackWindow == nil && tokenEnd == nil && tokenDeadline == .distantFuture
                    && cursor.isEmpty
                    && details.isEmpty && !isGrantedByHook && !sharesCursor && !wantsDeltas && !isFolded && !isPrefix
                    && serverFilter == nil
            }
        }

        private struct Flags: OptionSet {
            static let isPending = Flags(rawValue: 1)
            static let isServerSide = Flags(rawValue: 2)
            static let recovers = Flags(rawValue: 4)
            static let rejectsUnrecovered = Flags(rawValue: 8)
            static let isPromised = Flags(rawValue: 16)
            static let hasToken = Flags(rawValue: 32)
            static let wantsJoinLeave = Flags(rawValue: 64)

            let rawValue: UInt8

            subscript(flag: Flags) -> Bool {
                get { contains(flag) }
                set { self = newValue ? union(flag) : subtracting(flag) }
            }
        }

        // Each idle connection has several memberships, so the fields are ordered to leave no padding.
        private var nameBytes: [UInt8]
        @Sparse private var terms: Terms
        /// Holds `pending`, and then `room`.
        private var number: UInt64
        /// The index of the room's namespace.
        var namespace: Int32
        /// Lets a search pass over other rooms without reading their names.
        fileprivate let fingerprint: UInt8
        private var flags: Flags
        var map = MapRequest.Kind.none
        var stay = Stay.none

        init(name: RoomName, pending: UInt64, namespace: Int32, isServerSide: Bool) {
            nameBytes = Array(name.bytes)
            number = pending
            self.namespace = namespace
            fingerprint = Membership.fingerprint(of: name)
            flags = isServerSide ? [.isPending, .isServerSide] : .isPending
        }

        fileprivate static func fingerprint(of name: RoomName) -> UInt8 {
            UInt8(truncatingIfNeeded: name.bytes.withUnsafeBytes { QuickHash.hash($0, seed: 0) })
        }

        var name: RoomName { RoomName(nameBytes) }
        /// -1 until the broker has answered.
        var room: HubRoomID { flags.contains(.isPending) ? -1 : HubRoomID(truncatingIfNeeded: number) }
        /// The number of the subscribe request, until the broker has answered it. Setting it resets `room`.
        var pending: UInt64? {
            get { flags.contains(.isPending) ? number : nil }
            set { (number, flags[.isPending]) = (newValue ?? .max, newValue != nil) }
        }
        /// The server chose the room: it is in the connect reply, or `/ws` clients are in it from the start.
        var isServerSide: Bool { flags.contains(.isServerSide) }
        /// The client has named a position to continue from.
        var recovers: Bool {
            get { flags.contains(.recovers) }
            set { flags[.recovers] = newValue }
        }
        /// The subscription must fail if it cannot continue from that position.
        var rejectsUnrecovered: Bool {
            get { flags.contains(.rejectsUnrecovered) }
            set { flags[.rejectsUnrecovered] = newValue }
        }
        /// The client was told that it continues from its position, before the room's owner had confirmed this.
        var isPromised: Bool {
            get { flags.contains(.isPromised) }
            set { flags[.isPromised] = newValue }
        }
        /// The client has a `RoomGrant`, such as a subscription token, which may be its only authorization for the
        /// room.
        var hasToken: Bool {
            get { flags.contains(.hasToken) }
            set { flags[.hasToken] = newValue }
        }
        /// The client requested join and leave events.
        var wantsJoinLeave: Bool {
            get { flags.contains(.wantsJoinLeave) }
            set { flags[.wantsJoinLeave] = newValue }
        }
        var isGrantedByHook: Bool {
            get { $terms?.isGrantedByHook ?? false }
            set { terms.isGrantedByHook = newValue }
        }
        /// The cursor is shared between users.
        var sharesCursor: Bool {
            get { $terms?.sharesCursor ?? false }
            set { terms.sharesCursor = newValue }
        }
        /// The reply is going to confirm deltas.
        var wantsDeltas: Bool {
            get { $terms?.wantsDeltas ?? false }
            set { terms.wantsDeltas = newValue }
        }
        var isFolded: Bool {
            get { $terms?.isFolded ?? false }
            set { terms.isFolded = newValue }
        }
        /// The name ends in `*`, and stands for all rooms that begin like it. `PrefixSubscriptions` serves it.
        var isPrefix: Bool {
            get { $terms?.isPrefix ?? false }
            set { terms.isPrefix = newValue }
        }

        /// What the server hides from this subscription.
        var serverFilter: TagFilter? {
            get { $terms?.serverFilter }
            set { terms.serverFilter = newValue }
        }

        var grant: RoomGrant.Terms? {
            hasToken ? RoomGrant.Terms(source: isGrantedByHook ? .hook : .token, filter: $terms?.details.filter) : nil
        }
        var hasData: Bool { $terms?.details.data.isEmpty == false }
        var recoversCache: Bool { $terms?.details.recoversCache ?? false }
        var info: [UInt8] { $terms?.details.info ?? [] }
        var mayPublish: Bool { $terms?.details.mayPublish ?? false }
        var ackWindow: UInt32? {
            get { $terms?.ackWindow }
            set { terms.ackWindow = newValue }
        }
        var cursor: [UInt8] {
            get { $terms?.cursor ?? [] }
            set { terms.cursor = newValue }
        }
        /// The token's data and permissions for this room.
        var details: RoomDetails {
            get { $terms?.details ?? RoomDetails() }
            set { terms.details = newValue }
        }
        /// When the client needs a new token for this room, in milliseconds since 1970. Nil: never.
        var tokenEnd: Timestamp? {
            get { $terms?.tokenEnd }
            set { terms.tokenEnd = newValue }
        }
        /// When the subscription expires unless the token is refreshed.
        var tokenDeadline: Instant {
            get { $terms?.tokenDeadline ?? .distantFuture }
            set { terms.tokenDeadline = newValue }
        }

        /// Adopts the storage of the broker's name, so that the members of a room need only one copy of it.
        mutating func enter(_ room: HubRoomID, named shared: RoomName) {
            (number, flags[.isPending]) = (UInt64(truncatingIfNeeded: room), false)
            nameBytes = Array(shared.bytes)
        }

        /// A map subscription to a room's members. The edge serves it, and the broker does not know about it.
        var followsMembers: Bool { map == .clients || map == .users }
        /// The room whose permissions and hooks apply.
        var guardedRoom: RoomName { followsMembers ? RosterMap.room(of: name, map) ?? name : name }

        /// Whether the client needs the permission to share a cursor. All guests count as one user.
        func sharesCursor(as identity: Identity) -> Bool { !cursor.isEmpty && (sharesCursor || identity.isGuest) }
    }

    /// Up to this many memberships are searched, and keep their order.
    private static let fewMemberships = 32

    final func row(of name: RoomName) -> Int? {
        guard memberships.count <= ClientSession.fewMemberships else { return extras.rows?[name].map { Int($0) } }
        let fingerprint = Membership.fingerprint(of: name)
        // The first search calls nothing, and so copies nothing.
        guard let first = memberships.firstIndex(where: { $0.fingerprint == fingerprint }) else { return nil }
        return memberships.read(first, { $0.name }) == name ? first : memberships.firstIndex { $0.name == name }
    }

    /// The membership in a room, if the session has one.
    final subscript(name: RoomName) -> Membership? { row(of: name).map { memberships[$0] } }

    final func add(_ membership: consuming Membership) {
        assert(row(of: membership.name) == nil, "a session has one membership per room")
        memberships.append(membership)
        guard memberships.count > ClientSession.fewMemberships else { return }
        guard extras.rows == nil else { return index(memberships.count - 1) }
        extras.rows = [:]
        for row in memberships.indices { index(row) }
    }

    final func removeMembership(at row: Int) -> Membership {
        let last = memberships.count - 1
        guard last >= ClientSession.fewMemberships else { return memberships.remove(at: row) }
        memberships.swapAt(row, last)
        index(row)
        let removed = memberships.remove(at: last)
        if last == ClientSession.fewMemberships { extras.rows = nil } else { extras.rows?[removed.name] = nil }
        return removed
    }

    /// Call it when a membership has moved, or its name has other storage.
    final func index(_ row: Int) {
        guard memberships.count > ClientSession.fewMemberships else { return }
        let name = memberships[row].name
        extras.rows?[name] = nil
        extras.rows?[name] = Int32(row)
    }

    /// True if the client would continue in all its stored rooms.
    final var losesNothingByReconnecting: Bool {
        resumesByPosition
            && memberships.allSatisfy { resumes($0) || !edge.broker.policy(for: $0.name).deliveryClass.isLogged }
    }

    /// Whether the client would continue in this room if it is stored. A reconnect does not restore a room that a
    /// backend has added, which is the kind of server-side room that has a grant.
    private final func resumes(_ membership: Membership) -> Bool {
        resumesByPosition && !(membership.isServerSide && membership.hasToken)
    }

    /// Tells a client that has to reconnect in which rooms it may have missed messages that it will not get
    /// then. In an outage, that includes best-effort rooms, because one may have become stored meanwhile.
    final func announceUnrecoverableRooms() {
        let rooms = edge.broker.roomsWithoutPosition(of: id)
        for room in rooms { announceUnrecoverable(room) }
        guard edge.broker.mayBeOutOfDate else { return }
        let known = Set(rooms)
        for membership in memberships where membership.room >= 0 && !known.contains(membership.name) {
            let isStored = edge.dispatcher.record(of: membership.room).isStored
            if !isStored || !resumes(membership) { announceUnrecoverable(membership.name) }
        }
    }

    /// Announces a gap whose extent is unknown.
    final func announceUnrecoverable(_ room: RoomName) {
        let loss = MessageLoss(room: room.bytes, extent: .gap(epoch: 0, first: 0, last: 0), reason: "unrecoverable")
        send(requested: form.frame(loss))
    }

    /// Applies a subscription token, or the result of the subscribe hook.
    final func admit(_ membership: inout Membership, by grant: RoomGrant?) {
        guard let grant else { return }
        // As in Centrifugo, a refresh that says nothing about the filter keeps it.
        let filter = grant.details.filter ?? membership.grant?.filter
        (membership.hasToken, membership.isGrantedByHook) = (true, grant.source == .hook)
        (membership.details, membership.tokenEnd) = (grant.details, grant.end)
        if filter != nil { membership.details.filter = filter }
        membership.tokenDeadline = expiry.schedule(grant.end, of: membership)
    }

    final func membership(_ name: RoomName, for number: UInt64, isServerSide: Bool) -> Membership {
        let namespace = edge.namespaces.row(of: name)
        var membership = Membership(name: name, pending: number, namespace: namespace, isServerSide: isServerSide)
        if let details = identity.details[name] { membership.details = details }
        return membership
    }

    /// The broker has answered the subscribe to a room. Returns false if it is no longer wanted.
    final func settle(_ number: UInt64, _ name: RoomName) -> Bool {
        guard let row = row(of: name), memberships.read(row, { $0.pending }) == number else { return false }
        memberships.change(row) { $0.pending = nil }
        return true
    }

    /// Announces the messages that are missing before a subscription's first one, if there are any.
    final func announceGap(before start: Hubs.SubscribeResult, in room: RoomName) {
        if let gap = start.gap { send(requested: form.frame(MessageLoss(gap, in: room.bytes, epoch: start.epoch))) }
    }

    /// Announces missing messages of a room.
    final func announce(_ gap: Gap, _ record: RoomRecord, _ room: HubRoomID) {
        // A table or a folded message that misses a change would stay wrong. The client reconnects, and reads the
        // table or the message again.
        guard !memberships.contains(where: { $0.room == room && ($0.map == .keys || $0.isFolded) }) else {
            return close(.insufficientState)
        }
        let frame = form.frame(MessageLoss(gap, in: record.name, epoch: record.epoch))
        for membership in memberships where membership.room == room {
            edge.diagnostics.missed(gap, of: membership, for: self)
        }
        guard !frame.isEmpty else { return }
        // The notice keeps its place among the room's messages, and is repeated with them if the queue is full.
        enqueue(
            OutboundFrame(
                bytes: frame,
                room: room,
                offset: gap.from,
                priority: record.priority,
                isStored: true
            )
        )
    }

    /// The broker has refused the subscription. If it was to replace another, the client has left the room.
    final func failed(toJoin name: RoomName) {
        guard let row = row(of: name) else { return }
        let former = removeMembership(at: row)
        departed(from: former)
        connection.releasePermit(inNamespace: former.namespace, keeping: memberships)
    }
}
