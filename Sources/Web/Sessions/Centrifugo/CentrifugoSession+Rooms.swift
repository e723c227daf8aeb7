import ClientProtocol
import Primitives
import Rooms

extension CentrifugoSession {
    /// Returns the rooms to which the client itself subscribes in the rest of the frame. centrifuge-js sends all its
    /// subscribes together with the connect command. If it also had a server-side subscription to such a room, it would
    /// get every message twice after a reconnect.
    func subscriptions(in rest: ClientFrameDecoder) -> Set<RoomName> {
        var rest = rest
        var rooms: Set<RoomName> = []
        while !rest.isAtEnd, let command = try? rest.next() {
            if case .subscribe(let request) = command.method { rooms.insert(RoomName(request.channel)) }
        }
        return rooms
    }
}
