import PeerProtocol
import Primitives
import Rooms

/// The subscribers of a partition's rooms in the whole cluster: exact counts per node and room, and the patterns that
/// clients of each node have subscribed to.
///
/// This is soft state of the partition's owner. Relays register everything again with each new owner.
final class Audience {
    /// The nodes that get a room's messages. It shares the room's registrations, and so needs no allocation.
    struct Nodes: RandomAccessCollection {
        fileprivate var rows: ShortList<Listeners>

        var startIndex: Int { 0 }
        var endIndex: Int { rows.count }
        subscript(index: Int) -> NodeID { rows[index].node }
    }

    fileprivate struct Listeners {
        var node: NodeID
        var subscribers: UInt32
        /// See `FetchRequest.onlyListens`.
        var onlyListens: Bool
        /// False from the loss of the node's link until the node registers the room again.
        var isConfirmed = true
    }

    /// Patterns are compared with the names that Redis clients know.
    private let names: ChannelNames
    private var rooms: [RoomName: ShortList<Listeners>] = [:]
    /// Sorted by node.
    private var patterns: [(node: NodeID, version: UInt64, list: PatternList)] = []
    /// The nodes that may have unconfirmed registrations.
    private var distrusted: Set<NodeID> = []
    /// The nodes that have not sent their patterns again since their links were lost.
    private var unconfirmedPatterns: Set<NodeID> = []

    init(_ names: ChannelNames = ChannelNames()) { self.names = names }

    var roomNames: Dictionary<RoomName, some Any>.Keys { rooms.keys }

    /// Whether only the rooms that pass `mayBeUnderPrefix` have subscribers.
    var hasOnlyPrefixes: Bool { rooms.isEmpty && !hasPatterns }
    private var hasPatterns: Bool { patterns.indices.contains { !patterns[$0].list.rows.isEmpty } }

    /// The nodes that subscribe to any prefix.
    var nodesWithPrefixes: [NodeID] { patterns.filter { !$0.list.prefixes.isEmpty }.map(\.node) }

    var mayHavePrefixes: Bool { !patterns.isEmpty }

    /// `nodes(withPrefixOf:)` knows for sure.
    func mayBeUnderPrefix(_ room: RoomName) -> Bool {
        for row in patterns.indices where patterns[row].list.prefixes.mayMatch(room) { return true }
        return false
    }

    func nodes(withPrefixOf room: RoomName) -> [NodeID] {
        mayBeUnderPrefix(room) && !room.isHidden ? patterns.filter { $0.list.prefixes.matches(room) }.map(\.node) : []
    }

    func hasListeners(_ room: RoomName) -> Bool { rooms.index(forKey: room) != nil }

    /// Whether any of the room's subscribers may have a position.
    func hasPositions(in room: RoomName) -> Bool { rooms[room]?.contains { !$0.onlyListens } ?? false }

    /// Returns the nodes that a message of the room is sent to, and the total number of subscribers there. Those of
    /// prefixes do not count, because they may not be allowed to read the room.
    func listeners(to room: RoomName) -> (nodes: Nodes, receivers: Int) {
        var nodes = Nodes(rows: rooms[room] ?? ShortList())
        var receivers = 0
        for row in nodes.rows.indices { receivers += Int(nodes.rows[row].subscribers) }
        guard !patterns.isEmpty else { return (nodes, receivers) }
        for node in self.nodes(withPrefixOf: room) where !nodes.contains(node) {
            nodes.rows.append(Listeners(node: node, subscribers: 0, onlyListens: true))
        }
        guard hasPatterns, !room.isHidden else { return (nodes, receivers) }
        let channel = names.channel(of: room)
        for (node, _, patterns) in patterns {
            var isMatch = false
            for row in patterns.rows where row.pattern.matches(channel) {
                isMatch = true
                receivers += Int(row.count)
            }
            guard isMatch, !nodes.contains(node) else { continue }
            nodes.rows.append(Listeners(node: node, subscribers: 0, onlyListens: true))
        }
        return (nodes, receivers)
    }

    // MARK: Registrations

    func register(_ node: NodeID, in room: RoomName, subscribers: UInt32, onlyListens: Bool = false) {
        let listeners = Listeners(node: node, subscribers: subscribers, onlyListens: onlyListens)
        func place(in rows: inout ShortList<Listeners>) {
            if let row = rows.firstIndex(where: { $0.node == node }) {
                rows[row] = listeners
            } else {
                rows.append(listeners)
            }
        }
        place(in: &rooms[room.compacted(), default: ShortList()])
    }

    /// Ignores rooms that the node has not registered. Otherwise a count that arrives after the node has left the room
    /// would add the room again.
    func count(_ node: NodeID, in room: RoomName, subscribers: UInt32) {
        guard let known = rooms[room]?.first(where: { $0.node == node }) else { return }
        register(node, in: room, subscribers: subscribers, onlyListens: known.onlyListens)
    }

    /// Returns true if the room has no listeners left.
    func remove(_ node: NodeID, from room: RoomName) -> Bool {
        guard let index = rooms.index(forKey: room) else { return false }
        guard rooms.values[index].contains(where: { $0.node != node }) else {
            rooms.remove(at: index)
            return true
        }
        rooms.values[index].removeAll { $0.node == node }
        return false
    }

    /// The node's link is lost. Its subscribers still count, because a link that was only reset is back in a moment.
    func distrust(_ node: NodeID) {
        rooms = rooms.mapValues { rows in
            var rows = rows
            for row in rows.indices where rows[row].node == node { rows[row].isConfirmed = false }
            return rows
        }
        unconfirmedPatterns.insert(node)
        distrusted.insert(node)
    }

    /// Removes what the node has not registered again since `distrust`.
    func removeUnconfirmed(of node: NodeID) {
        guard distrusted.remove(node) != nil else { return }
        rooms = rooms.compactMapValues { rows in
            var kept = rows
            kept.removeAll { $0.node == node && !$0.isConfirmed }
            return kept.isEmpty ? nil : kept
        }
        if unconfirmedPatterns.remove(node) != nil { patterns.removeAll { $0.node == node } }
    }

    /// Replaces all patterns of the node.
    func setPatterns(_ counts: [PatternCount], of node: NodeID) {
        setPatterns(PatternList(counts), version: 0, of: node)
    }

    private func setPatterns(_ list: PatternList, version: UInt64, of node: NodeID) {
        unconfirmedPatterns.remove(node)
        patterns.removeAll { $0.node == node }
        guard !list.isEmpty || version > 0 else { return }
        patterns.append((node, version, list))
        patterns.sort { $0.node < $1.node }
    }

    /// Returns false if the changes were made to another list than the one here.
    func changePatterns(_ changes: PatternChanges, of node: NodeID) -> Bool {
        if changes.former == 0 {
            setPatterns(PatternList(changes.counts), version: changes.version, of: node)
            return true
        }
        guard let row = patterns.firstIndex(where: { $0.node == node && $0.version == changes.former }) else {
            return false
        }
        patterns[row].version = changes.version
        for count in changes.counts { patterns[row].list.set(count) }
        return true
    }

    // MARK: Queries

    /// The rooms with subscribers whose channels match.
    func rooms(matching glob: Glob?) -> [RoomName] {
        var names: [RoomName] = []
        for (room, rows) in rooms
        where rows.contains(where: { $0.subscribers > 0 }) && glob?.matches(self.names.channel(of: room)) != false {
            names.append(room)
        }
        return names.sorted(by: RoomName.precedes)
    }

    func subscribers(of room: RoomName) -> UInt64 { rooms[room]?.reduce(0) { $0 + UInt64($1.subscribers) } ?? 0 }

    /// Each pattern of any node, once.
    var allPatterns: [Glob] {
        var globs: [Glob] = []
        var seen: Set<Glob> = []
        for (_, _, patterns) in patterns {
            for row in patterns.rows where seen.insert(row.pattern).inserted { globs.append(row.pattern) }
        }
        return globs
    }
}
