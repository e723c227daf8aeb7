import Primitives
import Rooms

/// A consumer with a named cursor that has left a message waiting for longer than `slo.consumer_idle` allows, as
/// `/status` reports it. `ConsumerJudge` decides which consumers are stalled.
package struct StalledConsumer: Codable, Equatable, Sendable {
    package let room: String
    package let cursor: String
    /// The user whom the cursor belongs to. Empty if users share the cursor, or if it is an anonymous client's.
    package let user: String
    /// The number of messages that wait for the consumer.
    package let lag: UInt64
    /// When the consumer last used its cursor or began to fall behind, whichever is earlier, in milliseconds since
    /// 1970. The earlier time counts, so that a consumer is reported if it is idle, and also if it is active but slow.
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
