import Primitives

/// The current state of a shard's sessions. It is gathered for each scrape, so that deliveries need no bookkeeping.
///
/// It is taken in steps, between which the shard serves its clients. Sessions that come or go meanwhile may be missed.
package struct SessionCensus: Sendable {
    package struct Group: Sendable {
        package private(set) var sessions = 0
        package private(set) var congested = 0
        package private(set) var queuedBytes = 0

        fileprivate mutating func add(lag: Int, isCongested: Bool) {
            sessions += 1
            queuedBytes += lag
            if isCongested { congested += 1 }
        }
    }

    package static let transports = ["websocket", "sse", "http_stream"]
    /// Each sampled socket costs a system call.
    private static let sampleSize = 256
    private static let slotsPerStep = 128

    package private(set) var byTransport: [String: Int] = [:]
    package private(set) var byHeartbeat: [Heartbeat: Group] = [:]
    /// The unsent bytes of each session.
    package private(set) var queues: [Int] = []
    /// The kernel's send queues of evenly spaced sessions, and of the one that is furthest behind.
    package private(set) var sendQueues: [Int] = []
    package let closesInLastMinute: Int

    private var remaining: Range<UInt32>
    private let spacing: Int
    private var slowest: (slot: UInt32, lag: Int)?

    package init(of edge: ClientEdge) {
        closesInLastMinute = edge.metrics.turnover.closesInLastMinute(at: edge.now)
        remaining = edge.sessions.slots
        spacing = edge.metrics.activeSessions / SessionCensus.sampleSize + 1
        queues.reserveCapacity(edge.metrics.activeSessions)
    }

    /// Counts some more sessions. Returns false once the census is complete.
    package mutating func step(_ edge: ClientEdge) -> Bool {
        for slot in remaining.prefix(SessionCensus.slotsPerStep) {
            if let session = edge.sessions[slot: slot] { count(session, in: slot) }
        }
        remaining = remaining.dropFirst(SessionCensus.slotsPerStep)
        guard remaining.isEmpty else { return true }
        if spacing > 1, let slot = slowest.take()?.slot, let session = edge.sessions[slot: slot] { sample(session) }
        return false
    }

    private mutating func count(_ session: ClientSession, in slot: UInt32) {
        let lag = session.lag
        if lag > slowest?.lag ?? 0 { slowest = (slot, lag) }
        if queues.count.isMultiple(of: spacing) { sample(session) }
        queues.append(lag)
        byTransport[session.form.framing.transportName, default: 0] += 1
        byHeartbeat[session.heartbeat.inUse, default: Group()].add(
            lag: lag,
            isCongested: !session.connection.isWritable
        )
    }

    private mutating func sample(_ session: ClientSession) {
        sendQueues.append(session.connection.stream.sendQueueBytes)
    }
}
