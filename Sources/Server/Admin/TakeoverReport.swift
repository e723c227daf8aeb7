import FoundationEssentials

/// How far the takeover of the rooms from Redis is: the answer to `/takeover`.
package struct TakeoverReport: Codable, Sendable, Equatable {
    package enum State: String, Codable, Sendable {
        /// The rooms are in Redis, and this node does not copy them.
        case redis
        case copying
        /// Guaranteed publishes wait while the rest is copied.
        case paused
        /// The rooms are the cluster's.
        case done
    }

    package var state: State
    /// Of the last pass over the rooms.
    package var rooms = 0
    package var consumers = 0
    /// Of all passes.
    package var messages = 0
    package var pauseMilliseconds: Int?
    /// Why the last attempt at this node was given up.
    package var failure: String?

    package init(state: State) { self.state = state }

    package func json() -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return (try? encoder.encode(self)).map { String(decoding: $0, as: UTF8.self) } ?? "{}"
    }

    package init(json: [UInt8]) throws { self = try JSONDecoder().decode(TakeoverReport.self, from: Data(json)) }
}
