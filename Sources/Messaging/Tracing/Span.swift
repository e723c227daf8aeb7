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
        self.step = step
        self.parent = parent
        state = tags.state
        texts = ["messaging.system": "vencejo", "messaging.destination.name": room().description]
        texts["messaging.message.conversation_id"] = tags.correlationID
        numbers["messaging.message.body.size"] = message.payload.count
    }

    package mutating func locate(at position: Position) { texts["messaging.message.id"] = position.messageID }

    /// Encodes an `ExportTraceServiceRequest`. The field numbers are those of opentelemetry-proto's `trace.proto`.
    package static func request(_ spans: some Sequence<Span>, resource: [String: String]) -> [UInt8] {
        var out = ByteWriter()
        ProtobufWriter.message(1, &out) { resourceSpans in
            ProtobufWriter.message(1, &resourceSpans) { attributes(1, resource, &$0) }
            ProtobufWriter.message(2, &resourceSpans) { scopeSpans in
                ProtobufWriter.message(1, &scopeSpans) { ProtobufWriter.field(1, text: "vencejo", &$0) }
                for span in spans { ProtobufWriter.message(2, &scopeSpans, span.encode) }
            }
        }
        return out.take()
    }

    private func encode(into out: inout ByteWriter) {
        let internalKind: UInt64 = 1
        let serverKind: UInt64 = 2
        let errorCode: UInt64 = 2
        ProtobufWriter.field(1, bytes: parent.traceID[...], &out)
        ProtobufWriter.field(2, bytes: withUnsafeBytes(of: id) { ArraySlice($0) }, &out)
        if let state { ProtobufWriter.field(3, text: state, &out) }
        ProtobufWriter.field(4, bytes: parent.spanID[...], &out)
        ProtobufWriter.field(5, text: "vencejo " + step.rawValue, &out)
        ProtobufWriter.field(6, varint: step == .accepted ? serverKind : internalKind, &out)
        // The start may come from the clock of another machine.
        ProtobufWriter.field(7, fixed: min(start, end) &* 1_000_000, &out)
        ProtobufWriter.field(8, fixed: end &* 1_000_000, &out)
        Span.attributes(9, texts, &out)
        for (key, number) in numbers {
            Span.attribute(9, key, &out) { ProtobufWriter.field(3, varint: UInt64(clamping: number), &$0) }
        }
        guard let failure else { return }
        ProtobufWriter.message(15, &out) { status in
            ProtobufWriter.field(2, text: failure, &status)
            ProtobufWriter.field(3, varint: errorCode, &status)
        }
    }

    /// Writes a `KeyValue`. `value` appends the field of its `AnyValue`.
    private static func attribute(
        _ number: UInt64,
        _ key: String,
        _ out: inout ByteWriter,
        _ value: (inout ByteWriter) -> Void
    ) {
        ProtobufWriter.message(number, &out) { pair in
            ProtobufWriter.field(1, text: key, &pair)
            ProtobufWriter.message(2, &pair, value)
        }
    }

    private static func attributes(_ number: UInt64, _ texts: [String: String], _ out: inout ByteWriter) {
        for (key, text) in texts { attribute(number, key, &out) { ProtobufWriter.field(1, text: text, &$0) } }
    }
}

/// Takes the finished spans of all shards, without waiting.
package protocol SpanSink: Sendable {
    func add(_ span: Span)
}
