import JSON
import Primitives

/// A message that a consumer has failed to process, as the dead-letter room gets it.
package struct DeadLetter {
    package let json: [UInt8]

    /// - Parameters:
    ///   - consumer: the name of the cursor, or empty.
    ///   - reason: the reason in the consumer's last `nack`. Nil if it did not respond.
    package init(
        room: ArraySlice<UInt8>,
        consumer: ArraySlice<UInt8>,
        user: ArraySlice<UInt8>,
        attempts: UInt64,
        reason: ArraySlice<UInt8>?,
        hasDisconnected: Bool = false,
        publication: OutgoingPublication
    ) {
        json = MessageWriter.encode(.json) { fields, out in
            fields.text("channel", 0, room, &out)
            fields.text("cursor", 0, consumer, &out)
            fields.text("user", 0, user, &out)
            fields.number("attempts", 0, attempts, &out)
            fields.text("cause", 0, reason != nil ? "nack" : hasDisconnected ? "disconnect" : "timeout", &out)
            if let reason, !reason.isEmpty { fields.text("reason", 0, reason, &out) }
            fields.message("pub", 0, &out, publication.write)
        }
    }
}

/// How a dead letter quotes its message's data. A dead letter is a message itself, so it can exceed the size that a
/// room accepts. Its writer then tries the next case, because the consumer or webhook would otherwise never move on.
package enum DeadLetterQuote: Sendable {
    /// As subscribers get it. Escapes can make text six times as long.
    case plain
    case base64
    /// Only its size.
    case omitted

    /// The case to try if a dead letter with this one is too large.
    package var fallback: DeadLetterQuote? {
        switch self {
        case .plain: .base64
        case .base64: .omitted
        case .omitted: nil
        }
    }

    package func applied(to publication: OutgoingPublication) -> OutgoingPublication {
        guard self != .plain else { return publication }
        var quoted = publication
        quoted.repeatsBytes = false
        quoted.form = self == .base64 ? .binary : .json
        if self == .omitted {
            quoted.omittedBytes = publication.data.count
            quoted.data = ArraySlice("null".utf8)
        }
        return quoted
    }
}
