import Primitives
import Rooms

/// The messages of applied entries, grouped by room in order of first appearance.
///
/// A room that begins a new epoch among these entries gets a second row. That happens on a standby which is catching
/// up, because the primary deletes rooms without knowing of the standby's subscribers.
struct OutgoingRooms {
    struct Row {
        let name: RoomName
        let epoch: UInt64
        let nodes: [NodeID]
        let receivers: Int
        /// Empty if no node wants them.
        var publications: [Publication] = []
    }

    /// Most entries concern a few rooms, and comparing their names is cheaper than building a dictionary.
    private static let searchedRows = 8

    private(set) var rows: [Row] = []
    private var laterRows: [RoomName: Int] = [:]

    /// Returns the number of the room's subscribers.
    mutating func add(_ publication: Publication, in room: RoomName, epoch: UInt64, _ audience: Audience) -> Int {
        let searched = 0..<min(rows.count, OutgoingRooms.searchedRows)
        let found = searched.first { rows[$0].epoch == epoch && rows[$0].name == room } ?? laterRows[room]
        let row = found.flatMap { rows[$0].epoch == epoch ? $0 : nil } ?? rows.count
        if row == rows.count {
            let (nodes, receivers) = audience.listeners(to: room)
            rows.append(Row(name: room, epoch: epoch, nodes: nodes, receivers: receivers))
            if row >= OutgoingRooms.searchedRows { laterRows[room] = row }
        }
        assert(
            rows[row].publications.last.map { $0.offset + 1 == publication.offset } ?? true,
            "the messages of a row are consecutive"
        )
        if !rows[row].nodes.isEmpty { rows[row].publications.append(publication) }
        return rows[row].receivers
    }
}
