import Primitives

/// Appends JSON to an array. The output never contains a raw line feed or carriage return, because both client
/// protocols separate messages by line breaks.
@usableFromInline
package enum JSONWriter {
    /// Appends a string with quotes. Invalid UTF-8 becomes U+FFFD, so that the frame is valid whatever a room's name
    /// is.
    package static func append(text: UnsafeRawBufferPointer, to out: inout [UInt8]) {
        out.append(UInt8(ascii: "\""))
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
            out.append(contentsOf: UnsafeRawBufferPointer(rebasing: text[start..<index]))
            appendEscape(byte, to: &out)
            index += 1
            start = index
        }
        out.append(contentsOf: UnsafeRawBufferPointer(rebasing: text[start...]))
        out.append(UInt8(ascii: "\""))
    }

    private static func appendEscape(_ byte: UInt8, to out: inout [UInt8]) {
        switch byte {
        case 0x80...: out.append(contentsOf: [0xEF, 0xBF, 0xBD])
        case UInt8(ascii: "\""), UInt8(ascii: "\\"):
            out.append(UInt8(ascii: "\\"))
            out.append(byte)
        case 0x0A: append(literal: #"\n"#, to: &out)
        case 0x0D: append(literal: #"\r"#, to: &out)
        case 0x09: append(literal: #"\t"#, to: &out)
        default:
            append(literal: #"\u00"#, to: &out)
            let digits: StaticString = "0123456789abcdef"
            out.append(digits.utf8Start[Int(byte >> 4)])
            out.append(digits.utf8Start[Int(byte & 15)])
        }
    }

    /// Appends a string with quotes.
    package static func append(text: ArraySlice<UInt8>, to out: inout [UInt8]) {
        text.withUnsafeBytes { append(text: $0, to: &out) }
    }

    /// Appends a string with quotes. For names and error messages, not for the hot path.
    package static func append(text: String, to out: inout [UInt8]) {
        var copy = text
        copy.withUTF8 { append(text: UnsafeRawBufferPointer($0), to: &out) }
    }

    /// Appends a validated JSON value unchanged, except that line breaks become spaces. They can only occur between its
    /// tokens. Lone surrogates become U+FFFD.
    package static func append(value: ArraySlice<UInt8>, to out: inout [UInt8]) {
        value.withUnsafeBytes { raw in
            let start = out.count
            JSONText.appendWellFormed(raw, to: &out)
            var index = JSONText.firstLineBreak(in: raw, from: 0)
            while index < raw.count {
                out[start + index] = 0x20
                index = JSONText.firstLineBreak(in: raw, from: index + 1)
            }
        }
    }

    /// Appends a decimal number.
    package static func append(number: UInt64, to out: inout [UInt8]) {
        withUnsafeTemporaryAllocation(byteCount: 20, alignment: 1) { digits in
            var first = 20
            var rest = number
            repeat {
                first &-= 1
                let (quotient, digit) = rest.quotientAndRemainder(dividingBy: 10)
                digits[first] = UInt8(ascii: "0") &+ UInt8(truncatingIfNeeded: digit)
                rest = quotient
            } while rest != 0
            out.append(contentsOf: UnsafeRawBufferPointer(rebasing: digits[first...]))
        }
    }

    /// Appends an ASCII constant unchanged.
    @inlinable @inline(__always)
    package static func append(literal: StaticString, to out: inout [UInt8]) {
        out.append(contentsOf: UnsafeRawBufferPointer(start: literal.utf8Start, count: literal.utf8CodeUnitCount))
    }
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
