import Primitives

/// Helper functions for the contents of JSON strings: finding special bytes and unescaping.
package enum JSONText {
    /// Returns the first index from `start` on with a quote, a backslash, a control character or a non-ASCII byte, or
    /// `count` if there is none. Checks eight bytes at a time.
    @inline(__always)
    static func firstSpecial(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        let tops: UInt64 = 0x8080_8080_8080_8080
        var index = start
        while index &+ 8 <= bytes.count {
            let word = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self))
            let quote = word ^ (ones &* 0x22)
            let backslash = word ^ (ones &* 0x5C)
            // Each term sets the top bit of a byte that matches. A borrow can cause false hits, but only above a real
            // one, and only the lowest hit is used.
            let hits =
                (word | ((word &- ones &* 0x20) & ~word) | ((quote &- ones) & ~quote)
                    | ((backslash &- ones) & ~backslash)) & tops
            if hits != 0 { return index &+ hits.trailingZeroBitCount / 8 }
            index &+= 8
        }
        while index < bytes.count {
            let byte = bytes[index]
            if byte < 0x20 || byte >= 0x80 || byte == 0x22 || byte == 0x5C { return index }
            index &+= 1
        }
        return bytes.count
    }

    /// Returns the first index from `start` on with a line feed or a carriage return, or `count` if there is none.
    static func firstLineBreak(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        first(0x0A, or: 0x0D, in: bytes, from: start)
    }

    @inline(__always)
    private static func first(_ one: UInt8, or other: UInt8, in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var index = start
        while index &+ 8 <= bytes.count {
            let word = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self))
            let a = word ^ (ones &* UInt64(one))
            let b = word ^ (ones &* UInt64(other))
            let hits = (((a &- ones) & ~a) | ((b &- ones) & ~b)) & (ones &* 0x80)
            if hits != 0 { return index &+ hits.trailingZeroBitCount / 8 }
            index &+= 8
        }
        while index < bytes.count {
            if bytes[index] == one || bytes[index] == other { return index }
            index &+= 1
        }
        return bytes.count
    }

    /// Returns the value of the four hexadecimal digits at `index`, or nil if they are invalid. They must be inside the
    /// buffer.
    private static func codeUnit(in bytes: UnsafeRawBufferPointer, at index: Int) -> UInt32? {
        var unit: UInt32 = 0
        for offset in 0..<4 {
            guard let digit = Hex.value(bytes[index + offset]) else { return nil }
            unit = unit << 4 | UInt32(digit)
        }
        return unit
    }

    /// Reads the `\u` escape at `index`, or both escapes of a surrogate pair. Returns nil if there is none. `scalar` is
    /// nil for a lone surrogate.
    static func unicodeEscape(in bytes: UnsafeRawBufferPointer, at index: Int) -> (scalar: Unicode.Scalar?, end: Int)? {
        func unit(at index: Int) -> UInt32? {
            guard index + 6 <= bytes.count, bytes[index] == UInt8(ascii: "\\"), bytes[index + 1] == UInt8(ascii: "u")
            else { return nil }
            return codeUnit(in: bytes, at: index + 2)
        }
        guard let high = unit(at: index) else { return nil }
        guard 0xD800...0xDBFF ~= high, let low = unit(at: index + 6), 0xDC00...0xDFFF ~= low else {
            return (Unicode.Scalar(high), index + 6)
        }
        let bits: UInt32 = (high & 0x3FF) << 10 | low & 0x3FF
        return (Unicode.Scalar(0x10000 + bits), index + 12)
    }

    /// Appends validated JSON with U+FFFD in place of each lone surrogate, which keeps its length. The parsers of PHP,
    /// Swift and Rust would reject the whole frame or response around it.
    package static func appendWellFormed(_ json: UnsafeRawBufferPointer, to out: inout [UInt8]) {
        let start = out.count
        out.append(contentsOf: json)
        var index = 0
        while true {
            index = first(0x5C, or: 0x5C, in: json, from: index)
            guard index < json.count else { return }
            let escape = unicodeEscape(in: json, at: index)
            if let escape, escape.scalar == nil {
                out.replaceSubrange((start + index)..<(start + escape.end), with: #"\ufffd"#.utf8)
            }
            index = escape?.end ?? index + 2
        }
    }

    /// Unescapes the contents of a string that a `JSONScanner` has validated. A lone surrogate becomes U+FFFD.
    static func unescaped(_ raw: UnsafeRawBufferPointer) -> [UInt8] {
        var out: [UInt8] = []
        out.reserveCapacity(raw.count)
        var index = 0
        while index < raw.count {
            guard raw[index] == UInt8(ascii: "\\") else {
                out.append(raw[index])
                index += 1
                continue
            }
            if let escape = unicodeEscape(in: raw, at: index) {
                out += (escape.scalar ?? "\u{FFFD}").utf8
                index = escape.end
                continue
            }
            index += 2
            switch raw[index - 1] {
            case UInt8(ascii: "b"): out.append(0x08)
            case UInt8(ascii: "f"): out.append(0x0C)
            case UInt8(ascii: "n"): out.append(0x0A)
            case UInt8(ascii: "r"): out.append(0x0D)
            case UInt8(ascii: "t"): out.append(0x09)
            default: out.append(raw[index - 1])
            }
        }
        return out
    }
}
