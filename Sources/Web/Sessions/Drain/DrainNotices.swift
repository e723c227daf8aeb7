import Hubs

/// The WebSocket clients whose publishes were refused because too much was in flight. Each is notified once when it may
/// resume.
struct DrainNotices {
    private var waiting: Set<SessionID> = []

    var isEmpty: Bool { waiting.isEmpty }

    mutating func noteRefusal(of session: SessionID) { waiting.insert(session) }

    mutating func forget(_ session: SessionID) { if !waiting.isEmpty { waiting.remove(session) } }

    /// Returns the clients to notify on this tick. If thousands resumed at once, they would be refused again.
    mutating func takeNext() -> [SessionID] {
        let next = Array(waiting.sorted { $0.slot < $1.slot }.prefix(256))
        waiting.subtract(next)
        return next
    }
}
