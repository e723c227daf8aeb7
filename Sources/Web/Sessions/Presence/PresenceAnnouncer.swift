import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Registers sessions as members of rooms, and delivers joins and leaves to the sessions that watch them.
final class PresenceAnnouncer {
    private let context: EdgeContext
    private let sessions: SessionRegistry
    private let deferred: DeferredActions
    private var unsent = PresencePushes()

    init(context: EdgeContext, sessions: SessionRegistry, deferred: DeferredActions) {
        self.context = context
        self.sessions = sessions
        self.deferred = deferred
    }

    /// Makes the session a member of a room that it has joined, if the room's namespace has members.
    ///
    /// - Parameter canWatch: the client understands join and leave pushes.
    func enter(_ session: ClientSession, _ membership: ClientSession.Membership, canWatch: Bool = false) {
        if context.namespaces[membership.namespace].presence.hasMembers {
            update(session, membership, canWatch: canWatch)
        }
    }

    /// Registers a member, or changes whether it watches.
    func update(_ session: ClientSession, _ membership: ClientSession.Membership, canWatch: Bool) {
        let rules = context.namespaces[membership.namespace].presence
        guard !membership.details.isHidden, !session.hasEnded else { return }
        let member = PresenceMember(session.connectionID, session.identity, membership.details, since: context.wall)
        let watches =
            rules.announces && canWatch
            && (membership.details.forcesJoinLeave ?? rules.announcesToAll || membership.wantsJoinLeave)
        context.broker.enter(session.id, room: membership.name, as: member, watches: watches)
        context.noteBrokerCall()
    }

    // MARK: Joins and leaves

    func announce(_ events: [PresenceEvent], in room: RoomName, to watchers: [SessionID]) {
        let moves = events.compactMap { event -> (info: ClientInfo, hasLeft: Bool)? in
            switch event {
            case .joined(let member): (ClientInfo(member), false)
            case .left(let member): (ClientInfo(member), true)
            case .updated: nil
            }
        }
        push(moves, in: room, to: watchers) { move, format, out in
            if move.hasLeft {
                PushEncoder.appendLeave(channel: room.bytes, move.info, as: format, to: &out)
            } else {
                PushEncoder.appendJoin(channel: room.bytes, move.info, as: format, to: &out)
            }
        }
    }

    /// Sends pushes that must not be dropped. They are encoded once for each form.
    func push<Item>(
        _ items: [Item],
        in room: RoomName,
        to watchers: [SessionID],
        _ append: (Item, ClientFormat, inout [UInt8]) -> Void
    ) {
        guard !items.isEmpty else { return }
        var encoded: [(form: UInt16, frames: [[UInt8]], kept: Range<Int>?)] = []
        for id in watchers {
            guard let session = sessions[id] else { continue }
            let form = session.form.compression?.source ?? session.form
            let index = encoded.firstIndex { $0.form == form.number } ?? encoded.count
            if index == encoded.count {
                let frames = PresencePushes.frames(of: items, as: form) { append($0, form.format, &$1) }
                encoded.append((form.number, frames, nil))
            }
            let frames = encoded[index].frames
            var sent = 0
            if !unsent.isBehind(id) {
                while sent < frames.count, offer(frames[sent], to: session) { sent += 1 }
            }
            guard sent < frames.count else { continue }
            let numbers = encoded[index].kept ?? unsent.keep(frames)
            encoded[index].kept = numbers
            unsent.enqueue(numbers.dropFirst(sent), of: room, to: id)
        }
    }

    var hasUnsent: Bool { !unsent.isEmpty }

    /// Call it when a session leaves a room, so that unsent pushes do not reach a later subscription.
    func discardUnsent(in room: RoomName, of session: SessionID) { unsent.cancel(room, of: session) }

    /// Sends as many of the unsent pushes as now fit into the connections' queues. Called on every tick.
    func flushUnsent() {
        guard hasUnsent else { return }
        // Sending may close a session, which accesses `unsent`. Moving it out avoids overlapping access.
        var pushes = PresencePushes()
        swap(&pushes, &unsent)
        for id in pushes.sessions {
            guard let session = sessions[id] else {
                pushes.cancel(id)
                continue
            }
            if !pushes.flush(id, { offer($0, to: session) }) { deferred.close(session, with: .slow) }
        }
        if !pushes.isEmpty { unsent = pushes }
    }

    /// These frames are never dropped, so they only get a small part of the queue: publications need the rest.
    private func offer(_ frame: [UInt8], to session: ClientSession) -> Bool {
        let waiting = session.waitingBytes
        guard waiting == 0 || waiting + frame.count <= context.configuration.queueBytes / 4 else { return false }
        session.send(reply: frame)
        return true
    }
}

extension PresenceMember {
    init(_ client: [UInt8], _ identity: Identity, _ details: RoomDetails, since: Timestamp) {
        self.init(
            client: client[...],
            user: identity.user[...],
            info: identity.info[...],
            roomInfo: details.info[...],
            since: since
        )
    }
}

extension PresenceError {
    var clientError: ClientError {
        switch self {
        case .noQuorum: RequestError.noQuorum.clientError
        case .busy: RequestError.busy.clientError
        case .timeout:
            ClientError(code: 100, message: "timeout: the room's owner has not answered; try again", isTemporary: true)
        }
    }
}

extension PresenceQuery {
    /// A query for a page of members, of at most `bytes`.
    init(_ room: RoomName, _ page: PageRequest, bytes: Int = PresenceQuery.bytesMax) {
        self.init(
            room: room,
            from: page.cursor,
            limit: page.limit > 0 ? page.limit : PresenceQuery.limitMax,
            bytes: bytes
        )
    }
}
