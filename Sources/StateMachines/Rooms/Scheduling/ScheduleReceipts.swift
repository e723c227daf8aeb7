import Primitives

/// Remembers the answers to recent requests that scheduled a message with an idempotency key. The schedule cannot
/// recognize a retry, because the message may have been cancelled or replaced since.
struct ScheduleReceipts: Sendable {
    /// Below `PartitionFormat.idempotency`, the oldest receipts are dropped beyond this number.
    static let formerCountMax = 262_144

    /// When the message was due, by the fingerprint of its request.
    private var answers = IdempotencyKeys()

    /// Covers the whole request: the key also serves as the message's id, so a request with the same key and another
    /// time or content is a replacement and not a retry. Nil if the request has no key.
    static func fingerprint(of message: ScheduledMessage, in room: RoomName, delay: UInt64) -> UInt64? {
        guard !message.idempotencyKey.isEmpty else { return nil }
        var request = message
        request.author.limits = UserLimits()
        return SHA1(RoomOperation.schedule(room, request, delay: delay).encoded()).first64Bits
    }

    private static func bytes(of fingerprint: UInt64) -> ArraySlice<UInt8> {
        var writer = ByteWriter(capacity: 8)
        writer.write(fingerprint)
        return writer.bytes[...]
    }

    var isEmpty: Bool { answers.isEmpty }
    var byteCount: Int { answers.byteCount }

    subscript(fingerprint: UInt64) -> Timestamp? {
        answers.answer(to: ScheduleReceipts.bytes(of: fingerprint), of: .unknown)
    }

    mutating func add(_ fingerprint: UInt64, due: Timestamp, at now: Timestamp, hashSeed: UInt64) {
        assert(self[fingerprint] == nil, "a retry gets no second receipt")
        let bytes = ScheduleReceipts.bytes(of: fingerprint)
        answers.append(IdempotencyKeys.Key(user: .unknown, bytes: bytes, time: now, answer: due), hashSeed: hashSeed)
    }

    mutating func expire(now: Timestamp, window: UInt64, countMax: Int = .max) {
        answers.expire(now: now, window: window, countMax: countMax)
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(answers.count))
        answers.forEach { receipt in
            writer.writeRaw(receipt.bytes)
            writer.writeVarints(receipt.time, receipt.answer)
        }
    }

    init() {}

    init(from reader: inout ByteReader, hashSeed: UInt64) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "schedule receipts")) {
            let (fingerprint, time) = (try reader.read(UInt64.self), try reader.readVarint())
            guard self[fingerprint] == nil else { throw .malformed("schedule receipts") }
            add(fingerprint, due: try reader.readVarint(), at: time, hashSeed: hashSeed)
        }
    }
}
