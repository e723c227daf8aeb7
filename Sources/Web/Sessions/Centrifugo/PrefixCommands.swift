import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The command `subscribe` with the option `vencejo.prefix`.
struct PrefixCommands: CommandHandler {
    let session: CentrifugoSession

    /// Returns false if the command is an ordinary one after all.
    func handles(_ id: UInt32, _ request: SubscribeRequest) -> Bool {
        let name = RoomName(request.channel)
        guard request.isPrefix ?? edge.namespaces.looksLikePrefix(name) else { return false }
        if let error = refusal(of: request) {
            reply(id, error)
            return true
        }
        session.gate.query(.prefix(session.connection), in: name, data: request.data) { decision in
            do throws(RoomRefusal) {
                let grant = try decision.get()
                guard session.row(of: name) == nil else { return reply(id, .alreadySubscribed) }
                var membership = session.membership(name, for: UInt64(id), isServerSide: false)
                session.admit(&membership, by: grant)
                try edge.prefixes.add(session, membership, filter: try? request.filter?.get())
            } catch {
                reply(id, error.error)
            }
        }
        return true
    }

    private func refusal(of request: SubscribeRequest) -> ClientError? {
        guard request.isPrefix == true else {
            let message =
                #"say what the * means, in the subscription's data: {"vencejo.prefix": true} for all rooms with "#
                + "this prefix, or false for the one room of this name"
            return ClientError(code: 107, message: message)
        }
        guard request.channel.count > 1, RoomName(request.channel).endsInStar else {
            return ClientError(code: 107, message: "with vencejo.prefix, the channel is a prefix and a *, as in chat:*")
        }
        if case .failure(let error)? = request.filter { return error }
        guard request.token.isEmpty else { return .tokenForPrefix }
        guard request.isFolded || request.acknowledgement != nil || request.map.kind != .none else { return nil }
        return ClientError(code: 108, message: "a prefix has no position, so it cannot be folded, a consumer or a map")
    }

    func confirm(_ id: UInt32, _ membership: ClientSession.Membership) {
        var result = ClientProtocol.SubscribeResult()
        result.data = session.encoded(membership.details.data)
        result.timeToLive = session.expiry.timeToLive(of: membership)
        result.expires = result.timeToLive > 0
        session.sendRequested { ReplyEncoder.appendSubscribe(id: id, result, as: format, to: &$0) }
        session.dataWasSent(of: membership.name)
    }
}
