import Access
import ClientProtocol
import Primitives
import Rooms

/// Ends a session or a subscription when its credentials expire, unless a refresh hook extends it. With such a hook,
/// clients are not told to refresh anything themselves.
struct SessionExpiry {
    /// An outage of the backend must not disconnect everybody, so it extends them by a minute, as in Centrifugo.
    private static let outageExtension: Timestamp = 60_000

    private let session: ClientSession
    private var edge: ClientEdge { session.edge }

    init(_ session: ClientSession) { self.session = session }

    /// - Parameter membership: nil stands for the connection, here and below.
    private func hook(for membership: ClientSession.Membership?) -> HookEndpoint? {
        guard let membership else { return edge.configuration.refreshHook }
        return edge.namespaces.hooks(of: membership.guardedRoom)?.subRefresh
    }

    /// Returns when to act on credentials that are valid until `end`, and sets the session's timer.
    func schedule(_ end: Timestamp?, of membership: ClientSession.Membership? = nil) -> Instant {
        guard let end else { return .distantFuture }
        let deadline = edge.authenticator.deadline(ofTokenUntil: end, withGrace: hook(for: membership) == nil)
        edge.timers.arm(session.connection, at: deadline)
        return deadline
    }

    /// Sets the expiry of the connection's token at a backend's request. Nil means never.
    func setTokenEnd(to end: Timestamp?) {
        if let end, end <= edge.wall { return session.close(.expired) }
        session.extras.tokenDeadline = schedule(end)
    }

    /// The seconds until the client must present a new token. 0 means never.
    func timeToLive(of membership: ClientSession.Membership? = nil) -> UInt32 {
        let end = if let membership { membership.tokenEnd } else { session.identity.end }
        return end == nil || hook(for: membership) != nil ? 0 : edge.authenticator.timeToLive(until: end)
    }

    var nextDeadline: Instant { session.memberships.reduce(session.extras.tokenDeadline) { min($0, $1.tokenDeadline) } }

    func handleDue() {
        if session.extras.tokenDeadline <= edge.now { refreshConnection() }
        for due in session.memberships where due.tokenDeadline <= edge.now {
            guard let row = session.row(of: due.name) else { continue }
            session.memberships[row].tokenDeadline = .distantFuture
            refresh(session.memberships[row])
        }
    }

    private func refreshConnection() {
        guard let hook = hook(for: nil) else { return session.close(.expired, waitsForPeer: false) }
        session.extras.tokenDeadline = .distantFuture
        ask(hook, about: nil) { result in
            // A new token or the server API may have set another time in the meantime.
            guard session.extras.tokenDeadline == .distantFuture else { return }
            guard let result, result.end != nil else {
                session.edge.diagnostics.refused(
                    session.identity,
                    in: nil,
                    "auth.refresh_url has not extended the session"
                )
                return session.close(.expired)
            }
            session.extend(by: result)
            if result.roles != nil || result.permissions != nil {
                session.gate.credentialsChanged()
            } else if result.details.filter != nil {
                session.gate.filtersChanged()
            }
        }
    }

    private func refresh(_ expired: ClientSession.Membership) {
        guard let hook = hook(for: expired) else { return expel(from: expired.name) }
        ask(hook, about: expired.guardedRoom) { result in
            // The client may have subscribed again in the meantime.
            guard let row = session.row(of: expired.name), session.memberships[row].tokenEnd == expired.tokenEnd else {
                return
            }
            // Only a new subscription can be hidden.
            guard let result, !result.details.isHidden || expired.details.isHidden else {
                return expel(from: expired.name)
            }
            let deadline = schedule(result.end, of: expired)
            (session.memberships[row].tokenEnd, session.memberships[row].tokenDeadline) = (result.end, deadline)
            if !result.details.info.isEmpty { session.memberships[row].details.info = result.details.info }
            guard let filter = result.details.filter, filter != expired.details.filter else { return }
            session.memberships[row].details.filter = filter
            session.gate.filtersChanged()
        }
    }

    private func expel(from room: RoomName) { session.dialect?.expel(from: room, .expired) }

    /// The result is nil if the backend refuses an extension, or ties it to a restriction that is not supported.
    private func ask(_ hook: HookEndpoint, about room: RoomName?, _ done: @escaping (HookResult?) -> Void) {
        edge.backends.call(hook, HookRequest(caller: session.gate.caller(), room: room)) { answer in
            guard !session.hasEnded else { return }
            switch answer {
            case .success(let result) where !result.unsupported.isEmpty:
                let cause = "\(hook.hook.rawValue): \(result.unsupported.joined(separator: ", ")) is not supported"
                edge.context.recordRefusal(.backend, cause, client: session.identity.logName)
                done(nil)
            case .success(let result): done(result.isExpired || result.end ?? .max <= edge.wall ? nil : result)
            case .failure(let refusal) where refusal.isOutage:
                var result = HookResult()
                result.end = edge.wall + SessionExpiry.outageExtension
                done(result)
            case .failure(let refusal):
                if case .disconnect(let disconnect) = refusal.answer { session.close(disconnect) } else { done(nil) }
            }
        }
    }
}
