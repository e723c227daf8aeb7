import Primitives

/// A handler that keeps its request open for a long time, such as a long poll. See `HTTPRequest.hold`.
protocol HeldRequest: AnyObject {
    /// Does the work that is due, and returns when to call it again.
    func onTimer() -> Instant
    /// The client has read enough of the response for more to be written.
    func becameWritable()
    /// The node is draining, so the response should be completed without further waiting.
    func windUp()
    /// The client has lost its permission.
    func expel()
    /// The request was answered, or its connection has ended.
    func released()
}
