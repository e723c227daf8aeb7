import Primitives

/// Appends JSON to a buffer. The output never contains a raw line feed or carriage return, because both client
/// protocols separate messages by line breaks.
///
/// Nothing that its generic functions use is private, which would keep other modules from specializing them.
package enum JSONWriter {
    /// Appends a string with quotes. Invalid UTF-8 becomes U+FFFD, so that the frame is valid whatever a room's name
    /// is.
    package static func append(text: UnsafeRawBufferPointer, to out: inout some ByteSink) {
        out.write(UInt8(ascii: "\""))
        var start = 0
        var index = 0
        while true {
            index = JSONText.firstSpecial(in: text, from: index)
            guard index < text.count else { break }
            let byte = text[index]
            if byte >= 0x80 {
                let length = UTF8Text.sequenceLength(in: text, at: index)
                if length > 0 {
                    index += length
                    continue
                }
            }
            out.writeRaw(UnsafeRawBufferPointer(rebasing: text[start..<index]))
            appendEscape(byte, to: &out)
            index += 1
            start = index
        }
        out.writeRaw(UnsafeRawBufferPointer(rebasing: text[start...]))
        out.write(UInt8(ascii: "\""))
    }

    static func appendEscape(_ byte: UInt8, to out: inout some ByteSink) {
        switch byte {
        case 0x80...: append(literal: "\u{FFFD}", to: &out)
        case UInt8(ascii: "\""), UInt8(ascii: "\\"):
            out.write(UInt8(ascii: "\\"))
            out.write(byte)
        case 0x0A: append(literal: #"\n"#, to: &out)
        case 0x0D: append(literal: #"\r"#, to: &out)
        case 0x09: append(literal: #"\t"#, to: &out)
        default:
            append(literal: #"\u00"#, to: &out)
            let digits: StaticString = "0123456789abcdef"
            out.write(digits.utf8Start[Int(byte >> 4)])
            out.write(digits.utf8Start[Int(byte & 15)])
        }
    }

    /// Appends a string with quotes.
    package static func append(text: ArraySlice<UInt8>, to out: inout some ByteSink) {
        text.withUnsafeBytes { append(text: $0, to: &out) }
    }

    /// Appends a string with quotes. For names and error messages, not for the hot path.
    package static func append(text: consuming String, to out: inout some ByteSink) {
        text.withUTF8 { append(text: UnsafeRawBufferPointer($0), to: &out) }
    }

    /// Appends a validated JSON value unchanged, except that line breaks become spaces and lone surrogates U+FFFD.
    package static func append(value: UnsafeRawBufferPointer, to out: inout some ByteSink) {
        JSONText.appendWellFormed(value, onOneLine: true, to: &out)
    }

    package static func append(value: ArraySlice<UInt8>, to out: inout some ByteSink) {
        value.withUnsafeBytes { append(value: $0, to: &out) }
    }

    /// Appends a decimal number.
    package static func append(number: UInt64, to out: inout some ByteSink) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Decimal.digitsMax) { digits in
            let start = Decimal.write(number, before: Decimal.digitsMax, in: digits)
            out.writeRaw(UnsafeRawBufferPointer(UnsafeMutableBufferPointer(rebasing: digits[start...])))
        }
    }

    /// Appends an ASCII constant unchanged.
    @inline(__always)
    package static func append(literal: StaticString, to out: inout some ByteSink) { out.writeLiteral(literal) }
}

/// Escapes text in a JSON literal, such as `#"{"error":\#(json: reason)}"#`. Not for the hot path.
extension DefaultStringInterpolation {
    /// Appends a string with quotes, or `null`.
    package mutating func appendInterpolation(json text: String?) {
        guard let text else { return appendLiteral("null") }
        var quoted: [UInt8] = []
        JSONWriter.append(text: text, to: &quoted)
        appendLiteral(String(decoding: quoted, as: UTF8.self))
    }

    package mutating func appendInterpolation(json texts: [String]) {
        let elements: [String] = texts.map { "\(json: $0)" }
        appendLiteral("[\(elements.joined(separator: ","))]")
    }
}
