import Hubs
import Primitives
import Rooms

/// One pass over a partition's keyed rooms with `client_key = "client_id"`, in which each row belongs to a client. It
/// removes the rows of clients whose node process (*run*) has ended, according to the owner's `RollCall`. A node
/// normally removes a client's row when the client leaves, but cannot do so after a crash.
struct ClientRowSweep {
    private static let rowsPerStep = 512

    /// Log entries up to this index may set rows for clients of the ended runs, so the pass begins only once those
    /// entries are applied.
    private let start: LogIndex
    /// The rooms that remain to be searched, the current one last. Nil until the pass has begun.
    private var rooms: [RoomName]?
    /// The row key after which the search of the current room continues. Empty at the start of a room.
    private var after: [UInt8] = []

    init(after start: LogIndex) { self.start = start }

    var isRunning: Bool { rooms?.isEmpty == false }
    var isDone: Bool { rooms?.isEmpty == true }

    /// Examines up to `rowsPerStep` further rows, and returns the commands that remove those of ended runs. A command
    /// has no effect if its row is set again before the command is applied.
    mutating func next(_ state: inout PartitionState, _ rollCall: RollCall, _ keyed: KeyedRooms) -> [PublishCommand] {
        guard state.applied >= start else { return [] }
        if rooms == nil { rooms = state.roomNames.filter(keyed.hasClientRows(in:)).sorted(by: RoomName.precedes) }
        var commands: [PublishCommand] = []
        var visits = 0
        while visits < ClientRowSweep.rowsPerStep, let room = rooms?.last {
            let limit = ClientRowSweep.rowsPerStep - visits
            let page = state.table(of: room).page(after: after[...], limit: limit, bytes: 1 << 20, at: 0)
            for row in page.publications {
                // A client's id contains its run. Rows with other keys, which backends may write, stay.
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
