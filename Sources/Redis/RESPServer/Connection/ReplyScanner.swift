import Primitives

/// Finds where one RESP reply ends and the next begins, in encoded replies.
enum ReplyScanner {
    /// Returns the end of the reply at `start`, or nil if the bytes are not well-formed.
    static func end(_ bytes: UnsafeRawBufferPointer, from start: Int) -> Int? {
        var position = start
        var missing = 1
        while missing > 0 {
            guard position < bytes.count, let line = lineEnd(bytes, position) else { return nil }
            missing -= 1
            switch bytes[position] {
            case UInt8(ascii: "$"), UInt8(ascii: "="), UInt8(ascii: "!"):
                guard let length = count(bytes, position + 1, line) else { return nil }
                position = length < 0 ? line + 2 : line + 2 + length + 2
            case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"):
                guard let elements = count(bytes, position + 1, line) else { return nil }
                missing += max(0, elements)
                position = line + 2
            case UInt8(ascii: "%"):
                guard let pairs = count(bytes, position + 1, line) else { return nil }
                missing += max(0, pairs) * 2
                position = line + 2
            default: position = line + 2
            }
        }
        return position <= bytes.count ? position : nil
    }

    /// The ranges of the replies in `bytes`.
    static func split(_ bytes: UnsafeRawBufferPointer, from start: Int = 0) -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        var position = start
        while position < bytes.count, let next = end(bytes, from: position) {
            ranges.append(position..<next)
            position = next
        }
        return ranges
    }

    /// The elements of the array or set that `bytes` contains. Nil if it contains a null or anything else.
    static func elements(_ bytes: [UInt8]) -> [Range<Int>]? {
        bytes.withUnsafeBytes { raw in firstElement(raw).map { split(raw, from: $0.start) } }
    }

    /// Where the elements of an array or set begin, and their number. Nil for a null or anything else.
    static func firstElement(_ bytes: UnsafeRawBufferPointer) -> (start: Int, count: Int)? {
        guard let first = bytes.first, first == UInt8(ascii: "*") || first == UInt8(ascii: "~"),
            let line = lineEnd(bytes, 0), let number = count(bytes, 1, line), number >= 0
        else { return nil }
        return (line + 2, number)
    }

    /// The number of elements of the reply at `start`, or 0 if it has none. A pair of a map counts as two, as in RESP2.
    static func elementCount(_ bytes: UnsafeRawBufferPointer, at start: Int) -> Int {
        guard "*~%".utf8.contains(bytes[start]), let line = lineEnd(bytes, start),
            let number = count(bytes, start + 1, line)
        else { return 0 }
        return max(0, number) * (bytes[start] == UInt8(ascii: "%") ? 2 : 1)
    }

    /// An integer reply's value.
    static func integer(_ bytes: [UInt8]) -> Int64? {
        bytes.withUnsafeBytes { raw in
            guard raw.first == UInt8(ascii: ":"), let line = lineEnd(raw, 0) else { return nil }
            return Decimal.integer(raw[1..<line])
        }
    }

    /// A bulk string's content.
    static func bulk(_ bytes: ArraySlice<UInt8>) -> [UInt8]? {
        bytes.withUnsafeBytes { raw in
            guard raw.first == UInt8(ascii: "$"), let line = lineEnd(raw, 0), let length = count(raw, 1, line),
                length >= 0, line + 2 + length <= raw.count
            else { return nil }
            return [UInt8](raw[(line + 2)..<(line + 2 + length)])
        }
    }

    private static func lineEnd(_ bytes: UnsafeRawBufferPointer, _ start: Int) -> Int? {
        var position = start
        while position + 1 < bytes.count {
            if bytes[position] == 13 { return position }
            position += 1
        }
        return nil
    }

    private static func count(_ bytes: UnsafeRawBufferPointer, _ start: Int, _ end: Int) -> Int? {
        guard let value = Decimal.integer(bytes[start..<end]), value < Int64(Int32.max) else { return nil }
        return Int(value)
    }
}
