import ClientProtocol
import HTTP

/// Identifies a Pusher client from its handshake, as the other protocols do when they connect. Only the unsigned
/// channels of shared rooms need that, so it happens once, when the client first asks for one.
final class PusherLogin {
    private enum State {
        case unasked(ClientAdmission)
        case asking([SessionGate.Done<Void>])
        case answered(Result<Void, RoomRefusal>)
    }

    private var state: State

    init(_ admission: ClientAdmission) { state = .unasked(admission) }

    /// `done` is called once, after the session has adopted its identity.
    func admit(_ session: PusherSession, _ done: @escaping SessionGate.Done<Void>) {
        switch state {
        case .answered(let result): done(result)
        case .asking(let waiting): state = .asking(waiting + [done])
        case .unasked(let admission):
            state = .asking([done])
            admission.logIn(as: session.connectionID, leavesGuestsToRooms: true) { [self] in finish($0, session) }
        }
    }

    private func finish(_ answer: Result<AdmittedClient, ClientAdmission.Refusal>, _ session: PusherSession) {
        guard case .asking(let waiting) = state else { preconditionFailure("the backend answers once") }
        var result = Result<Void, RoomRefusal>.success(())
        switch answer {
        case .success(let client): if let claims = client.claims { session.loggedIn(claims) }
        case .failure(let refusal):
            session.edge.context.recordRefusal(refusal.kind, refusal.cause ?? refusal.reason, client: session.name)
            let error = ClientError(
                code: 103,
                message: refusal.reason,
                isTemporary: refusal.status == .serviceUnavailable
            )
            result = .failure(RoomRefusal(error, refusal.status))
        }
        state = .answered(result)
        for done in waiting { done(result) }
    }
}
