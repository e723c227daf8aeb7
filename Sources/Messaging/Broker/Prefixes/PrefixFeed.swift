import PeerProtocol
import Primitives
import Rooms

/// What an owner tells the subscribers of prefixes besides messages: that a read marker has moved, and that they have
/// missed something. They have no positions, so they cannot notice that themselves.
struct PrefixFeed {
    private var marked: [(room: RoomName, user: UserKey)] = []
    /// The nodes to tell at the next tick.
    private var behind: [NodeID] = []

    var hasMarkers: Bool { !marked.isEmpty }
    var needsTick: Bool { !behind.isEmpty }

    mutating func noteMarker(of user: UserKey, in room: RoomName, _ audience: Audience) {
        if audience.mayBeUnderPrefix(room) { marked.append((room, user)) }
    }

    /// The node has not been sent something.
    mutating func noteLoss(at node: NodeID, _ audience: Audience) {
        if !behind.contains(node), audience.nodesWithPrefixes.contains(node) { behind.append(node) }
    }

    /// Returns the markers that have moved. Send them after the messages of the same entries, which they count.
    mutating func takeMarkers() -> [(room: RoomName, user: UserKey)] { exchange(&marked, with: []) }

    mutating func takeNodesBehind() -> [NodeID] { exchange(&behind, with: []) }
}

extension RoomOwner {
    func sendMarkers() {
        for (room, user) in prefixFeed.takeMarkers() {
            let page = page(UnreadQuery(user: user, rooms: .named([room]), countsByTags: true))
            let summary = RoomSummary(room: room, page.counts[0], byTags: page.byTags[0])
            for node in audience.nodes(withPrefixOf: room) {
                sendNotingLoss(.marked(partition, user, summary), to: node)
            }
        }
    }

    func sendNotingLoss(_ message: PeerMessage, to node: NodeID) {
        let shed = context.counters.messagesShed
        context.send(message, to: node)
        if context.counters.messagesShed != shed { prefixFeed.noteLoss(at: node, audience) }
    }

    func announceLosses() {
        for node in prefixFeed.takeNodesBehind() { context.send(.prefixesMissed(partition), to: node) }
    }
}
