import Primitives

/// Chooses the moment at which a drain closes a connection.
///
/// Client libraries reconnect silently if they find their idle connection closed, and workers expect a blocked command
/// to be cut off. A command that is on its way when the connection closes fails, and RQ exits after that. The
/// connection is therefore served until it sends a blocking command or falls silent.
struct Departure {
    /// Together with the default `drain.delay`, this is less than the 10 s after which Docker kills a container.
    static let timeoutMax = Interval.seconds(4)

    /// After this time, a busy connection is closed between two commands.
    private var deadline: Instant
    private var lastBusy = Instant.zero
    private var endedTicket: UInt64?

    init(at now: Instant, within timeout: Interval) { deadline = now + min(timeout, Departure.timeoutMax) }

    mutating func end(at now: Instant) { deadline = now }

    func isOverdue(at now: Instant) -> Bool { now >= deadline }

    mutating func noteBusy(at time: Instant) { lastBusy = max(lastBusy, time) }

    /// Whether the client has been silent for a quarter of the time left until the deadline. That is at most a second,
    /// which outlasts most of a worker's jobs. The required silence shrinks as the deadline nears, so that a busy
    /// client is disconnected in one of its longest pauses.
    func isSilent(at now: Instant) -> Bool { (now - lastBusy) * 4 >= max(now, deadline) - now }

    /// Returns true the first time for each blocked command.
    mutating func endsWait(_ ticket: UInt64) -> Bool { exchange(&endedTicket, with: ticket) != ticket }
}
