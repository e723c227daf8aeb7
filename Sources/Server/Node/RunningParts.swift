/// The parts of a node that are running. They are stopped when the node stops, or when a later part fails to start.
struct RunningParts {
    /// In the order in which the parts are stopped, which is almost the reverse of the order in which they start.
    enum Part: Int, CaseIterable {
        /// Stops first, so that other nodes send no more clients here.
        case gossip
        case outboxes
        case listeners
        /// Stops after the clients have gone, so that operators can watch the drain.
        case admin
        /// The tasks that look in Redis for a takeover or for revocations.
        case fence
        /// The connections to an external Redis, in Redis mode.
        case redis
        case region
        case mesh
        case log
        /// Stops last, because all other parts run on the loops.
        case loops
    }

    private var running: [(part: Part, stop: @Sendable () async -> Void)] = []

    mutating func add(_ part: Part, stop: @escaping @Sendable () async -> Void) {
        precondition(!running.contains { $0.part == part }, "\(part) runs already")
        running.append((part, stop))
    }

    /// Stops all running parts, one after the other.
    mutating func stop() async {
        let ending = running.sorted { $0.part.rawValue < $1.part.rawValue }
        running = []
        for row in ending { await row.stop() }
    }
}
