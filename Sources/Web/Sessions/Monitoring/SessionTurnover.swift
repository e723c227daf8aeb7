import ClientProtocol
import Primitives

/// Why a client has to reconnect. Only the node that loses the client knows this.
package enum ReconnectCause: CaseIterable, Sendable {
    case deploy, network, broker, slow, token, other

    /// Nil if the client is told to stay away.
    init?(_ disconnect: Disconnect) {
        switch disconnect.code {
        // The numbers are WebSocket's "service restart", "internal error" and "try again later".
        case Disconnect.shutdown.code, 1012: self = .deploy
        case Disconnect.serverError.code, Disconnect.insufficientState.code, 1011, 1013: self = .broker
        case Disconnect.noPong.code, Disconnect.writeError.code: self = .network
        case Disconnect.slow.code: self = .slow
        case Disconnect.expired.code, Disconnect.subscriptionExpired.code: self = .token
        case _ where disconnect.reconnects: self = .other
        default: return nil
        }
    }
}

/// Counts the sessions that have closed: by cause, and within the last minute.
package struct SessionTurnover: Sendable {
    private static let window: UInt64 = 60

    package private(set) var reconnects: [ReconnectCause: UInt64] = [:]
    /// A ring, indexed by the second.
    private var recent = [(second: UInt64, count: Int)](repeating: (0, 0), count: Int(SessionTurnover.window))

    /// - Parameter cause: nil if the client is not expected back.
    mutating func recordClose(_ cause: ReconnectCause?, at now: Instant) {
        if let cause { reconnects[cause, default: 0] += 1 }
        // A rolling restart is not churn.
        guard cause != .deploy else { return }
        let second = now.nanoseconds / 1_000_000_000
        let index = Int(second % SessionTurnover.window)
        recent[index] = (second, recent[index].second == second ? recent[index].count + 1 : 1)
    }

    func closesInLastMinute(at now: Instant) -> Int {
        let second = now.nanoseconds / 1_000_000_000
        return recent.reduce(0) { $1.second + SessionTurnover.window > second ? $0 + $1.count : $0 }
    }
}
