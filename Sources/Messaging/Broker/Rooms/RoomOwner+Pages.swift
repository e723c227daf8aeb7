import Hubs
import PeerProtocol
import Primitives
import Rooms

/// The queries that an owner answers from the state of its rooms.
extension RoomOwner {
    private var readTime: Timestamp { max(withState { $0.now }, context.wall) }

    /// Sends the page that a query asks for, and returns the units of work.
    func sendPage(for query: ChannelQuery, token: UInt64, to node: NodeID) -> Int {
        let (reply, units): (ChannelReply, Int)
        switch query {
        case .scheduled(let room, let place, let limit):
            (reply, units) = (.scheduled(withState { $0.scheduled(in: room, after: place, limit: limit) }), 1)
        case .table(let query):
            let page = withState { [readTime] in $0.page(query, at: readTime) }
            (reply, units) = (.table(page), WorkBudget.units(replying: page.publications))
        case .unread(let query):
            let page = page(query)
            (reply, units) = (.unread(page), 1 + page.counts.count / 4)
        case .names, .counts, .patterns: preconditionFailure("`SubscriberQueries` answers these")
        }
        context.send(.channelReply(partition, token: token, reply), to: node)
        return units
    }

    /// Right after a failover, the members of nodes that have yet to report are missing. Waiting for a node that has
    /// died would hold up the counts for seconds.
    func page(_ query: UnreadQuery) -> UnreadPage {
        var page = withState { [readTime] in $0.page(query, at: readTime) }
        guard let presence else { return page }
        let names = if case .named(let names) = query.rooms { names } else { page.names }
        for row in names.indices {
            (page.counts[row].clients, page.counts[row].users) = presence.counts(in: names[row])
        }
        return page
    }
}
