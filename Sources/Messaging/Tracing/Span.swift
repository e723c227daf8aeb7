import Primitives
import Rooms

/// One step of a message in its publisher's trace. It never contains a payload.
package struct Span: Sendable {
    package enum Step: String, Sendable { case accepted, committed, fanout }

    package var step: Step
    package var id: UInt64 = 0
    package var start: Timestamp = 0
    package var end: Timestamp = 0
    package var texts: [String: String] = [:]
    package var numbers: [String: Int] = [:]
    /// Why the step has failed, if it has.
    package var failure: String?
    private let parent: TraceParent
    private let state: String?

    /// Nil unless the message has a `traceparent` and is sampled.
    ///
    /// - Parameter body: an encoded `MessageBody`.
    package init?(_ step: Step, of body: ArraySlice<UInt8>, in room: @autoclosure () -> RoomName, ratio: Double?) {
        guard MessageBody.plainJSON(in: body) == nil, let message = try? MessageBody(decoding: body) else { return nil }
        let tags = TraceTags(tags: message.tags)
        guard let parent = tags.parent, parent.isSampled(ratio: ratio) else { return nil }
        (self.step, self.parent, state) = (step, parent, tags.state)
        texts = ["messaging.system": "vencejo", "messaging.destination.name": room().description]
        texts["messaging.message.conversation_id"] = tags.correlationID
        numbers["messaging.message.body.size"] = message.payload.count
    }

    package mutating func locate(at position: Position) { texts["messaging.message.id"] = position.messageID }

    /// Encodes an `ExportTraceServiceRequest`. The field numbers are those of opentelemetry-proto's `trace.proto`.
    package static func request(_ spans: some Sequence<Span>, resource: [String: String]) -> [UInt8] {
        var out = ByteWriter()
        out.message(1) { resourceSpans in
            resourceSpans.message(1) { $0.attributes(1, resource) }
            resourceSpans.message(2) { scopeSpans in
                scopeSpans.message(1) { $0.field(1, "vencejo") }
                for span in spans { scopeSpans.message(2, span.encode) }
            }
        }
        return out.bytes
    }

    private func encode(into out: inout ByteWriter) {
        let (internalKind, serverKind, errorCode): (UInt64, UInt64, UInt64) = (1, 2, 2)
        out.field(1, parent.traceID)
        out.field(2, withUnsafeBytes(of: id) { Array($0) })
        if let state { out.field(3, state) }
        out.field(4, parent.spanID)
        out.field(5, "vencejo " + step.rawValue)
        out.field(6, varint: step == .accepted ? serverKind : internalKind)
        // The start may come from the clock of another machine.
        out.field(7, fixed: min(start, end) &* 1_000_000)
        out.field(8, fixed: end &* 1_000_000)
        out.attributes(9, texts)
        for (key, number) in numbers { out.attribute(9, key) { $0.field(3, varint: UInt64(clamping: number)) } }
        guard let failure else { return }
        out.message(15) { status in
            status.field(2, failure)
            status.field(3, varint: errorCode)
        }
    }
}

/// Takes the finished spans of all shards, without waiting.
package protocol SpanSink: Sendable {
    func add(_ span: Span)
}

/// Protobuf's wire format.
extension ByteWriter {
    fileprivate mutating func field(_ number: UInt64, varint: UInt64) {
        writeVarint(number << 3)
        writeVarint(varint)
    }

    fileprivate mutating func field(_ number: UInt64, fixed: UInt64) {
        writeVarint(number << 3 | 1)
        withUnsafeBytes(of: fixed.littleEndian) { writeRaw($0) }
    }

    fileprivate mutating func field(_ number: UInt64, _ content: [UInt8]) {
        writeVarint(number << 3 | 2)
        writeVarint(UInt64(content.count))
        writeRaw(content)
    }

    fileprivate mutating func field(_ number: UInt64, _ text: String) { field(number, Array(text.utf8)) }

    fileprivate mutating func message(_ number: UInt64, _ body: (inout ByteWriter) -> Void) {
        var inner = ByteWriter()
        body(&inner)
        field(number, inner.bytes)
    }

    fileprivate mutating func attribute(_ number: UInt64, _ key: String, _ value: (inout ByteWriter) -> Void) {
        message(number) { pair in
            pair.field(1, key)
            pair.message(2, value)
        }
    }

    fileprivate mutating func attributes(_ number: UInt64, _ texts: [String: String]) {
        for (key, text) in texts { attribute(number, key) { $0.field(1, text) } }
    }
}
