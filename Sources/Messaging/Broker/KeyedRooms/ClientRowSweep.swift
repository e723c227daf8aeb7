import Hubs
import Primitives
import Rooms

/// Removes the rows that clients of ended runs have left in keyed rooms with `client_key = "client_id"`, in one pass
/// over those rooms. A node normally removes a client's row when the client leaves, but cannot do so after a crash.
struct ClientRowSweep {
    private static let rowsPerStep = 512

    /// The entries up to this one may have rows of the ended runs, so the pass begins when they are applied.
    private let start: LogIndex
    /// The rooms that are left, the current one last. Nil until the pass has begun.
    private var rooms: [RoomName]?
    /// The last key of the current room that was looked at.
    private var after: [UInt8] = []

    init(after start: LogIndex) { self.start = start }

    var isRunning: Bool { rooms?.isEmpty == false }
    var isDone: Bool { rooms?.isEmpty == true }

    /// Returns the next commands that remove rows. A command has no effect if its row is set again before it is
    /// applied.
    mutating func next(_ state: inout PartitionState, _ rollCall: RollCall, _ keyed: KeyedRooms) -> [PublishCommand] {
        guard state.applied >= start else { return [] }
        if rooms == nil { rooms = state.roomNames.filter(keyed.hasClientRows(in:)).sorted(by: RoomName.precedes) }
        var commands: [PublishCommand] = []
        var visits = 0
        while visits < ClientRowSweep.rowsPerStep, let room = rooms?.last {
            let limit = ClientRowSweep.rowsPerStep - visits
            let page = state.table(of: room).page(after: after[...], limit: limit, bytes: 1 << 20, at: 0)
            for row in page.publications {
                // Backends may write other keys, and those rows stay.
                guard let key = MessageBody.key(of: row.body).map({ Array($0) }), let run = RunID(ofClient: key),
                    !rollCall.contains(run)
                else { continue }
                let terms = TableTerms([.unchanged(key, offset: row.offset)])
                commands.append(PublishCommand(room, MessageBody(removing: key), terms))
            }
            visits += max(1, page.publications.count)
            after = page.next ?? []
            if page.next == nil { rooms?.removeLast() }
        }
        return commands
    }
}
