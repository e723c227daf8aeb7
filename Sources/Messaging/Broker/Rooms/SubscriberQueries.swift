import Primitives
import Rooms

/// Answers the questions of `PUBSUB` about a partition's subscribers, once the nodes have registered those.
struct SubscriberQueries {
    private var waiting: [(query: ChannelQuery, token: UInt64, node: NodeID)] = []

    var isEmpty: Bool { waiting.isEmpty }

    /// The relay asks again if there is no space.
    mutating func add(_ query: ChannelQuery, token: UInt64, from node: NodeID, limit: Int) {
        if waiting.count < limit { waiting.append((query, token, node)) }
    }

    mutating func takeAnswers(_ audience: Audience) -> [(reply: ChannelReply, token: UInt64, node: NodeID)] {
        exchange(&waiting, with: []).map { query, token, node in
            switch query {
            case .names(let glob): (.names(audience.rooms(matching: glob)), token, node)
            case .counts(let rooms): (.counts(rooms.map { audience.subscribers(of: $0) }), token, node)
            case .patterns: (.patterns(audience.allPatterns), token, node)
            case .scheduled, .table, .unread: preconditionFailure("these are not about subscribers")
            }
        }
    }
}
