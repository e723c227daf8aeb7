import Access
import ClientProtocol
import Rooms

/// A client as the connection API sees it: a session, or the reader of a durable stream.
protocol ListedClient: AnyObject {
    var identity: Identity { get }
    var connection: ClientConnection { get }
    var listedID: [UInt8] { get }
    var roomCount: Int { get }
    /// Its unsent bytes.
    var lag: Int { get }

    func belongs(to user: ArraySlice<UInt8>) -> Bool
    func isIn(_ room: RoomName) -> Bool
    /// A hook is deciding whether it may read the room.
    func awaitsAccess(to room: RoomName) -> Bool
    /// Fills in its protocol, transport, rooms and round-trip time.
    func describe(in record: inout ConnectionRecord)
}

extension ListedClient {
    func belongs(to user: ArraySlice<UInt8>) -> Bool { identity.user[...] == user }

    func awaitsAccess(to room: RoomName) -> Bool { false }

    /// - Parameter isRemoval: the call removes clients, so those that are about to join its room count too.
    func matches(_ filter: SessionFilter, isRemoval: Bool = false) -> Bool {
        guard filter.user.isEmpty || belongs(to: filter.user),
            filter.address.isEmpty || identity.address == filter.address,
            filter.room.isEmpty || isIn(RoomName(filter.room)) || isRemoval && awaitsAccess(to: RoomName(filter.room)),
            filter.cursor.isEmpty || filter.cursor.lexicographicallyPrecedes(listedID)
        else { return false }
        guard !filter.client.isEmpty || !filter.spared.isEmpty else { return true }
        let own = listedID
        return (filter.client.isEmpty || own.elementsEqual(filter.client)) && !filter.spared.contains(own)
    }
}

extension ClientSession: ListedClient {
    var listedID: [UInt8] { connectionID }
    var roomCount: Int { memberships.count }

    func belongs(to user: ArraySlice<UInt8>) -> Bool {
        identity.user[...] == user || aliases.contains { $0[...] == user }
    }
    func isIn(_ room: RoomName) -> Bool { row(of: room) != nil }
    func awaitsAccess(to room: RoomName) -> Bool { gate.awaitsAccess(to: room) }

    func describe(in record: inout ConnectionRecord) {
        record.dialect = form.encoding.name
        record.transport = form.framing.transportName
        record.rooms = memberships.map { Array($0.name.bytes) }
        record.roundTrip = heartbeat.roundTripMilliseconds
    }
}
