import Primitives

/// Helper functions for the contents of JSON strings: finding special bytes and unescaping.
package enum JSONText {
    /// Returns the first index from `start` on with a quote, a backslash, a control character or a non-ASCII byte, or
    /// `count` if there is none.
    @inline(__always)
    static func firstSpecial(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        guard let base = bytes.baseAddress else { return 0 }
        return firstSpecial(at: base, count: bytes.count, from: start)
    }

    @_transparent
    static func firstSpecial(at base: UnsafeRawPointer, count: Int, from start: Int) -> Int {
        // As signed numbers, the bytes beyond ASCII are negative.
        first(at: base, count: count, from: start, below: 0x20, or: 0x22, 0x22)
    }

    /// The same for a line feed, a carriage return or a backslash.
    @inline(__always)
    static func firstLineBreakOrEscape(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        guard let base = bytes.baseAddress else { return 0 }
        return first(at: base, count: bytes.count, from: start, below: .min, or: 0x0A, 0x0D)
    }

    /// Finds a backslash, one of two other bytes, or one below `bound`. Tests sixteen bytes at a time.
    @_transparent
    static func first(
        at base: UnsafeRawPointer,
        count: Int,
        from start: Int,
        below bound: Int8,
        or one: Int8,
        _ other: Int8
    ) -> Int {
        typealias Block = SIMD16<Int8>
        var index = start
        // The last block may overlap the one before it, in which nothing was found.
        while index < count, start <= count &- 16 {
            index = min(index, count &- 16)
            let block = base.loadUnaligned(fromByteOffset: index, as: Block.self)
            let isLow: SIMDMask<Block> = block .< Block(repeating: bound)
            let isNamed: SIMDMask<Block> = (block .== Block(repeating: one)) .| (block .== Block(repeating: other))
            let hits = unsafeBitCast(isLow .| isNamed .| (block .== Block(repeating: 0x5C)), to: SIMD2<UInt64>.self)
            if hits.x != 0 { return index &+ hits.x.littleEndian.trailingZeroBitCount &>> 3 }
            if hits.y != 0 { return index &+ 8 &+ hits.y.littleEndian.trailingZeroBitCount &>> 3 }
            index &+= 16
        }
        while index < count {
            let byte = base.load(fromByteOffset: index, as: Int8.self)
            if byte < bound || byte == one || byte == other || byte == 0x5C { return index }
            index &+= 1
        }
        return count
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
    ///
    /// - Parameter onOneLine: line breaks become spaces. They can only occur between tokens.
    package static func appendWellFormed(
        _ json: UnsafeRawBufferPointer,
        onOneLine: Bool = false,
        to out: inout some ByteSink
    ) {
        var start = 0
        var index = firstLineBreakOrEscape(in: json, from: 0)
        while index < json.count {
            let isEscape = json[index] == UInt8(ascii: "\\")
            let escape = isEscape ? unicodeEscape(in: json, at: index) : nil
            let end = escape?.end ?? index + (isEscape ? 2 : 1)
            if isEscape ? escape != nil && escape?.scalar == nil : onOneLine {
                out.writeRaw(UnsafeRawBufferPointer(rebasing: json[start..<index]))
                out.writeLiteral(isEscape ? #"\ufffd"# : " ")
                start = end
            }
            index = firstLineBreakOrEscape(in: json, from: end)
        }
        out.writeRaw(UnsafeRawBufferPointer(rebasing: json[start...]))
    }

    /// Unescapes the contents of a string that a `JSONScanner` has validated. A lone surrogate becomes U+FFFD.
    static func unescaped(_ raw: UnsafeRawBufferPointer) -> [UInt8] {
        // No escape is shorter than what it stands for.
        var out = [UInt8](repeating: 0, count: raw.count)
        var (index, count) = (0, 0)
        @inline(__always) func put(_ byte: UInt8) {
            out[count] = byte
            count += 1
        }
        while index < raw.count {
            guard raw[index] == UInt8(ascii: "\\") else {
                put(raw[index])
                index += 1
                continue
            }
            if let escape = unicodeEscape(in: raw, at: index) {
                for byte in (escape.scalar ?? "\u{FFFD}").utf8 { put(byte) }
                index = escape.end
                continue
            }
            index += 2
            switch raw[index - 1] {
            case UInt8(ascii: "b"): put(0x08)
            case UInt8(ascii: "f"): put(0x0C)
            case UInt8(ascii: "n"): put(0x0A)
            case UInt8(ascii: "r"): put(0x0D)
            case UInt8(ascii: "t"): put(0x09)
            default: put(raw[index - 1])
            }
        }
        out.removeLast(raw.count - count)
        return out
    }
}
