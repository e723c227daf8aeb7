import DequeModule
import Primitives

/// Remembers the answers to recent requests that scheduled a message with an idempotency key. The schedule cannot
/// recognize a retry, because the message may have been cancelled or replaced since.
struct ScheduleReceipts: Sendable {
    /// As many receipts as the schedule can hold messages. The oldest are dropped first.
    private static let limit = 262_144

    /// When the message was due, by the fingerprint of its request.
    private var answers: [UInt64: Timestamp] = [:]
    private var order: Deque<(fingerprint: UInt64, time: Timestamp)> = []

    /// Covers the whole request: the key also serves as the message's id, so a request with the same key and another
    /// time or content is a replacement and not a retry. Nil if the request has no key.
    static func fingerprint(of message: ScheduledMessage, in room: RoomName, delay: UInt64) -> UInt64? {
        guard !message.idempotencyKey.isEmpty else { return nil }
        var request = message
        request.author.limits = UserLimits()
        return SHA1(RoomOperation.schedule(room, request, delay: delay).encoded()).first64Bits
    }

    var isEmpty: Bool { order.isEmpty }

    subscript(fingerprint: UInt64) -> Timestamp? { answers[fingerprint] }

    mutating func add(_ fingerprint: UInt64, due: Timestamp, at now: Timestamp) {
        assert(answers[fingerprint] == nil, "a retry gets no second receipt")
        if order.count == ScheduleReceipts.limit { answers[order.removeFirst().fingerprint] = nil }
        answers[fingerprint] = due
        order.append((fingerprint, now))
    }

    mutating func expire(now: Timestamp, window: UInt64) {
        while let oldest = order.first, oldest.time.later(by: window) <= now {
            answers[order.removeFirst().fingerprint] = nil
        }
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(order.count))
        for (fingerprint, time) in order {
            writer.write(fingerprint)
            writer.writeVarint(time)
            writer.writeVarint(answers[fingerprint] ?? 0)
        }
    }

    init() {}

    init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: ScheduleReceipts.limit, "schedule receipts")) {
            let (fingerprint, time) = (try reader.read(UInt64.self), try reader.readVarint())
            guard answers[fingerprint] == nil else { throw .malformed("schedule receipts") }
            add(fingerprint, due: try reader.readVarint(), at: time)
        }
    }
}
