import JSON
import Primitives

/// The two encodings of the Centrifugo client protocol v2. Both have the same fields.
package enum ClientFormat: Sendable {
    /// One object per line, in text frames.
    case json
    /// Messages of `client.proto`, each after its length as a varint, in binary frames.
    case protobuf
}

/// Writes a message or a nested message: in JSON an object with named members, in Protobuf fields with numbers. The
/// numbers are those of `client.proto`. Our own fields begin at 1001 (docs/reference/client-protocol.md).
struct MessageWriter {
    let format: ClientFormat
    private var object = JSONObjectWriter()

    private init(_ format: ClientFormat) { self.format = format }

    typealias Body = (inout MessageWriter, inout ByteWriter) -> Void

    /// Appends a message with the fields that `body` writes.
    @inline(__always) static func write(_ format: ClientFormat, to out: inout some ByteSink, _ body: Body) {
        out.write { out in
            let start = begin(format, &out)
            var fields = MessageWriter(format)
            body(&fields, &out)
            end(format, from: start, &out)
        }
    }

    static func encode(_ format: ClientFormat, _ body: Body) -> [UInt8] {
        var out = ByteWriter()
        write(format, to: &out, body)
        return out.take()
    }

    /// Returns the index of the first field.
    @inline(__always) private static func begin(_ format: ClientFormat, _ out: inout ByteWriter) -> Int {
        guard format == .json else { return ProtobufWriter.beginMessage(&out) }
        out.write(UInt8(ascii: "{"))
        return out.count
    }

    @inline(__always) private static func end(_ format: ClientFormat, from start: Int, _ out: inout ByteWriter) {
        if format == .json { out.write(UInt8(ascii: "}")) } else { ProtobufWriter.endMessage(from: start, &out) }
    }

    /// Begins a field that has a length in Protobuf.
    ///
    /// Names are inlined wherever publications need them, because a constant takes a third of the instructions.
    @inline(__always) private mutating func name(_ name: StaticString, _ number: UInt64, _ out: inout ByteWriter) {
        if format == .json { object.name(name, &out) } else { ProtobufWriter.tagWithLength(number, &out) }
    }

    // MARK: Fields

    @inline(__always)
    mutating func number(_ name: StaticString, _ number: UInt64, _ value: UInt64, _ out: inout ByteWriter) {
        guard format == .json else { return MessageWriter.protobuf(number, value, &out) }
        object.name(name, &out)
        out.writeDecimal(value)
    }

    mutating func boolean(_ name: StaticString, _ number: UInt64, _ value: Bool, _ out: inout ByteWriter) {
        guard format == .protobuf else { return object.boolean(name, value, &out) }
        MessageWriter.protobuf(number, value ? 1 : 0, &out)
    }

    @inline(__always)
    mutating func text(_ name: StaticString, _ number: UInt64, _ value: UnsafeRawBufferPointer, _ out: inout ByteWriter)
    {
        guard format == .json else { return MessageWriter.protobuf(number, text: value, &out) }
        object.name(name, &out)
        JSONWriter.append(text: value, to: &out)
    }

    mutating func text(_ name: StaticString, _ number: UInt64, _ value: ArraySlice<UInt8>, _ out: inout ByteWriter) {
        value.withUnsafeBytes { text(name, number, $0, &out) }
    }

    mutating func text(_ name: StaticString, _ number: UInt64, _ value: String, _ out: inout ByteWriter) {
        guard format == .protobuf else { return object.text(name, value, &out) }
        if !value.isEmpty { ProtobufWriter.field(number, text: value, &out) }
    }

    /// Writes the text that `body` appends, which must be ASCII that needs no escapes, and not empty.
    @inline(__always)
    mutating func plainText(
        _ name: StaticString,
        _ number: UInt64,
        _ out: inout ByteWriter,
        _ body: (inout ByteWriter) -> Void
    ) {
        guard format == .json else { return ProtobufWriter.message(number, &out, body) }
        self.name(name, number, &out)
        out.write(UInt8(ascii: "\""))
        body(&out)
        out.write(UInt8(ascii: "\""))
    }

    mutating func epoch(_ name: StaticString, _ number: UInt64, _ value: UInt64, _ out: inout ByteWriter) {
        plainText(name, number, &out) { EpochText.write(value, to: &$0) }
    }

    /// Writes the application's JSON unchanged.
    mutating func value(_ name: StaticString, _ number: UInt64, _ value: ArraySlice<UInt8>, _ out: inout ByteWriter) {
        guard format == .protobuf else { return object.value(name, value, &out) }
        value.withUnsafeBytes { MessageWriter.protobuf(number, bytes: $0, &out) }
    }

    /// Writes a `StoredInfo`.
    mutating func info(
        _ name: StaticString,
        _ number: UInt64,
        _ stored: UnsafeRawBufferPointer,
        _ out: inout ByteWriter
    ) {
        guard format == .json else {
            return StoredInfo.withBytes(of: stored) { MessageWriter.protobuf(number, bytes: $0, &out) }
        }
        object.name(name, &out)
        JSONWriter.append(value: UnsafeRawBufferPointer(rebasing: StoredInfo.json(stored)), to: &out)
    }

    mutating func info(_ name: StaticString, _ number: UInt64, _ stored: ArraySlice<UInt8>, _ out: inout ByteWriter) {
        stored.withUnsafeBytes { info(name, number, $0, &out) }
    }

    /// Writes a publication's payload: in JSON as `"data":<json>`, `"data":"text"` or `"b64data":"…"`, in Protobuf as
    /// bytes.
    @inline(__always)
    mutating func payload(
        _ number: UInt64,
        _ data: UnsafeRawBufferPointer,
        _ form: PayloadForm,
        _ out: inout ByteWriter
    ) {
        guard format == .json else { return MessageWriter.protobuf(number, bytes: data, &out) }
        guard form != .binary else { return base64("b64data", data, &out) }
        object.name("data", &out)
        if form == .json { JSONWriter.append(value: data, to: &out) } else { JSONWriter.append(text: data, to: &out) }
    }

    @inline(never)
    private mutating func base64(_ name: StaticString, _ data: UnsafeRawBufferPointer, _ out: inout ByteWriter) {
        plainText(name, 0, &out) { Base64.standard.append([UInt8](data)[...], to: &$0.bytes) }
    }

    // In Protobuf, 0 and empty values are omitted, because they are the defaults.

    @inline(never) private static func protobuf(_ number: UInt64, _ value: UInt64, _ out: inout ByteWriter) {
        if value > 0 { ProtobufWriter.field(number, varint: value, &out) }
    }

    @inline(never)
    private static func protobuf(_ number: UInt64, bytes: UnsafeRawBufferPointer, _ out: inout ByteWriter) {
        guard !bytes.isEmpty else { return }
        ProtobufWriter.tagWithLength(number, &out)
        out.writeBytes(bytes)
    }

    @inline(never)
    private static func protobuf(_ number: UInt64, text: UnsafeRawBufferPointer, _ out: inout ByteWriter) {
        // Protobuf readers refuse a whole message if one string is not UTF-8, and a room's name may contain any bytes.
        guard !UTF8Text.isValid(text) else { return protobuf(number, bytes: text, &out) }
        ProtobufWriter.field(number, text: String(decoding: text, as: UTF8.self), &out)
    }

    // MARK: Nested messages

    @inline(__always)
    mutating func message(_ name: StaticString, _ number: UInt64, _ out: inout ByteWriter, _ body: Body) {
        self.name(name, number, &out)
        MessageWriter.write(format, to: &out, body)
    }

    /// Writes a nested message that a writer of the same format has made.
    mutating func message(_ name: StaticString, _ number: UInt64, encoded: [UInt8], _ out: inout ByteWriter) {
        self.name(name, number, &out)
        out.writeRaw(encoded)
    }

    /// Writes an array of messages. In Protobuf, this is a repeated field.
    mutating func list<Element>(
        _ name: StaticString,
        _ number: UInt64,
        _ elements: [Element],
        _ out: inout ByteWriter,
        _ body: (Element, inout MessageWriter, inout ByteWriter) -> Void
    ) {
        if format == .json {
            object.name(name, &out)
            out.write(UInt8(ascii: "["))
        }
        for index in elements.indices {
            if format == .protobuf {
                ProtobufWriter.tagWithLength(number, &out)
            } else if index > 0 {
                out.write(UInt8(ascii: ","))
            }
            MessageWriter.write(format, to: &out) { body(elements[index], &$0, &$1) }
        }
        if format == .json { out.write(UInt8(ascii: "]")) }
    }

    /// Writes messages by name: an object in JSON, and a map in Protobuf. Each name may occur only once.
    mutating func map<Element>(
        _ name: StaticString,
        _ number: UInt64,
        _ elements: [Element],
        key: (Element) -> ArraySlice<UInt8>,
        _ out: inout ByteWriter,
        _ body: (Element, inout MessageWriter, inout ByteWriter) -> Void
    ) {
        guard format == .json else {
            return list(name, number, elements, &out) { element, entry, out in
                entry.text("key", 1, key(element), &out)
                entry.message("value", 2, &out) { body(element, &$0, &$1) }
            }
        }
        message(name, number, &out) { entries, out in
            for element in elements {
                entries.object.name(text: key(element), &out)
                MessageWriter.write(.json, to: &out) { body(element, &$0, &$1) }
            }
        }
    }

    /// Writes an array of strings, for the server API.
    mutating func texts(_ name: StaticString, _ texts: [[UInt8]], _ out: inout ByteWriter) {
        precondition(format == .json, "the client protocol has no such field")
        object.name(name, &out)
        out.write(UInt8(ascii: "["))
        for (index, text) in texts.enumerated() {
            if index > 0 { out.write(UInt8(ascii: ",")) }
            JSONWriter.append(text: text[...], to: &out)
        }
        out.write(UInt8(ascii: "]"))
    }

    /// Writes a JSON object of strings. In Protobuf, this is a map.
    mutating func strings(_ name: StaticString, _ number: UInt64, _ strings: ArraySlice<UInt8>, _ out: inout ByteWriter)
    {
        guard format == .protobuf else { return value(name, number, strings, &out) }
        for (key, value) in MessageWriter.members(of: strings) {
            message(name, number, &out) { entry, out in
                entry.text("key", 1, key[...], &out)
                entry.text("value", 2, value[...], &out)
            }
        }
    }

    static func members(of object: ArraySlice<UInt8>) -> [(key: [UInt8], value: [UInt8])] {
        object.withUnsafeBytes { raw in
            var scanner = JSONScanner(raw)
            var members: [(key: [UInt8], value: [UInt8])] = []
            // The object was validated when it was received.
            try? scanner.enterObject()
            while let name = try? scanner.nextMember(), let value = try? scanner.value(), value.kind == .string {
                members.append((scanner.text(name), scanner.text(value)))
            }
            return members
        }
    }
}
