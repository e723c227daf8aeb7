import Primitives
import Rooms

/// The owner's side of the lifecycle room: it reports the connections of nodes that are gone.
///
/// It first ends the node's lease, then everything that the node has left open, and finally removes the node's key. A
/// new owner finds in the table whether there is such work left.
struct LifecycleSweep {
    private struct Run {
        let node: NodeID
        /// The node's `node_down`.
        let row: Publication
        var kinds: ArraySlice<LifecycleEvents.Kind>
        /// The last key that was looked at.
        var after: [UInt8]?
    }

    private static let rowsPerStep = 512
    private static let interval = Interval.milliseconds(100)

    let events: LifecycleEvents
    private let kinds: ArraySlice<LifecycleEvents.Kind>
    private var run: Run?
    private var nextCheck = Instant.zero

    init(room: RoomName, writesVacated: Bool) {
        events = LifecycleEvents(room: room)
        kinds = writesVacated ? [.member, .room, .client] : [.member, .client]
    }

    var isRunning: Bool { run != nil }

    /// Returns the next changes. Those that it has returned before must have been applied to `table`.
    mutating func next(in table: KeyedTable, at now: Instant, isGone: (NodeID) -> Bool) -> [PublishCommand] {
        if let current = run.take() { return proceed(current, table) }
        guard nextCheck <= now else { return [] }
        nextCheck = now + LifecycleSweep.interval
        var commands: [PublishCommand] = []
        for row in LifecycleSweep.rows(.node, after: nil, table).rows {
            guard let node = LifecycleEvents.node(in: MessageBody.key(of: row.body) ?? [], .node) else { continue }
            if LifecycleEvents.isDown(row) {
                run = run ?? Run(node: node, row: row, kinds: kinds)
            } else if isGone(node) {
                commands.append(events.nodeDown(row))
            }
        }
        return commands
    }

    private mutating func proceed(_ current: Run, _ table: KeyedTable) -> [PublishCommand] {
        guard let kind = current.kinds.first else { return [events.ending(current.row, .node)] }
        let (rows, next) = LifecycleSweep.rows(kind, after: current.after, table)
        run = current
        run?.after = next
        if next == nil { run?.kinds.removeFirst() }
        let over = rows.filter { row in
            if kind == .room { return LifecycleEvents.isVacant(row, in: table) }
            return LifecycleEvents.node(in: MessageBody.key(of: row.body) ?? [], kind) == current.node
        }
        return over.map { events.ending($0, kind) }
    }

    /// Returns some rows of a kind, and the key to continue after if there may be more.
    static func rows(
        _ kind: LifecycleEvents.Kind,
        after key: [UInt8]?,
        _ table: KeyedTable
    ) -> (rows: [Publication], next: [UInt8]?) {
        let prefix = kind.prefix
        let page = table.page(after: (key ?? prefix)[...], limit: rowsPerStep, bytes: 1 << 20, at: 0)
        let rows = page.publications.prefix { MessageBody.key(of: $0.body)?.starts(with: prefix) ?? false }
        return (Array(rows), page.next?.starts(with: prefix) == true ? page.next : nil)
    }

    static func occupiedRooms(_ table: KeyedTable) -> [[UInt8]] {
        let prefix = LifecycleEvents.Kind.room.prefix
        var rooms: [[UInt8]] = []
        var next: [UInt8]? = prefix
        while let after = next {
            let page = rows(.room, after: after, table)
            rooms += page.rows.compactMap { MessageBody.key(of: $0.body).map { Array($0.dropFirst(prefix.count)) } }
            next = page.next
        }
        return rooms
    }
}
