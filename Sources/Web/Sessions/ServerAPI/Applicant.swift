import Access
import ClientProtocol
import HTTP
import Rooms

/// A client whose request for a stream has not been answered yet, such as while a hook decides on it.
final class Applicant: ListedClient {
    let identity: Identity
    let listedID: [UInt8]
    private let request: HTTPRequest

    /// Nil for a write that may be stored already, and for a request that has its reader.
    init?(_ request: HTTPRequest) {
        guard let client = request.client, request.head.method == .get || request.awaitsHook, !request.isHeld else {
            return nil
        }
        identity = client.identity
        listedID = client.id
        self.request = request
    }

    func turnAway(_ disconnect: Disconnect) {
        request.refuse(disconnect.reconnects ? .serviceUnavailable : .forbidden, disconnect.reason, as: nil)
    }

    /// Returns false if the client has not asked for the room.
    func withdraw(from room: RoomName) -> Bool {
        guard awaitsAccess(to: room) else { return false }
        request.wantedRooms.removeAll { $0 == room }
        if request.wantedRooms.isEmpty { request.refuse(.forbidden, RoomRefusal.withdrawn.error.message, as: nil) }
        return true
    }

    var connection: ClientConnection { request.connection }
    var roomCount: Int { 0 }
    var lag: Int { 0 }

    func isIn(_ room: RoomName) -> Bool { false }
    func awaitsAccess(to room: RoomName) -> Bool { request.wantedRooms.contains(room) }
    func describe(in record: inout ConnectionRecord) {}
}
