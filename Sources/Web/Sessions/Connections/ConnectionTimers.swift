import Primitives

/// Calls `ClientConnection.onTimer` when a connection's next deadline is due: a ping, a timeout or a token's expiry.
final class ConnectionTimers {
    private static let longestWait = Interval.seconds(50)
    private static let timeoutsPerTick = 256
    private static let granularity = Interval.milliseconds(50)
    private static let smallestBatch = 16

    private let context: EdgeContext
    private let connections: ConnectionRegistry
    private var wheel: TimerWheel
    private var lastTick: Instant
    /// After the event loop was paused (for example by the migration of a virtual machine), no client counts as late
    /// until this time, because its data is still waiting to be read.
    private var catchUpEnd = Instant.zero
    private var due: [TimerWheel.Entry] = []
    /// The size of `due` when it last grew.
    private var wave = 0

    init(context: EdgeContext, connections: ConnectionRegistry) {
        self.context = context
        self.connections = connections
        wheel = TimerWheel(granularity: ConnectionTimers.granularity, now: context.loop.now)
        lastTick = context.loop.now
    }

    func fireDue() {
        let now = context.now
        if lastTick + .seconds(1) < now { catchUpEnd = now + .seconds(1) }
        let isCatchingUp = now < catchUpEnd
        let batch = advance(to: now)
        // Thousands of tokens or pongs may be overdue at once. Those beyond the limit wait for the next tick.
        let fewestSessions = context.metrics.activeSessions - ConnectionTimers.timeoutsPerTick
        var checked = 0
        for entry in due.prefix(batch) {
            guard context.metrics.activeSessions > fewestSessions else { break }
            checked += 1
            guard let connection = connections[entry], connection.armed <= now else { continue }
            connection.armed = .distantFuture
            let next = isCatchingUp ? catchUpEnd : connection.onTimer()
            if next < .distantFuture { arm(connection, at: next) }
        }
        due.removeFirst(checked)
    }

    /// Returns how many of the due connections to check in this tick. Those of one slot are spread over the time until
    /// the next, because hundreds of pings and their pongs at once would hold up messages for milliseconds.
    private func advance(to now: Instant) -> Int {
        let (waiting, elapsed) = (due.count, min(now - lastTick, ConnectionTimers.granularity))
        lastTick = now
        wheel.advance(to: now, due: &due)
        if due.count > waiting { wave = due.count }
        let share = wave * Int(elapsed.nanoseconds) / Int(ConnectionTimers.granularity.nanoseconds)
        return max(ConnectionTimers.smallestBatch, share + 1)
    }

    /// Makes the wheel check the connection at the deadline, or earlier.
    func arm(_ connection: ClientConnection, at deadline: Instant) {
        guard deadline < .distantFuture else { return }
        // The wheel's range is limited. A later deadline is armed again when this check fires.
        let check = min(deadline, context.now + ConnectionTimers.longestWait)
        guard check < connection.armed else { return }
        connection.armed = check
        wheel.arm(connection.entry, at: check)
    }

    /// Returns a random time in the second half of the first interval, so that clients that connected together are not
    /// all pinged at once.
    func firstPing(_ heartbeat: Heartbeat) -> Instant {
        let half = heartbeat.pingInterval.nanoseconds / 2
        return context.now + Interval(nanoseconds: half + context.random.below(max(1, half)))
    }
}
