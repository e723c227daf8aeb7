import Primitives

/// Chooses the moment at which a drain closes a connection.
///
/// Client libraries reconnect silently if they find their idle connection closed, and workers expect a blocked command
/// to be cut off. A command that is on its way when the connection closes fails, and RQ exits after that. The
/// connection is therefore served until it blocks or falls silent.
struct Departure {
    /// A client that has sent nothing for this long after its last reply is not in the middle of a job.
    private static let silence = Interval.milliseconds(100)
    static let timeout = Interval.seconds(5)

    private let timeout: Interval
    /// After this time, a busy connection is closed between two commands.
    private let deadline: Instant
    private var lastBusy = Instant.zero
    private var endedTicket: UInt64?

    init(at now: Instant, within timeout: Interval) {
        self.timeout = timeout
        deadline = now + timeout
    }

    func isOverdue(at now: Instant) -> Bool { now >= deadline }

    mutating func noteBusy(at time: Instant) { lastBusy = max(lastBusy, time) }

    /// Ever shorter pauses count as the deadline nears, so that a busy client leaves in one of its longest.
    func isSilent(at now: Instant) -> Bool {
        let left = (max(now, deadline) - now).milliseconds
        return now - lastBusy >= .milliseconds(Departure.silence.milliseconds * left / max(1, timeout.milliseconds))
    }

    /// Returns true the first time for each blocked command.
    mutating func endsWait(_ ticket: UInt64) -> Bool { exchange(&endedTicket, with: ticket) != ticket }
}
