import ClientProtocol
import Hubs
import Primitives
import Rooms

/// A connect command whose server-side rooms are being joined.
final class PendingConnect {
    final class Room {
        let name: RoomName
        /// The client's position in the room, from the connect command.
        let known: SubscribeRequest?
        /// Nil until the broker has answered.
        fileprivate(set) var result: ClientProtocol.SubscribeResult?

        fileprivate init(name: RoomName, known: SubscribeRequest?) {
            self.name = name
            self.known = known
        }
    }

    let id: UInt32
    /// The deadline for the reply. SDKs wait 5 s, including for the subscribes that follow the connect command.
    let deadline: Instant
    /// A room's index is part of its request's number.
    let rooms: [Room]
    /// The client has sent its token in the connect command, so its SDK can get another one.
    let canRefresh: Bool
    /// The backend's data for the connect reply.
    let data: [UInt8]
    /// Gaps after the positions in the command. They are sent after the reply, which must be the first message.
    var gaps: [(gap: Gap, room: RoomName, epoch: UInt64)] = []
    /// The size of the missed publications in the results.
    private(set) var recoveredBytes = 0
    private var answers = 0

    /// The client only supplies positions. A room that is no longer among its server-side rooms is left out of the
    /// reply, and the SDK then forgets it.
    init(_ id: UInt32, _ request: ConnectRequest, joining names: [RoomName], data: [UInt8], deadline: Instant) {
        self.id = id
        self.deadline = deadline
        self.data = data
        canRefresh = !request.token.isEmpty
        guard !request.subscriptions.isEmpty else {
            rooms = names.map { Room(name: $0, known: nil) }
            return
        }
        let known = Dictionary(request.subscriptions.lazy.map { (RoomName($0.channel), $0) }) { first, _ in first }
        rooms = names.map { Room(name: $0, known: known[$0]) }
    }

    var isComplete: Bool { answers == rooms.count }

    func answer(_ row: Int, with result: ClientProtocol.SubscribeResult, recovering bytes: Int) {
        if case .none = rooms[row].result { answers += 1 }
        rooms[row].result = result
        recoveredBytes += bytes
    }
}
