import Rooms

/// A hub's output during a takeover from Redis, in addition to its `requests` to the relays.
package struct TakeoverWork: Sendable {
    /// The requests to send to Redis.
    package var requests: [RoomRequest] = []
    /// The outcomes of `Hub.store`.
    package var outcomes: [(number: UInt64, result: Result<PublishOutcome, RequestError>)] = []

    package var isEmpty: Bool { requests.isEmpty && outcomes.isEmpty }
}
