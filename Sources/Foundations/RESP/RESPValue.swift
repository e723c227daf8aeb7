/// A value that a Redis server sends, in RESP2 or RESP3. Source:
/// https://github.com/redis/redis-specifications/blob/master/protocol/RESP3.md
package enum RESPValue: Equatable, Sendable {
    /// `+` line.
    case simple(String)
    /// `-` line or `!` blob: a code in upper case, then text.
    case error(String)
    /// `:`
    case integer(Int64)
    /// `$`, or `=` (verbatim) without its format.
    case bulk([UInt8])
    /// `_`, and RESP2's `$-1` and `*-1`.
    case null
    /// `#`
    case boolean(Bool)
    /// `,`
    case double(Double)
    /// `(`: a number of any size, in decimal digits.
    case bigNumber(String)
    /// `*`
    case array([RESPValue])
    /// `~`
    case set([RESPValue])
    /// `%`: keys and values alternate, in the server's order.
    case map([RESPValue])
    /// `>`: out-of-band data, which is not the reply to a command.
    case push([RESPValue])

    /// The text of any kind of string.
    package var text: String? {
        switch self {
        case .simple(let text), .bigNumber(let text): text
        case .bulk(let bytes): String(validating: bytes, as: UTF8.self)
        default: nil
        }
    }

    /// The bytes of any kind of string.
    package var bytes: [UInt8]? {
        switch self {
        case .simple(let text): Array(text.utf8)
        case .bulk(let bytes): bytes
        default: nil
        }
    }

    /// The value of an integer, or of a string that holds one.
    package var number: Int64? {
        if case .integer(let number) = self { return number }
        return text.flatMap { Int64($0) }
    }

    /// The elements of any kind of aggregate.
    package var elements: [RESPValue]? {
        switch self {
        case .array(let elements), .set(let elements), .map(let elements), .push(let elements): elements
        default: nil
        }
    }

    /// The text of an error.
    package var errorText: String? {
        if case .error(let text) = self { return text }
        return nil
    }

    /// Returns the value of a key, in a map or in a flat array of keys and values (RESP2).
    package func member(_ key: String) -> RESPValue? {
        guard let elements else { return nil }
        var index = 0
        while index + 1 < elements.count {
            if elements[index].text == key { return elements[index + 1] }
            index += 2
        }
        return nil
    }
}
