/// Writes JSON strings for the admin service.
enum JSONText {
    /// A JSON string with its quotes (RFC 8259, section 7).
    static func quote(_ text: String) -> String {
        var quoted: [UInt8] = []
        append(quoting: text, to: &quoted)
        return String(decoding: quoted, as: UTF8.self)
    }

    static func append(quoting text: String, to output: inout [UInt8]) {
        output.append(UInt8(ascii: "\""))
        for byte in text.utf8 {
            switch Unicode.Scalar(byte) {
            case "\"": output += #"\""#.utf8
            case "\\": output += #"\\"#.utf8
            case "\n": output += #"\n"#.utf8
            case "\r": output += #"\r"#.utf8
            case "\t": output += #"\t"#.utf8
            case ..<" ": output += "\\u00\(byte >> 4)\(String(byte & 15, radix: 16))".utf8
            default: output.append(byte)
            }
        }
        output.append(UInt8(ascii: "\""))
    }
}
