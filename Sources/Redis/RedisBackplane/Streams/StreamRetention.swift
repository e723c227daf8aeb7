import Primitives
import RESP
import Rooms

/// Enforces retention by age. Stream ids hold epochs rather than times, so Redis can only trim by length on its own.
final class StreamRetention {
    /// When one room next needs attention.
    struct Schedule {
        fileprivate var nextExpiryRefresh = Instant.zero
        fileprivate var nextTrim = Instant.zero
        /// As far as this node knows.
        private(set) var hasCursors = false

        mutating func noteCursor() { hasCursors = true }

        /// Makes the next `refreshExpiry` take effect, because a new server may not have received the last one.
        mutating func invalidateExpiry() { nextExpiryRefresh = .zero }
    }

    private static let pageSize = 100

    private let context: BackplaneContext
    private let rooms: StreamRegistry
    private var isTrimming = false

    init(_ context: BackplaneContext, rooms: StreamRegistry) {
        self.context = context
        self.rooms = rooms
    }

    func onOpened(_ room: StreamRoom, _ stream: StreamHead) {
        if let purge = context.lifetime(of: room.name).purge(stream, at: context.wall) {
            context.sendOnPublisher(purge, for: .ignored)
        }
        guard stream.hasCursors else { return }
        room.retention.noteCursor()
        room.retention.invalidateExpiry()
        refreshExpiry(of: room)
    }

    /// Renews the stream's TTL, so that Redis deletes it only once its messages and cursors have expired.
    func refreshExpiry(of room: StreamRoom) {
        guard context.now >= room.retention.nextExpiryRefresh, context.policy(for: room.name).retentionMilliseconds > 0
        else { return }
        let lifetime = context.lifetime(of: room.name)
        room.retention.nextExpiryRefresh = context.now + .milliseconds(lifetime.renewalInterval)
        context.sendOnPublisher(lifetime.renewal(hasCursors: room.retention.hasCursors), for: .ignored)
    }

    /// Looks for expired messages in the rooms that are due. However many rooms there are, only one small request is in
    /// flight at a time.
    func trimIfDue() {
        guard context.isUp, !isTrimming else { return }
        let now = context.now
        var due: [StreamRoom] = []
        var renewals: [RESPCommand] = []
        for case let room? in rooms.slots where room.state == .open && now >= room.retention.nextTrim {
            let retention = context.policy(for: room.name).retentionMilliseconds
            // Ten passes a second with 100 rooms each cover one room per millisecond. Waiting at least that long per
            // room keeps the first rooms from starving the last.
            let pause = max(retention == 0 ? 5000 : min(max(1000, retention / 16), 60_000), UInt64(rooms.slots.count))
            room.retention.nextTrim = now + .milliseconds(pause)
            if retention > 0 {
                due.append(room)
            } else {
                // During a rolling restart, nodes that still have a time limit keep setting a TTL.
                renewals.append(context.lifetime(of: room.name).renewal(hasCursors: false))
            }
            if due.count + renewals.count == 100 { break }
        }
        guard !due.isEmpty || !renewals.isEmpty else { return }
        isTrimming = true
        let commands = due.map { RESPCommand("XRANGE", RESPArgument($0.key), "-", "+", "COUNT", "1") }
        context.sendOnPool(commands + renewals, for: .oldest(due.map(\.name)))
    }

    func onOldestEntries(of names: [RoomName], _ values: [RESPValue]?) {
        let overdue = zip(names, values ?? []).filter { !expiredEntries(of: $0, in: $1).isEmpty }.map(\.0)
        readPage(ofFirst: overdue[...])
    }

    func onPage(ofFirst names: ArraySlice<RoomName>, _ values: [RESPValue]?) {
        guard let name = names.first, let page = values?.last else { return isTrimming = false }
        let expired = expiredEntries(of: name, in: page)
        var commands: [RESPCommand] = []
        if let last = expired.last {
            let first = StreamID(last.id.milliseconds, last.id.sequence &+ 1)
            let key = RESPArgument(context.names.stream(of: name))
            commands = [RESPCommand("XTRIM", key, "MINID", "=", RESPArgument(first.description))]
        }
        readPage(ofFirst: expired.count == Self.pageSize ? names : names.dropFirst(), after: commands)
    }

    /// Sends `commands`, then reads the oldest messages of the first room. Ends the pass if no room is left.
    private func readPage(ofFirst names: ArraySlice<RoomName>, after commands: [RESPCommand] = []) {
        if let name = names.first {
            let key = RESPArgument(context.names.stream(of: name))
            let read = RESPCommand("XRANGE", key, "-", "+", "COUNT", RESPArgument(Self.pageSize))
            context.sendOnPool(commands + [read], for: .expired(names))
        } else {
            isTrimming = false
            if !commands.isEmpty { context.sendOnPool(commands, for: .ignored) }
        }
    }

    private func expiredEntries(of name: RoomName, in page: RESPValue) -> [StreamEntry] {
        let limit = context.wall - min(context.wall, context.policy(for: name).retentionMilliseconds)
        let entries = page.elements?.compactMap(StreamEntry.init) ?? []
        return Array(entries.prefix { $0.publication.timestamp <= limit })
    }
}
