import Primitives
import Rooms

/// A named consumer that has exceeded `slo.consumer_idle`, as in `/status`.
package struct StalledConsumer: Codable, Equatable, Sendable {
    package let room: String
    package let cursor: String
    /// Empty if the cursor is shared, or a guest's.
    package let user: String
    /// The number of messages that wait for it.
    package let lag: UInt64
    /// When it last used its cursor, in milliseconds since 1970.
    package let since: UInt64

    package init(_ consumer: IdleConsumer, lag: UInt64) {
        let parts = ConsumerName.parts(of: consumer.name)
        room = consumer.room.description
        cursor = String(decoding: parts.name.prefix(255), as: UTF8.self)
        user = String(decoding: parts.user.prefix(255), as: UTF8.self)
        self.lag = lag
        since = consumer.since
    }
}
