/// Moves the clients of an edge off a draining node, a few at a time.
final class ClientDrain {
    private let connections: ConnectionRegistry
    /// Sessions that a drain has asked to leave, and that still wait for replies or output.
    private var leaving: [ClientSession] = []
    /// The next connection that a drain will ask to leave.
    private var nextToLeave = 0

    init(connections: ConnectionRegistry) {
        self.connections = connections
    }

    /// Starts over at the first connection, because clients may have connected since an earlier drain.
    func restart() { nextToLeave = 0 }

    /// Asks up to `count` more sessions to leave, and returns how many it asked.
    func move(_ count: Int) -> Int {
        var asked = 0
        while asked < count, nextToLeave < connections.slots.count {
            if let connection = connections.slots[nextToLeave], connection.admission != .refused,
                let session = connection.beginLeaving()
            {
                asked += 1
                leaving.append(session)
            }
            nextToLeave += 1
        }
        closeFinished()
        return asked
    }

    /// Closes the leaving sessions that have received all their replies and output.
    func closeFinished() {
        guard !leaving.isEmpty else { return }
        var waiting: [ClientSession] = []
        swap(&waiting, &leaving)
        waiting.removeAll { $0.leaveWhenDone() }
        leaving = waiting + leaving
    }

    /// Returns how many clients were interrupted.
    func cut() -> Int {
        var count = 0
        for case let connection? in connections.slots where connection.cutOff() { count += 1 }
        leaving = []
        return count
    }
}
