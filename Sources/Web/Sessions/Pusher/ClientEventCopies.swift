import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Holds the webhook's copy of each Pusher client event until the event's publish is answered. The answer gives the
/// event's position in its room. The copy records that position, so that erasing the event also erases the copy.
///
/// The copies belong to the edge and not to a session, because a client could otherwise evade the webhook by closing
/// its connection. Copies cannot pile up here, because the broker answers each publish, and limits how many are
/// unanswered.
struct ClientEventCopies {
    struct Copy {
        let feed: PusherWebhookFeed
        let event: PusherWebhookEvent
        let sender: MessageBody.Sender?
        /// The room of the event's channel, and when the event was sent there.
        let room: RoomName
        let time: Timestamp

        /// Passes the event to the webhook's feed, even if its publish has failed. `result` only supplies the position.
        func write(after result: Result<PublishOutcome, RequestError>) {
            let source = MessageOrigin.Source(room: room, position: position(in: result), time: time)
            let users = sender.map { [UserKey(user: Array($0.user))] } ?? []
            feed.write(event, from: sender, origin: MessageOrigin(sources: [source], users: users))
        }

        private func position(in result: Result<PublishOutcome, RequestError>) -> Position {
            switch result {
            case .success(.appended(let position)), .success(.duplicate(let position)): position
            case .failure(.refused): MessageOrigin.Source.notStored
            case .success, .failure: MessageOrigin.Source.unknown
            }
        }
    }

    private var waiting: [RequestToken: Copy] = [:]

    mutating func add(_ copy: Copy, until token: RequestToken) { waiting[token] = copy }

    @inline(__always)
    mutating func take(_ token: RequestToken) -> Copy? { waiting.isEmpty ? nil : waiting.removeValue(forKey: token) }
}
