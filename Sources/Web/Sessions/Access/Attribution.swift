import Access
import ClientProtocol
import Rooms

/// Keeps a client from publishing in the name of another user or of a backend.
struct Attribution {
    let identity: Identity
    let edge: ClientEdge

    /// Redis mode cannot carry the sender outside the payload, so the payload itself is corrected there.
    func correct(_ request: inout PublishRequest) {
        guard !edge.namesSenders, edge.configuration.deniesByDefault, !request.isBinary, !identity.isBackend else {
            return
        }
        request.data = PlainAttribution.correct(request.data, user: identity.user[...], room: request.channel)
    }

    /// - Parameter client: the id of the connection.
    func sender(of request: PublishRequest, client: @autoclosure () -> [UInt8]) -> MessageBody.Sender? {
        guard edge.namesSenders, !identity.isBackend else { return nil }
        guard identity.isGuest else {
            return MessageBody.Sender(user: identity.user[...], client: client()[...], info: identity.info[...])
        }
        // Without a sender, the message would look like one from a backend, which may name any user.
        let needsOne = edge.knowsUsers && PlainAttribution.isMessage(request.data)
        return needsOne ? MessageBody.Sender(user: [], client: [], info: []) : nil
    }
}
