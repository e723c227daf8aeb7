import ClientProtocol
import Primitives

/// Pings a session's client, and closes the session if the client does not answer or stays idle.
///
/// A `Heartbeat` is a ping interval and a timeout. The node has one, and each namespace may have its own. A session
/// chooses among the node's and those of its rooms. It uses the *tightest*: the one that detects a dead connection
/// soonest.
///
/// The session stores this type's state, as `Pings` and `Choice`. Splitting the state in two avoids padding between the
/// session's fields.
struct SessionHeartbeat {
    struct Pings {
        /// When the next ping is due.
        fileprivate var next = Instant.distantFuture
        /// The session is closed unless a pong arrives by this time.
        fileprivate var pongDeadline = Instant.distantFuture
        fileprivate var timer = PingTimer()
    }

    struct Choice {
        /// The index of the namespace whose heartbeat the session uses. -1 means that it uses the node's heartbeat.
        fileprivate var namespace: Int32 = -1
    }

    private let session: ClientSession
    private var edge: ClientEdge { session.edge }

    init(_ session: ClientSession) { self.session = session }

    // MARK: Choosing the intervals

    /// The heartbeat that the session uses.
    var inUse: Heartbeat {
        let namespace = session.heartbeatChoice.namespace
        return (namespace < 0 ? nil : edge.namespaces[namespace].heartbeat) ?? edge.heartbeat
    }

    /// The client has joined a room of this namespace. Switches to the namespace's heartbeat if that is tighter.
    func joined(namespace: Int32) {
        guard let wanted = edge.namespaces[namespace].heartbeat, wanted.isTighter(than: inUse) else { return }
        session.heartbeatChoice.namespace = namespace
        // The tighter interval may make the next ping earlier. The deadline for a pending pong stays the same.
        guard session.pings.next < .distantFuture else { return }
        session.pings.next = min(session.pings.next, edge.now + wanted.pingInterval)
        edge.timers.arm(session.connection, at: session.pings.next)
    }

    /// The client has left a room of this namespace. Chooses again if the session was using that namespace's heartbeat.
    func left(namespace: Int32) {
        if edge.namespaces[namespace].heartbeat == inUse { chooseTightest() }
    }

    /// Chooses the tightest heartbeat afresh, from the node's and those of the session's rooms.
    func chooseTightest() {
        session.heartbeatChoice.namespace = -1
        // `room` is -1 while a subscription is waiting for the broker's answer.
        for membership in session.memberships where membership.room >= 0 { joined(namespace: membership.namespace) }
    }

    // MARK: Pings and pongs

    /// The time from the last answered ping to its pong, rounded up.
    var roundTripMilliseconds: Int? { session.pings.timer.milliseconds }

    /// When to call `handleDue`.
    var nextDeadline: Instant { min(session.pings.next, session.pings.pongDeadline, idleDeadline) }

    private var idleDeadline: Instant { session.idleCode == nil ? .distantFuture : session.connection.idleDeadline }

    /// Schedules the first ping.
    func begin() {
        session.pings.next = edge.timers.firstPing(inUse)
        edge.timers.arm(session.connection, at: min(session.pings.next, idleDeadline))
    }

    /// Sends no more pings, and expects no more pongs.
    func stop() {
        session.pings.next = .distantFuture
        session.pings.pongDeadline = .distantFuture
    }

    /// The client has answered a ping.
    func noteAlive() {
        session.pings.pongDeadline = .distantFuture
        edge.metrics.lastPong = edge.wall
        session.pings.timer.answered(at: edge.now, &edge.metrics.pings[inUse, default: PingStatistics()])
    }

    /// Gives the client a full timeout from now to answer. Called when the node throttles the client, because its pong
    /// may then wait behind unread input.
    func extendPongDeadline() {
        session.pings.pongDeadline = max(session.pings.pongDeadline, edge.now + inUse.pingTimeout)
    }

    /// Sends a ping if one is due. Returns false if it has closed the session instead, because the client is silent.
    func handleDue(at now: Instant) -> Bool {
        if session.pings.pongDeadline <= now {
            edge.metrics.pings[inUse, default: PingStatistics()].timeouts += 1
            session.close(.noPong, waitsForPeer: false)
            return false
        }
        if let idleCode = session.idleCode, session.connection.idleDeadline <= now {
            session.close(Disconnect(code: idleCode, reason: "idle"), waitsForPeer: false)
            return false
        }
        if session.pings.next <= now {
            session.pings.next = now + inUse.pingInterval
            // `idleCode` is nil if the client cannot send anything, as on `/sse`. Such a client owes no pong.
            if session.idleCode != nil {
                session.pings.pongDeadline = min(session.pings.pongDeadline, now + inUse.pingTimeout)
            }
            session.pings.timer.sent(at: now)
            session.dialect?.sendPing()
        }
        return true
    }
}
