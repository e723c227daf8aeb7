import Primitives

/// A write of the Durable Streams protocol. It is decided as a whole, so its messages get consecutive offsets or none.
/// A message whose idempotency key is known is left out. Since feature level 4.
package struct StreamCommand: Equatable, Sendable {
    package enum Action: UInt8, Sendable {
        case create
        case append
        /// Appends, and creates the stream first if its room was never used.
        case appendOrCreate
        case delete
        /// Restarts the time to live, because the stream was read.
        case touch
    }

    package static let messagesMax = 50_000
    /// The maximum length of a content type, a producer's id, a writer's sequence and an idempotency key.
    package static let fieldBytesMax = 255

    package var action: Action
    package var author: Author
    package var options = StreamOptions()
    package var closes = false
    package var producer: ProducerStamp?
    /// The value of `Stream-Seq`, or empty.
    package var writerSequence: [UInt8] = []
    /// Encoded `MessageBody`s.
    package var messages: [ArraySlice<UInt8>] = []
    /// None, or an idempotency key for each message, which may be empty. Since feature level 6.
    package var keys: [ArraySlice<UInt8>] = []

    package init(_ action: Action, by author: Author = .unknown) {
        self.action = action
        self.author = author
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(action.rawValue)
        author.encode(into: &writer)
        options.encode(into: &writer)
        writer.write(UInt8(closes ? 1 : 0) | (producer == nil ? 0 : 2) | (keys.isEmpty ? 0 : 4))
        if let producer {
            writer.writeBytes(producer.id)
            writer.writeVarint(producer.epoch)
            writer.writeVarint(producer.sequence)
        }
        writer.writeBytes(writerSequence)
        if !keys.isEmpty {
            writer.writeVarint(UInt64(keys.count))
            for key in keys { writer.writeBytes(key) }
        }
        writer.writeVarint(UInt64(messages.count))
        for message in messages { writer.writeBytes(message) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        try self.init(withoutMessagesFrom: &reader)
        let count = try reader.readCount(limit: StreamCommand.messagesMax, "messages")
        guard keys.isEmpty || keys.count == count else { throw .malformed("idempotency keys") }
        // The messages share one buffer.
        let raw = try reader.readRaw(count: reader.remaining)
        let bytes = [UInt8](raw)
        var rest = ByteReader(raw)
        for _ in 0..<count { messages.append(bytes[try StreamCommand.readMessage(&rest)]) }
        try rest.expectEnd()
    }

    static func readMessage(_ reader: inout ByteReader) throws(DecodeError) -> Range<Int> {
        let size = try reader.readCount(limit: reader.remaining, "message")
        _ = try reader.readRaw(count: size)
        return (reader.position - size)..<reader.position
    }

    init(withoutMessagesFrom reader: inout ByteReader) throws(DecodeError) {
        let tag = try reader.readByte()
        guard let action = Action(rawValue: tag) else { throw .unknown(field: "stream action", value: UInt64(tag)) }
        self.action = action
        author = try Author(from: &reader)
        options = try StreamOptions(from: &reader)
        let flags = try reader.readByte()
        guard flags & ~7 == 0 else { throw .unknown(field: "stream flags", value: UInt64(flags)) }
        closes = flags & 1 != 0
        if flags & 2 != 0 {
            let id = try reader.readBytes(limit: StreamCommand.fieldBytesMax, "producer id")
            producer = ProducerStamp(id: id[...], epoch: try reader.readVarint(), sequence: try reader.readVarint())
        }
        writerSequence = try reader.readBytes(limit: StreamCommand.fieldBytesMax, "writer sequence")
        guard flags & 4 != 0 else { return }
        for _ in 0..<(try reader.readCount(limit: StreamCommand.messagesMax, "idempotency keys")) {
            keys.append(try reader.readBytes(limit: StreamCommand.fieldBytesMax, "idempotency key")[...])
        }
    }
}

/// The result of a `StreamCommand`.
package struct StreamReceipt: Equatable, Sendable {
    package enum Verdict: UInt8, Sendable {
        case applied
        /// The command was applied earlier, or the stream already is as it asks.
        case unchanged
        case notFound
        /// The stream has other options than the command names.
        case mismatch
        case closed
        case staleWriterSequence
        case fenced
        case sequenceGap
        /// A new generation of a producer must start at sequence 0.
        case generationWithoutStart
        /// The author may not close or delete this stream.
        case forbidden
    }

    /// The end of the stream after the command.
    package var tail: Position
    /// The producer's generation if it was fenced, the sequence that it must send after a gap, or else its last one.
    package var producerNumber: UInt64
    package var verdict: Verdict
    package var isClosed: Bool

    func encode(into writer: inout ByteWriter) {
        writer.write(tail.epoch)
        writer.writeVarint(tail.offset)
        writer.writeVarint(producerNumber)
        writer.write(verdict.rawValue)
        writer.write(UInt8(isClosed ? 1 : 0))
    }
}

extension StreamReceipt {
    init(from reader: inout ByteReader) throws(DecodeError) {
        tail = Position(epoch: try reader.read(), offset: try reader.readVarint())
        producerNumber = try reader.readVarint()
        let tag = try reader.readByte()
        guard let verdict = Verdict(rawValue: tag) else { throw .unknown(field: "stream verdict", value: UInt64(tag)) }
        self.verdict = verdict
        isClosed = try reader.readByte() != 0
    }
}
