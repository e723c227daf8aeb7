import Primitives
import Rooms

/// The messages of applied entries, grouped by room in order of first appearance.
///
/// A room that begins a new epoch among these entries gets a second row. That happens on a standby which is catching
/// up, because the primary deletes rooms without knowing of the standby's subscribers.
final class OutgoingRooms {
    struct Row {
        let name: RoomName
        let epoch: UInt64
        let nodes: Audience.Nodes
        let receivers: Int
        /// Empty if no node wants them.
        var publications: [Publication]
    }

    /// Most entries concern a few rooms, and comparing their names is cheaper than building a dictionary.
    private static let searchedRows = 8

    private(set) var rows: [Row] = []
    private var laterRows: [RoomName: Int] = [:]

    /// Returns the number of the room's subscribers.
    @inline(__always)
    func add(_ publication: @autoclosure () -> Publication, in room: RoomName, epoch: UInt64, _ audience: Audience)
        -> Int
    {
        guard let row = row(of: room, epoch: epoch) else {
            let (nodes, receivers) = audience.listeners(to: room)
            if rows.count >= OutgoingRooms.searchedRows { laterRows[room] = rows.count }
            let publications: [Publication] = nodes.isEmpty ? [] : [publication()]
            rows.append(Row(name: room, epoch: epoch, nodes: nodes, receivers: receivers, publications: publications))
            return receivers
        }
        assert(
            rows[row].publications.last.map { $0.offset + 1 == publication().offset } ?? true,
            "the messages of a row are consecutive"
        )
        if !rows[row].nodes.isEmpty { rows[row].publications.append(publication()) }
        return rows[row].receivers
    }

    @inline(__always)
    private func row(of room: RoomName, epoch: UInt64) -> Int? {
        for row in 0..<min(rows.count, OutgoingRooms.searchedRows)
        where rows[row].epoch == epoch && rows[row].name == room {
            return row
        }
        guard !laterRows.isEmpty, let row = laterRows[room], rows[row].epoch == epoch else { return nil }
        return row
    }

    /// Hands over the rows, and begins anew. Only a short list keeps its capacity.
    @inline(__always)
    func drain(_ body: (consuming Row) -> Void) {
        guard !rows.isEmpty else { return }
        var taken = exchange(&rows, with: [])
        if !laterRows.isEmpty { laterRows = [:] }
        taken.drain(body)
        if rows.isEmpty, taken.capacity <= 2 * OutgoingRooms.searchedRows { rows = taken }
    }
}
