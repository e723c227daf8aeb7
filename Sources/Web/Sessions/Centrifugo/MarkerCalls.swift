import Access
import ClientProtocol
import Hubs
import Rooms

/// The RPCs `vencejo.mark_read` and `vencejo.unread`.
struct MarkerCalls: CommandHandler {
    let session: CentrifugoSession

    func mark(_ id: UInt32, _ request: MarkRequest) {
        guard let user = edge.policy.reader(identity) else { return reply(id, .namelessReader) }
        let room = RoomName(request.channel)
        session.gate.query(.read, in: room) { decision in
            let pass: RoomPass
            do throws(RoomRefusal) {
                pass = try session.gate.admit(.read, in: room, grant: try decision.get()?.terms)
            } catch {
                return reply(id, error.error)
            }
            do throws(ClientError) {
                try edge.unread.mark(request, pass, for: user, session.publishes.token(of: id, reply: .call))
                session.asked()
            } catch {
                reply(id, error)
            }
        }
    }

    /// `done` is called once, unless the session ends first.
    func count(_ request: UnreadRequest, _ token: RequestToken, then done: @escaping UnreadCalls.Done) {
        if let error = edge.unread.refusal { return done(.failure(error)) }
        guard let user = edge.policy.reader(identity) else { return done(.failure(.namelessReader)) }
        guard let prefix = request.prefix.map({ RoomName(prefix: $0) }) else {
            return askHooks(about: request.channels) { decisions in
                edge.unread.count(request, of: user, token, reader: reader) { (room) throws(RoomRefusal) in
                    try session.gate.admit(
                        .read,
                        in: room,
                        grant: decisions.isEmpty ? nil : try decisions[room]?.get()?.terms
                    )
                } then: {
                    done($0)
                }
                edge.noteBrokerCall()
            }
        }
        session.gate.query(.prefix(nil), in: prefix) { decision in
            do throws(RoomRefusal) {
                let grant = session.gate.request(.prefix(nil), in: prefix, grant: try decision.get()?.terms).grant
                let pass = try session.gate.admit(.prefix(nil), in: prefix, grant: grant)
                let mayBeFiltered = pass.filter != nil || identity.hasFilters || session.gate.hasFilteredGrants
                edge.unread.count(request, under: pass, of: user, mayBeFiltered: mayBeFiltered, token) {
                    pass.filter == nil ? reader : nil
                } pass: {
                    session.gate.pass(for: $0, under: prefix, grant: grant)
                } then: {
                    done($0)
                }
                edge.noteBrokerCall()
            } catch {
                done(.failure(error.error))
            }
        }
    }

    private var reader: Identity? { session.gate.hasFilteredGrants ? nil : edge.gate.reader(identity) }

    /// Asks the subscribe hook about each of the rooms for which the client has no grant.
    private func askHooks(
        about channels: [ArraySlice<UInt8>],
        then done: @escaping ([RoomName: Result<RoomGrant?, RoomRefusal>]) -> Void
    ) {
        guard edge.namespaces.haveHooks else { return done([:]) }
        let (identity, namespaces) = (identity, edge.namespaces)
        let guarded = channels.lazy.map { RoomName($0) }.filter {
            namespaces.decide(.read, in: $0, by: identity) == .hook
        }
        let requests = Array(guarded).map { session.gate.request(.read, in: $0, grant: nil) }.filter { $0.grant == nil }
        var decisions: [RoomName: Result<RoomGrant?, RoomRefusal>] = [:]
        edge.gate.consult(
            aboutEach: requests,
            for: session.gate.caller(),
            while: { !session.hasEnded },
            each: { decisions[$0] = $1 },
            then: { done(decisions) }
        )
    }
}
