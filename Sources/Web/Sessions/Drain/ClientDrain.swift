import Primitives

/// Moves the clients of an edge off a node that is draining or cut off, a few at a time.
final class ClientDrain {
    /// How long a stranded session waits for its replies. Those that need an owner would only be timeouts.
    private static let strandedPatience = Interval.milliseconds(500)

    private let context: EdgeContext
    private let connections: ConnectionRegistry
    /// Sessions that were asked to leave, and that still wait for replies or output.
    private var leaving: [(session: ClientSession, deadline: Instant)] = []
    /// The next connection that a drain will ask to leave.
    private var nextToLeave = 0

    init(context: EdgeContext, connections: ConnectionRegistry) {
        self.context = context
        self.connections = connections
    }

    /// Starts over at the first connection, because clients may have connected since an earlier drain.
    func restart() { nextToLeave = 0 }

    /// Asks up to `count` more sessions to leave, and returns how many it asked.
    func move(_ count: Int) -> Int {
        var asked = 0
        while asked < count, nextToLeave < connections.slots.count {
            if let connection = connections.slots[nextToLeave], connection.admission != .refused,
                connection.admission != .passing,
                let session = connection.beginLeaving()
            {
                asked += 1
                leaving.append((session, .distantFuture))
            }
            nextToLeave += 1
        }
        closeFinished()
        return asked
    }

    /// Lets all HTTP connections end. Returns how many still may have a request to answer.
    func finishRequests() -> Int {
        connections.slots.count { $0?.admission == .passing && $0?.finishRequest() == true }
    }

    /// Asks a session to leave because the node is cut off from one of its stored rooms.
    func move(stranded session: ClientSession, acceptsLoss: Bool) {
        guard !session.phase.isLeaving, acceptsLoss || session.losesNothingByReconnecting,
            session.connection.beginLeaving() != nil
        else { return }
        leaving.append((session, context.now + ClientDrain.strandedPatience))
    }

    /// Closes the leaving sessions that have received all their replies and output, or may wait no longer.
    func closeFinished() {
        guard !leaving.isEmpty else { return }
        var waiting: [(session: ClientSession, deadline: Instant)] = []
        swap(&waiting, &leaving)
        waiting.removeAll { $0.session.leaveWhenDone(isOverdue: $0.deadline <= context.now) }
        leaving = waiting + leaving
    }

    /// Returns how many clients were interrupted.
    func cut() -> Int {
        var count = 0
        for case let connection? in connections.slots where connection.admission != .passing && connection.cutOff() {
            count += 1
        }
        leaving = []
        return count
    }
}
