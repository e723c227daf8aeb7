import DequeModule
import Primitives
import RESP

/// A stream.
///
/// Entries are stored in nodes of at most `stream-node-max-entries`, as in Redis, where `MAXLEN ~` removes whole nodes.
/// Sources of the rules on IDs, trimming and the arithmetic of groups:
/// https://redis.io/docs/latest/develop/data-types/streams/ and Redis 7.0's t_stream.c.
package struct StreamValue: ContainerValue {
    private(set) var nodes: Deque<StreamNode> = []
    private(set) var length = 0
    /// The greatest ID that was ever added, or the one that XSETID has set.
    var lastID = StreamID.zero
    /// The greatest ID that XDEL has removed.
    var maxDeletedID = StreamID.zero
    /// The number of entries that were ever added, or the one that XSETID has set.
    var entriesAdded: Int64 = 0
    /// Sorted by name.
    private(set) var groups: [StreamGroup] = []
    private var entryBytes = 0
    private var entryFootprint = 0
    private var groupBytes = 0

    package init(seed: UInt64) {}

    package var isEmpty: Bool { length == 0 }
    package static var staysWhenEmpty: Bool { true }
    package init?(_ packed: PackedBytes) { return nil }
    package var packedBytes: PackedBytes? { nil }
    package static func box(in value: Value) -> Boxed<StreamValue>? {
        if case .stream(let held) = value { held } else { nil }
    }
    package static func value(of box: Boxed<StreamValue>) -> Value { .stream(box) }

    package var byteEstimate: Int { 96 + entryBytes + groupBytes }
    package var footprint: Int { 3 * MemoryCosts.allocation + entryFootprint + groupBytes }

    /// The ID of the first existing entry; 0-0 if there is none.
    var firstEntryID: StreamID { nodes.first?.id(at: 0) ?? .zero }
    /// The ID of the last existing entry.
    var lastEntryID: StreamID? { nodes.last?.newestID }

    // MARK: Entries

    /// Appends an entry with these fields and values, whose ID is greater than `lastID`.
    mutating func append(_ id: StreamID, _ words: Arguments, _ configuration: KeyspaceConfiguration) {
        if !fitsLast(StreamNode.replyBytes(words), configuration) {
            if !nodes.isEmpty { nodes[nodes.count - 1].trim() }
            nodes.append(StreamNode())
            measure(nodes.count - 1, 1)
        }
        change(nodes.count - 1) { $0.append(id, words) }
        length += 1
        lastID = id
        entriesAdded &+= 1
    }

    private func fitsLast(_ bytes: Int, _ configuration: KeyspaceConfiguration) -> Bool {
        guard let last = nodes.last else { return false }
        let entries = configuration.streamNodeMaxEntries
        if entries > 0, last.count + last.deletedCount >= entries { return false }
        let bound = configuration.streamNodeMaxBytes
        return last.replyBytes + bytes < (bound > 0 ? min(Int(bound), 1 << 30) : 1 << 30)
    }

    /// Adds the memory of a node to the estimates (1), or takes it away (-1).
    private mutating func measure(_ node: Int, _ sign: Int) {
        entryBytes += sign * nodes[node].byteEstimate
        entryFootprint += sign * nodes[node].footprint
    }

    private mutating func change(_ node: Int, _ body: (inout StreamNode) -> Void) {
        measure(node, -1)
        body(&nodes[node])
        measure(node, 1)
    }

    private mutating func removeNode(_ node: Int) {
        measure(node, -1)
        length -= nodes[node].count
        nodes.remove(at: node)
    }

    /// Returns the first node that has an entry whose ID is not less than `id`.
    private func nodeIndex(from id: StreamID) -> Int {
        var low = 0
        var high = nodes.count
        while low < high {
            let middle = (low + high) / 2
            if nodes[middle].newestID < id { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private func find(_ id: StreamID) -> (node: Int, index: Int)? {
        let node = nodeIndex(from: id)
        guard node < nodes.count else { return nil }
        let index = nodes[node].index(from: id)
        return index < nodes[node].count && nodes[node].id(at: index) == id ? (node, index) : nil
    }

    func contains(_ id: StreamID) -> Bool { find(id) != nil }

    /// The entry's fields and values as a RESP array.
    func entry(_ id: StreamID) -> [UInt8]? {
        guard let (node, index) = find(id) else { return nil }
        var reply: [UInt8] = []
        nodes[node].forEach(index..<index + 1) { entry in
            entry.lendReply { reply = [UInt8]($0) }
            return true
        }
        return reply
    }

    /// Removes an entry. Returns false if it does not exist.
    mutating func remove(_ id: StreamID) -> Bool {
        guard let (node, index) = find(id) else { return false }
        remove(index..<(index + 1), of: node)
        if maxDeletedID < id { maxDeletedID = id }
        return true
    }

    private mutating func remove(_ entries: Range<Int>, of node: Int) {
        guard entries.count < nodes[node].count else { return removeNode(node) }
        change(node) { $0.remove(entries) }
        length -= entries.count
    }

    /// Applies the policy to an entry that is about to be removed. Returns false if the entry has to stay.
    mutating func release(_ id: StreamID, _ policy: ReferencePolicy) -> Bool {
        if policy == .delete { for index in groups.indices { self[group: index].acknowledge(id) } }
        return policy != .acknowledged || groups.allSatisfy { $0.lastID >= id && $0.pending.find(id) == nil }
    }

    /// Calls `body` for the entries between two IDs, both included, until it returns false.
    func forEach(from start: StreamID, to end: StreamID, reversed: Bool = false, _ body: (StreamNode.Entry) -> Bool) {
        guard start <= end else { return }
        guard reversed else {
            let first = nodeIndex(from: start)
            for place in first..<nodes.count {
                let node = nodes[place]
                let range = (place == first ? node.index(from: start) : 0)..<node.count
                guard node.forEach(range, { $0.id <= end && body($0) }) else { return }
            }
            return
        }
        for place in stride(from: min(nodeIndex(from: end), nodes.count - 1), through: 0, by: -1) {
            let node = nodes[place]
            let range = 0..<(node.newestID > end ? end.next.map(node.index) ?? node.count : node.count)
            guard node.forEach(range, reversed: true, { $0.id >= start && body($0) }) else { return }
        }
    }

    // MARK: Trimming

    /// How far to trim.
    struct Trim {
        enum Bound {
            case length(Int64)
            case id(StreamID)
        }
        var bound: Bound
        /// Removes whole nodes only (`~`).
        var isApproximate = false
        /// The maximum number of entries to remove; 0: no limit.
        var limit: Int64 = 0
        var policy = ReferencePolicy.keep
    }

    /// Removes entries at the front, and returns how many.
    mutating func trim(_ trim: Trim) -> Int {
        let before = length
        // No variable holds the node itself, so that it changes in place.
        var node = 0
        while node < nodes.count {
            let count = nodes[node].count
            if case .length(let wanted) = trim.bound, length <= wanted { break }
            if trim.limit > 0, before - length + count > trim.limit { break }
            let isWhole =
                switch trim.bound {
                case .length(let wanted): length - count >= wanted
                case .id(let id): nodes[node].lastID < id
                }
            if trim.policy == .keep {
                if isWhole || !trim.isApproximate { remove(0..<excess(of: node, trim.bound), of: node) }
            } else {
                // What a group has not read yet stays, so the unread entries are not searched.
                let first = nodes[node].id(at: 0)
                if trim.policy == .acknowledged, groups.contains(where: { $0.lastID < first }) { break }
                if removeReleased(of: node, trim) < count { node += 1 }
            }
            if !isWhole { break }
        }
        return before - length
    }

    /// The number of a node's entries that are beyond the bound.
    private func excess(of node: Int, _ bound: Trim.Bound) -> Int {
        switch bound {
        case .length(let wanted): min(nodes[node].count, length - Int(wanted))
        case .id(let id): nodes[node].index(from: id)
        }
    }

    /// Trims a node entry by entry, as far as the policy allows. Returns how many entries it has removed.
    private mutating func removeReleased(of node: Int, _ trim: Trim) -> Int {
        let excess = excess(of: node, trim.bound)
        var runs: [Range<Int>] = []
        var count = 0
        for index in 0..<nodes[node].count where count < excess {
            if case .id = trim.bound, index == excess { break }
            guard release(nodes[node].id(at: index), trim.policy) else { continue }
            let start = runs.last?.upperBound == index ? runs.removeLast().lowerBound : index
            runs.append(start..<index + 1)
            count += 1
        }
        for run in runs.reversed() { remove(run, of: node) }
        return count
    }

    // MARK: Groups

    private func groupIndex(_ name: some ByteString) -> Int {
        var low = 0
        var high = groups.count
        while low < high {
            let middle = (low + high) / 2
            if groups[middle].name.lexicographicallyPrecedes(name) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Returns the group's index in `groups`.
    func find(group name: some ByteString) -> Int? {
        let index = groupIndex(name)
        return index < groups.count && groups[index].name.equals(name) ? index : nil
    }

    /// Adds a group. Returns false if there is one with the same name.
    mutating func add(_ group: StreamGroup) -> Bool {
        if find(group: group.name) != nil { return false }
        groups.insert(group, at: groupIndex(group.name))
        groupBytes += group.byteEstimate
        return true
    }

    mutating func removeGroup(_ name: some ByteString) -> Bool {
        guard let index = find(group: name) else { return false }
        groupBytes -= groups.remove(at: index).byteEstimate
        return true
    }

    subscript(group index: Int) -> StreamGroup {
        _read { yield groups[index] }
        _modify {
            groupBytes -= groups[index].byteEstimate
            defer { groupBytes += groups[index].byteEstimate }
            yield &groups[index]
        }
    }

    /// Moves the group on to `id` after a delivery. `id` must be greater than the group's `lastID`.
    mutating func advance(_ group: Int, to id: StreamID, level: UInt16) {
        let last = groups[group].lastID
        // The count only goes on if no entry was trimmed or deleted since the group's last one.
        let isNext =
            level >= FeatureLevel.redis8Commands ? last >= firstEntryID && !mayMiss(from: last) : !mayMiss(from: id)
        if let read = groups[group].entriesRead, isNext {
            groups[group].entriesRead = read &+ 1
        } else if entriesAdded != 0 {
            groups[group].entriesRead = entriesBefore(id)
        }
        groups[group].lastID = id
    }

    /// Moves the group on as if all entries up to `end` had been delivered.
    mutating func advance(_ group: Int, over end: StreamID, level: UInt16) {
        guard let start = groups[group].lastID.next else { return }
        var ids: [StreamID] = []
        forEach(from: start, to: end) { entry in
            ids.append(entry.id)
            return true
        }
        for id in ids { advance(group, to: id, level: level) }
    }

    /// Returns true if XDEL may have removed an entry whose ID is not less than `id`.
    private func mayMiss(from id: StreamID) -> Bool {
        guard length > 0, maxDeletedID != .zero, firstEntryID <= maxDeletedID else { return false }
        return id <= maxDeletedID
    }

    /// Returns how many entries were ever added up to `id`, or nil if that is not known.
    func entriesBefore(_ id: StreamID) -> Int64? {
        if entriesAdded == 0 { return 0 }
        if length == 0, id <= lastID { return entriesAdded }
        if id == lastID { return entriesAdded }
        if id > lastID { return nil }
        guard maxDeletedID == .zero || maxDeletedID < firstEntryID else { return nil }
        if id < firstEntryID { return entriesAdded &- Int64(length) }
        if id == firstEntryID { return entriesAdded &- Int64(length) &+ 1 }
        return nil
    }

    /// Returns how many entries the group has not read, or nil if that is not known.
    func lag(_ group: StreamGroup, level: UInt16) -> Int64? {
        if entriesAdded == 0 { return 0 }
        // The group has read none of the entries that are left, whatever its counter says.
        if level >= FeatureLevel.redis810Commands, length == 0 || max(group.lastID, maxDeletedID) < firstEntryID {
            return Int64(length)
        }
        if let read = group.entriesRead, !mayMiss(from: group.lastID) { return entriesAdded &- read }
        return entriesBefore(group.lastID).map { entriesAdded &- $0 }
    }

    // MARK: Snapshot

    init(nodes: Deque<StreamNode>, groups: [StreamGroup]) {
        self.nodes = nodes
        self.groups = groups
        length = nodes.reduce(0) { $0 + $1.count }
        for node in nodes.indices { measure(node, 1) }
        groupBytes = groups.reduce(0) { $0 + $1.byteEstimate }
    }
}
