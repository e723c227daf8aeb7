import Primitives
import Rooms

/// The answer to `/room/consumers`: how far the named cursors of a room have got.
package struct ConsumerList: AdminReport, Sendable {
    /// What a node asks the room's owner.
    package struct Query: AdminReport, Equatable, Sendable {
        package let room: String
        /// Only the cursors with this name. Empty: all.
        package let cursor: String
        /// Only the cursors of this user. Empty: all.
        package let user: String

        /// The request for the room's owner.
        package var request: AdminRequest {
            AdminRequest(isPost: true, target: AdminDispatcher.consumers, body: Array(json().utf8))
        }
    }

    struct Consumer: Codable, Sendable {
        let cursor: String
        /// Empty if the cursor is shared, a guest's or the node's own.
        let user: String
        let offset: UInt64
        let lag: UInt64
        let attempts: Int
    }

    private static let limit = 100

    /// Those that lag most come first.
    let consumers: [Consumer]
    /// How many match, including those beyond the limit.
    let total: Int

    package init(_ all: [ConsumerProgress], matching query: Query) {
        let (cursor, user): ([UInt8], [UInt8]) = (Array(query.cursor.utf8), Array(query.user.utf8))
        let matches: [ConsumerProgress] = all.filter { (one: ConsumerProgress) -> Bool in
            let parts = ConsumerName.parts(of: one.name)
            return (cursor.isEmpty || parts.name == cursor) && (user.isEmpty || parts.user == user)
        }
        let sorted: [ConsumerProgress] = matches.sorted { $0.lag > $1.lag }
        total = sorted.count
        consumers = sorted.prefix(ConsumerList.limit).map { (one: ConsumerProgress) -> Consumer in
            let parts = ConsumerName.parts(of: one.name)
            return Consumer(
                cursor: String(decoding: parts.name, as: UTF8.self),
                user: String(decoding: parts.user, as: UTF8.self),
                offset: one.offset,
                lag: one.lag,
                attempts: one.attempts
            )
        }
    }
}
