import Primitives

/// Converts between numbers and text as Lua does: `%.14g` in one direction, C's `strtod` in the other.
enum NumberText {
    private static let precision = 14

    static func text(_ number: Double) -> String { String(decoding: bytes(number), as: UTF8.self) }

    /// An integer that is written with all of its digits; nil for other numbers.
    @inline(__always)
    private static func shortInteger(_ number: Double) -> Int64? {
        guard number.magnitude < 1e14 else { return nil }
        let integer = Int64(number)
        return Double(integer) == number && !(integer == 0 && number.sign == .minus) ? integer : nil
    }

    static func string(_ number: Double, in heap: Heap) -> LuaString {
        guard let integer = shortInteger(number) else { return heap.string(bytes(number)) }
        var count = integer < 0 ? 2 : 1
        var rest = integer.magnitude
        while rest >= 10 {
            rest /= 10
            count += 1
        }
        let string = heap.string(count: count)
        _ = Decimal.write(integer, before: count, in: UnsafeMutableBufferPointer(start: string.start, count: count))
        return string
    }

    static func bytes(_ number: Double) -> [UInt8] {
        if let integer = shortInteger(number) { return Decimal.bytes(of: integer) }
        guard number.isFinite else { return special(number) }
        var digits = DecimalDigits(shortest: number)
        // Rounding the shortest digits gives the same as rounding all of them, except for ties, and for numbers that
        // are so small that they have fewer digits.
        if digits.isTie(after: precision) || !number.isNormal { digits = DecimalDigits(exactly: number) }
        digits.round(to: precision)
        return (number.sign == .minus ? [UInt8(ascii: "-")] : []) + digits.general(precision: precision)
    }

    /// The sign of NaN depends on the processor. Redis on x86 shows it for most calculations.
    static func special(_ number: Double) -> [UInt8] {
        Array((number.isNaN ? "-nan" : number < 0 ? "-inf" : "inf").utf8)
    }

    static func isBlank(_ byte: UInt8) -> Bool { byte == 32 || (byte >= 9 && byte <= 13) }

    /// Returns nil if the text is not a number with optional surrounding whitespace.
    static func number(_ text: UnsafeBufferPointer<UInt8>) -> Double? {
        // Most strings are short decimal integers.
        if text.count > 0, text.count <= 15 {
            var value = 0
            var position = 0
            while position < text.count, text[position] &- 48 <= 9 {
                value = value * 10 + Int(text[position] - 48)
                position += 1
            }
            if position == text.count { return Double(value) }
        }
        // So are times with fractions, which need none of the checks below.
        if text.allSatisfy({ $0 &- 48 <= 9 || $0 == UInt8(ascii: ".") }) {
            return Double(String(decoding: text, as: UTF8.self))
        }
        // C strings end at a NUL byte.
        var rest = text[...].prefix { $0 != 0 }.drop(while: isBlank)
        while let last = rest.last, isBlank(last) { rest.removeLast() }
        guard isNumber(rest) else { return nil }
        return Double(String(decoding: rest, as: UTF8.self))
    }

    private static func isNumber(_ text: Slice<UnsafeBufferPointer<UInt8>>) -> Bool {
        var rest = text
        func take(_ bytes: UInt8...) -> Bool {
            guard let first = rest.first, bytes.contains(first | 32) || bytes.contains(first) else { return false }
            rest.removeFirst()
            return true
        }
        func takeDigits(_ isDigit: (UInt8) -> Bool) -> Int {
            let count = rest.prefix(while: isDigit).count
            rest.removeFirst(count)
            return count
        }
        _ = take(UInt8(ascii: "+")) || take(UInt8(ascii: "-"))
        let word = String(decoding: rest.prefix(9).map { $0 | 32 }, as: UTF8.self)
        if word == "inf" || word == "infinity" || word == "nan" { return true }
        let isHexadecimal = rest.count > 2 && rest.first == 48 && word.dropFirst().first == "x"
        if isHexadecimal { rest.removeFirst(2) }
        let isDigit: (UInt8) -> Bool = { byte in
            Lexer.isDigit(byte) || (isHexadecimal && byte | 32 >= 97 && byte | 32 <= 102)
        }
        var count = takeDigits(isDigit)
        if take(UInt8(ascii: ".")) { count += takeDigits(isDigit) }
        guard count > 0 else { return false }
        if take(isHexadecimal ? UInt8(ascii: "p") : UInt8(ascii: "e")) {
            _ = take(UInt8(ascii: "+")) || take(UInt8(ascii: "-"))
            guard takeDigits(Lexer.isDigit) > 0 else { return false }
        }
        return rest.isEmpty
    }
}
