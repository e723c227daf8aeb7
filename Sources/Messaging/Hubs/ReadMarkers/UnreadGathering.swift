import Primitives
import Rooms

/// Divides an `UnreadQuery` among the partitions, and joins their pages.
struct UnreadGathering {
    let parts: [(partition: PartitionID, query: ChannelQuery)]
    /// The partition of each named room. Nil for a prefix.
    private let homes: [Int]?
    /// By partition.
    private var pages: [UnreadPage]

    init(_ query: UnreadQuery, _ map: PartitionMap) {
        pages = Array(repeating: UnreadPage(), count: map.partitions)
        guard case .named(let rooms) = query.rooms else {
            homes = nil
            parts = (0..<map.partitions).map { (PartitionID(UInt32($0)), .unread(query)) }
            return
        }
        let homes = rooms.indices.map { Int(map.partition(of: rooms[$0]).rawValue) }
        var sizes = [Int](repeating: 0, count: map.partitions)
        for home in homes { sizes[home] += 1 }
        var names = [[RoomName]](repeating: [], count: map.partitions)
        for home in sizes.indices where sizes[home] > 0 { names[home].reserveCapacity(sizes[home]) }
        for row in rooms.indices { names[homes[row]].append(rooms[row]) }
        self.homes = homes
        parts = names.indices.filter { sizes[$0] > 0 }.map { partition in
            let part = UnreadQuery(user: query.user, rooms: .named(names[partition]), countsByTags: query.countsByTags)
            return (PartitionID(UInt32(partition)), .unread(part))
        }
    }

    mutating func add(_ page: UnreadPage, from partition: PartitionID) { pages[Int(partition.rawValue)] = page }

    /// For a prefix, it has all rooms up to the first place where a partition has cut its page.
    var page: UnreadPage {
        // By partition: the places of its rows among those of all partitions.
        var places: [Range<Int>] = []
        var all = UnreadPage()
        let count = pages.reduce(0) { $0 + $1.counts.count }
        all.counts.reserveCapacity(count)
        if homes == nil { all.names.reserveCapacity(count) }
        for page in pages {
            places.append(all.counts.count..<all.counts.count + page.counts.count)
            all.counts += page.counts
            all.names += page.names
            all.byTags += page.byTags
        }
        var order = homes?.compactMap { places[$0].popFirst() } ?? UnreadGathering.order(of: all.names)
        var whole = UnreadPage()
        if let end = pages.compactMap({ $0.isCut ? $0.names.last : nil }).min(by: RoomName.precedes) {
            order.removeAll { RoomName.precedes(end, all.names[$0]) }
            whole.isCut = true
        }
        whole.counts = order.map { all.counts[$0] }
        if !all.names.isEmpty { whole.names = order.map { all.names[$0] } }
        if !all.byTags.isEmpty { whole.byTags = order.map { all.byTags[$0] } }
        return whole
    }

    /// The indices of the names in byte order. Most comparisons only need the eight bytes after their common beginning.
    private static func order(of names: [RoomName]) -> [Int] {
        guard let sample = names.first else { return [] }
        let common = sample.bytes.withUnsafeBytes { sample in
            names.indices.reduce(sample.count) { common, row in
                names[row].bytes.withUnsafeBytes { name in
                    (0..<min(common, name.count)).first { name[$0] != sample[$0] } ?? min(common, name.count)
                }
            }
        }
        var rows = names.indices.map { row in
            let key = names[row].bytes.withUnsafeBytes { name in
                (common..<common + 8).reduce(UInt64(0)) { $0 &<< 8 | ($1 < name.count ? UInt64(name[$1]) : 0) }
            }
            return (key: key, row: row)
        }
        rows.sort { $0.key != $1.key ? $0.key < $1.key : RoomName.precedes(names[$0.row], names[$1.row]) }
        return rows.map(\.row)
    }
}
