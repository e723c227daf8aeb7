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
    /// The index of the first field.
    private let start: Int
    private var object = JSONObjectWriter()

    /// Begins the message.
    init(_ format: ClientFormat, _ out: inout [UInt8]) {
        self.format = format
        if format == .json {
            out.append(UInt8(ascii: "{"))
            start = out.count
        } else {
            start = ProtobufWriter.beginMessage(&out)
        }
    }

    /// Ends the message.
    func end(_ out: inout [UInt8]) {
        guard format == .protobuf else { return out.append(UInt8(ascii: "}")) }
        ProtobufWriter.endMessage(from: start, &out)
    }

    // MARK: Fields

    /// In Protobuf, fields with the value 0 are omitted, because that is the default.
    mutating func number(_ name: StaticString, _ number: UInt64, _ value: UInt64, _ out: inout [UInt8]) {
        guard format == .protobuf else { return object.number(name, value, &out) }
        guard value > 0 else { return }
        ProtobufWriter.field(number, varint: value, &out)
    }

    mutating func boolean(_ name: StaticString, _ number: UInt64, _ value: Bool, _ out: inout [UInt8]) {
        guard format == .protobuf else { return object.boolean(name, value, &out) }
        self.number(name, number, value ? 1 : 0, &out)
    }

    mutating func text(_ name: StaticString, _ number: UInt64, _ value: ArraySlice<UInt8>, _ out: inout [UInt8]) {
        guard format == .protobuf else { return object.text(name, value, &out) }
        // Protobuf readers refuse a whole message if one string is not UTF-8, and a room's name may contain any bytes.
        if value.withUnsafeBytes(UTF8Text.isValid) {
            bytes(number, value, &out)
        } else {
            bytes(number, Array(String(decoding: value, as: UTF8.self).utf8)[...], &out)
        }
    }

    mutating func text(_ name: StaticString, _ number: UInt64, _ value: String, _ out: inout [UInt8]) {
        text(name, number, Array(value.utf8)[...], &out)
    }

    mutating func epoch(_ name: StaticString, _ number: UInt64, _ value: UInt64, _ out: inout [UInt8]) {
        var text: [UInt8] = []
        EpochText.append(value, to: &text)
        self.text(name, number, text[...], &out)
    }

    /// Writes the application's JSON unchanged.
    mutating func value(_ name: StaticString, _ number: UInt64, _ value: ArraySlice<UInt8>, _ out: inout [UInt8]) {
        guard format == .protobuf else { return object.value(name, value, &out) }
        bytes(number, value, &out)
    }

    /// Writes a `StoredInfo`.
    mutating func info(_ name: StaticString, _ number: UInt64, _ stored: ArraySlice<UInt8>, _ out: inout [UInt8]) {
        value(name, number, format == .json ? StoredInfo.json(stored) : StoredInfo.bytes(stored), &out)
    }

    /// Writes a publication's payload: in JSON as `"data":<json>`, `"data":"text"` or `"b64data":"…"`, in Protobuf as
    /// bytes.
    mutating func payload(_ number: UInt64, _ data: ArraySlice<UInt8>, _ form: PayloadForm, _ out: inout [UInt8]) {
        guard format == .json else { return bytes(number, data, &out) }
        switch form {
        case .json: object.value("data", data, &out)
        case .text: object.text("data", data, &out)
        case .binary:
            object.name("b64data", &out)
            out.append(UInt8(ascii: "\""))
            Base64.standard.append(data, to: &out)
            out.append(UInt8(ascii: "\""))
        }
    }

    private func bytes(_ number: UInt64, _ value: ArraySlice<UInt8>, _ out: inout [UInt8]) {
        guard !value.isEmpty else { return }
        ProtobufWriter.field(number, bytes: value, &out)
    }

    // MARK: Nested messages

    typealias Body = (inout MessageWriter, inout [UInt8]) -> Void

    mutating func message(_ name: StaticString, _ number: UInt64, _ out: inout [UInt8], _ body: Body) {
        if format == .json { object.name(name, &out) } else { ProtobufWriter.tagWithLength(number, &out) }
        nested(&out, body)
    }

    /// Writes a nested message that a writer of the same format has made.
    mutating func message(_ name: StaticString, _ number: UInt64, encoded: [UInt8], _ out: inout [UInt8]) {
        if format == .json { object.name(name, &out) } else { ProtobufWriter.tagWithLength(number, &out) }
        out += encoded
    }

    private func nested(_ out: inout [UInt8], _ body: Body) {
        var inner = MessageWriter(format, &out)
        body(&inner, &out)
        inner.end(&out)
    }

    /// Writes an array of messages. In Protobuf, this is a repeated field.
    mutating func list<Element>(
        _ name: StaticString,
        _ number: UInt64,
        _ elements: [Element],
        _ out: inout [UInt8],
        _ body: (Element, inout MessageWriter, inout [UInt8]) -> Void
    ) {
        if format == .json {
            object.name(name, &out)
            out.append(UInt8(ascii: "["))
        }
        for index in elements.indices {
            if format == .protobuf {
                ProtobufWriter.tagWithLength(number, &out)
            } else if index > 0 {
                out.append(UInt8(ascii: ","))
            }
            nested(&out) { body(elements[index], &$0, &$1) }
        }
        if format == .json { out.append(UInt8(ascii: "]")) }
    }

    /// Writes messages by name: an object in JSON, and a map in Protobuf. Each name may occur only once.
    mutating func map<Element>(
        _ name: StaticString,
        _ number: UInt64,
        _ elements: [Element],
        key: (Element) -> ArraySlice<UInt8>,
        _ out: inout [UInt8],
        _ body: (Element, inout MessageWriter, inout [UInt8]) -> Void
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
                entries.nested(&out) { body(element, &$0, &$1) }
            }
        }
    }

    /// Writes an array of strings, for the server API.
    mutating func texts(_ name: StaticString, _ texts: [[UInt8]], _ out: inout [UInt8]) {
        precondition(format == .json, "the client protocol has no such field")
        object.name(name, &out)
        out.append(UInt8(ascii: "["))
        for (index, text) in texts.enumerated() {
            if index > 0 { out.append(UInt8(ascii: ",")) }
            JSONWriter.append(text: text[...], to: &out)
        }
        out.append(UInt8(ascii: "]"))
    }

    /// Writes a JSON object of strings. In Protobuf, this is a map.
    mutating func strings(_ name: StaticString, _ number: UInt64, _ strings: ArraySlice<UInt8>, _ out: inout [UInt8]) {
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
