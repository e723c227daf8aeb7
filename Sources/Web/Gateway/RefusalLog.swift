import Locks
import Primitives
import Sessions

/// Rate-limits a log line that many clients could trigger.
package struct LogThrottle: Sendable {
    private static let pause = Interval.seconds(60)

    private var next = Instant.zero
    private var unwritten = 0

    package init() {}

    /// Returns how many lines were suppressed since the last one, or nil if this one is suppressed too.
    package mutating func take(at now: Instant) -> Int? {
        guard next <= now else {
            unwritten += 1
            return nil
        }
        defer { (next, unwritten) = (now + LogThrottle.pause, 0) }
        return unwritten
    }
}

/// Logs why clients are refused: at most one line a minute per reason, however many attempts there are.
package final class RefusalLog: ClientRefusalLog {
    /// One for each reason, and one for clients that are accepted.
    private let rows = RankedLock(.registry, [LogThrottle](repeating: LogThrottle(), count: allReasons + 1))
    private static let allReasons = ClientRefusal.allCases.count
    private let write: @Sendable (_ refusal: ClientRefusal?, _ text: String, _ unwritten: Int) -> Void

    /// - Parameter write: writes a line. `refusal` is nil for a client that was accepted, and `unwritten` is the number
    ///   of such cases since the last line.
    package init(_ write: @escaping @Sendable (_ refusal: ClientRefusal?, _ text: String, _ unwritten: Int) -> Void) {
        self.write = write
    }

    package func note(_ refusal: ClientRefusal, at now: Instant, _ text: () -> String) {
        note(refusal.rawValue, refusal, at: now, text)
    }

    package func noteAccepted(at now: Instant, _ text: () -> String) {
        note(RefusalLog.allReasons, nil, at: now, text)
    }

    private func note(_ row: Int, _ refusal: ClientRefusal?, at now: Instant, _ text: () -> String) {
        guard let unwritten = rows.withLock({ $0[row].take(at: now) }) else { return }
        // Parts of the text come from the client, which must not be able to forge log lines.
        let scalars = text().unicodeScalars.map { scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator: Unicode.Scalar(0xFFFD)!
            default: scalar
            }
        }
        write(refusal, String(String.UnicodeScalarView(scalars)), unwritten)
    }
}
