import Primitives

/// Error messages for people who have sent invalid JSON.
extension JSONError {
    /// The position and the reason, such as `line 3, column 1: unexpected "}": there is a comma with nothing after it`.
    /// `raw` is the scanned buffer.
    package func text(in raw: UnsafeRawBufferPointer) -> String {
        let end = min(position, raw.count)
        var line = 1
        var column = 1
        for byte in raw[..<end] {
            if byte == 0x0A {
                line += 1
                column = 1
            } else if byte & 0xC0 != 0x80 {
                // Columns count characters, not bytes.
                column += 1
            }
        }
        return "line \(line), column \(column): " + reason(raw)
    }

    private static let words = ": strings need double quotes, and the only bare words are true, false and null"

    private func reason(_ raw: UnsafeRawBufferPointer) -> String {
        switch kind {
        case .unexpectedEnd: "the JSON ends too early: a bracket or a quotation mark is not closed"
        case .unexpectedByte: "unexpected \(found(raw))" + hint(raw)
        case .invalidLiteral: "unexpected \(found(raw))" + JSONError.words
        case .invalidNumber: "this is not a JSON number, such as 5, -0.5 or 1e3"
        case .controlCharacter: #"a line break or tab inside a string is written as \n or \t"#
        case .invalidEscape: #"there is no such escape: a backslash itself is written as \\"#
        case .invalidUTF8: "this is not UTF-8: the text has another encoding, such as Latin-1"
        case .tooDeep: "objects and arrays are nested too deeply"
        case .duplicateMember: "this field occurs twice"
        case .tooManyMembers: "more than \(JSONScanner.memberLimit) fields"
        case .trailingBytes: "the JSON has ended before \(found(raw))"
        }
    }

    /// The character at the error's position, in printable form.
    private func found(_ raw: UnsafeRawBufferPointer) -> String {
        guard position < raw.count else { return "end" }
        let length = UTF8Text.sequenceLength(in: raw, at: position)
        guard length > 0, raw[position] >= 0x20, raw[position] != 0x7F else {
            return "byte 0x" + String(raw[position], radix: 16, uppercase: true)
        }
        let character = String(decoding: raw[position..<(position + length)], as: UTF8.self)
        return character == "\"" ? "quotation mark" : "\"\(character)\""
    }

    /// Hints for the most common mistakes.
    private func hint(_ raw: UnsafeRawBufferPointer) -> String {
        let before = raw[..<min(position, raw.count)].last { ![0x20, 0x09, 0x0A, 0x0D].contains($0) }
        switch found(raw) {
        case "\"}\"" where before == UInt8(ascii: ","), "\"]\"" where before == UInt8(ascii: ","):
            return ": there is a comma with nothing after it"
        case "\"'\"", "\"“\"", "\"”\"", "\"„\"", "\"‘\"", "\"’\"", "\"«\"":
            return ": strings and names need straight double quotes"
        case "\"/\"", "\"#\"": return ": JSON has no comments"
        case "\"=\"": return ": use a colon between a name and its value"
        case "quotation mark", "\"{\"", "\"[\"": return ": a comma or a colon is missing before it"
        default:
            let isLetter =
                position < raw.count && (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(raw[position] | 0x20)
            return isLetter ? JSONError.words : ""
        }
    }
}
