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
    /// When it last used its cursor or began to fall behind, in milliseconds since 1970.
    package let since: UInt64

    package init(_ consumer: LaggingConsumer, since: UInt64) {
        let parts = ConsumerName.parts(of: consumer.id.name)
        room = consumer.id.room.description
        cursor = String(decoding: parts.name.prefix(255), as: UTF8.self)
        user = String(decoding: parts.user.prefix(255), as: UTF8.self)
        lag = consumer.lag
        self.since = since
    }
}
