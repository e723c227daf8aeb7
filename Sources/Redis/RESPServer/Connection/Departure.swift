import Primitives

/// Chooses the moment at which a draining node closes a Redis client's connection.
///
/// Client libraries reconnect silently if they find their idle connection closed, and the workers of job queues expect
/// a blocked command to be cut off. But a command that is on its way when the connection closes fails, and a worker of
/// RQ, the Python job queue, then exits. The connection is therefore served until its client sends a blocking command
/// or falls silent, or until the deadline.
struct Departure {
    /// The longest time until the deadline. Together with the default `drain.delay` of 5 s, it is less than the 10 s
    /// after which Docker kills a container.
    static let timeoutMax = Interval.seconds(4)

    /// After this time, a busy connection is closed between two commands.
    private var deadline: Instant
    private var lastBusy = Instant.zero
    /// Identifies the last blocked command for which `shouldUnblock` has returned true.
    private var endedTicket: UInt64?

    init(at now: Instant, within timeout: Interval) { deadline = now + min(timeout, Departure.timeoutMax) }

    /// Moves the deadline to now. Called when the client sends a blocking command.
    mutating func end(at now: Instant) { deadline = now }

    func isOverdue(at now: Instant) -> Bool { now >= deadline }

    mutating func noteBusy(at time: Instant) { lastBusy = max(lastBusy, time) }

    /// Whether the client has been silent for a quarter of the time left until the deadline. The required silence
    /// starts at up to a second, which is longer than a worker needs for most jobs. It shrinks as the deadline nears,
    /// so that a busy client is disconnected in one of its longest pauses.
    func isSilent(at now: Instant) -> Bool { (now - lastBusy) * 4 >= max(now, deadline) - now }

    /// Whether the caller should unblock the blocked command that `ticket` identifies. True only the first time for
    /// each command.
    mutating func shouldUnblock(_ ticket: UInt64) -> Bool { exchange(&endedTicket, with: ticket) != ticket }
}
