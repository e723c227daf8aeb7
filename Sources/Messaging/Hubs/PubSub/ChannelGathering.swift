import Primitives
import Rooms

/// A query to the owners of several partitions, and the replies so far.
struct ChannelGathering {
    let token: RequestToken
    /// The query for each partition.
    let parts: [(partition: PartitionID, query: ChannelQuery)]
    private let query: ChannelQuery
    private let map: PartitionMap
    private var names: [RoomName] = []
    private var globs: [Glob] = []
    private var counts: [UInt64] = []
    private var unread: UnreadGathering?
    /// The reply to a query about a single room.
    private var page: ChannelReply?
    private var outstanding: Int

    init(_ token: RequestToken, _ query: ChannelQuery, _ map: PartitionMap) {
        self.token = token
        self.query = query
        self.map = map
        switch query {
        case .names: parts = (0..<map.partitions).map { (PartitionID(UInt32($0)), query) }
        // Every owner knows all patterns, so one is enough.
        case .patterns: parts = [(PartitionID(0), query)]
        case .scheduled(let room, _, _): parts = [(map.partition(of: room), query)]
        case .table(let table): parts = [(map.partition(of: table.room), query)]
        case .unread(let whole):
            let gathering = UnreadGathering(whole, map)
            (unread, parts) = (gathering, gathering.parts)
        case .counts(let rooms):
            counts = Array(repeating: 0, count: rooms.count)
            var rows: [PartitionID: [RoomName]] = [:]
            for room in rooms { rows[map.partition(of: room), default: []].append(room) }
            parts = rows.keys.sorted().map { ($0, .counts(rows[$0] ?? [])) }
        }
        outstanding = parts.count
    }

    /// The complete answer, or nil while replies are missing.
    var answer: ChannelReply? {
        guard outstanding == 0 else { return nil }
        return switch query {
        case .names: .names(names)
        case .counts: .counts(counts)
        case .patterns: .patterns(globs)
        case .scheduled, .table: page
        case .unread: unread.map { .unread($0.page) }
        }
    }

    /// Returns true if it was the last reply.
    mutating func merge(_ reply: ChannelReply, from partition: PartitionID) -> Bool {
        outstanding -= 1
        switch (reply, query) {
        case (.names(let names), _): self.names += names
        case (.patterns(let globs), _): self.globs += globs
        case (.counts(let counts), .counts(let rooms)):
            let rows = rooms.indices.filter { map.partition(of: rooms[$0]) == partition }
            for (row, count) in zip(rows, counts) { self.counts[row] = count }
        case (.counts, _): break
        case (.unread(let part), _): unread?.add(part, from: partition)
        case (.scheduled, _), (.table, _): page = reply
        }
        return outstanding == 0
    }
}
