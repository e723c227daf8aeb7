/// The progress of the takeover from Redis: the answer to `/takeover`.
package struct TakeoverReport: AdminReport, Sendable, Equatable {
    package enum State: String, Codable, Sendable {
        /// The rooms are in Redis, and this node does not copy them.
        case redis
        case copying
        /// Guaranteed publishes wait while the rest is copied.
        case paused
        /// The cluster has taken over the rooms.
        case done
    }

    package var state: State
    /// Counted in the last pass over the rooms.
    package var rooms = 0
    package var consumers = 0
    /// Counted across all passes.
    package var messages = 0
    package var pauseMilliseconds: Int?
    /// Why the last attempt at this node was aborted.
    package var failure: String?

    package init(state: State) { self.state = state }
}
