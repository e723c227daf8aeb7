/// A member's name that can be compared with literals: `switch name { case "channel": … }`.
///
/// It holds its first sixteen bytes as two numbers, so that each case of a `switch` is a comparison with constants. It
/// is only valid as long as the scanned buffer.
@usableFromInline
package struct MemberName: Equatable {
    package let token: JSONValue
    /// The name as it is written.
    private var spelling: UnsafeRawBufferPointer
    private var isEscaped: Bool
    private let ignoresCase: Bool
    /// The length of the unescaped name.
    @usableFromInline var count: Int
    @usableFromInline var head: Head

    /// The first bytes of a name, filled up with zeros.
    @usableFromInline struct Head {
        @inlinable static var size: Int { 16 }

        @usableFromInline var low: UInt64
        @usableFromInline var high: UInt64

        @inlinable @inline(__always) func equals(_ other: Head) -> Bool { low == other.low && high == other.high }

        /// The optimizer turns this into constants if the bytes are a literal.
        @inlinable @inline(__always) init(_ bytes: UnsafeRawBufferPointer) {
            low = 0
            high = 0
            for index in 0..<min(bytes.count, 8) { low |= UInt64(bytes[index]) &<< (8 &* index) }
            for index in 8..<max(8, min(bytes.count, Head.size)) { high |= UInt64(bytes[index]) &<< (8 &* index &- 64) }
        }

        /// Reads the first `count` of sixteen bytes.
        @inline(__always) init(_ count: Int, at start: UnsafeRawPointer) {
            low = start.loadUnaligned(as: UInt64.self).littleEndian
            high = 0
            if count < 8 { low &= ~(.max &<< (count &* 8)) }
            guard count > 8 else { return }
            high = start.loadUnaligned(fromByteOffset: 8, as: UInt64.self).littleEndian
            if count < 16 { high &= ~(.max &<< (count &* 8 &- 64)) }
        }

        @inline(__always) mutating func lowercase() { (low, high) = (Head.lowercased(low), Head.lowercased(high)) }

        @inline(__always) private static func lowercased(_ word: UInt64) -> UInt64 {
            let ones: UInt64 = 0x0101_0101_0101_0101
            let ascii = word & (ones &* 0x7F)
            // The sums set the top bit of the bytes from "A" on, and of those after "Z".
            let capitals = (ascii &+ ones &* 0x3F) & ~(ascii &+ ones &* 0x25) & ~word & (ones &* 0x80)
            return word | capitals &>> 2
        }
    }

    /// - Parameter ignoresCase: the name is compared in lower case, as Go's and .NET's decoders do.
    @inline(__always) package init(_ token: JSONValue, _ scanner: JSONScanner, ignoresCase: Bool) {
        self.token = token
        self.ignoresCase = ignoresCase
        let (offset, length) = (token.range.lowerBound &+ 1, token.range.upperBound &- token.range.lowerBound &- 2)
        let start = scanner.base.baseAddress.unsafelyUnwrapped + offset
        spelling = UnsafeRawBufferPointer(start: start, count: length)
        isEscaped = token.isEscaped
        let canLoadHead = !isEscaped && offset <= scanner.base.count &- Head.size
        (count, head) = canLoadHead ? (length, Head(length, at: start)) : MemberName.measure(spelling, isEscaped)
        if ignoresCase { head.lowercase() }
    }

    @inline(never)
    private static func measure(_ spelling: UnsafeRawBufferPointer, _ isEscaped: Bool) -> (count: Int, head: Head) {
        guard isEscaped else { return (spelling.count, Head(spelling)) }
        return JSONText.unescaped(spelling).withUnsafeBytes { ($0.count, Head($0)) }
    }

    /// The unescaped name, in lower case if that is ignored.
    package var bytes: [UInt8] {
        let text = isEscaped ? JSONText.unescaped(spelling) : [UInt8](spelling)
        return ignoresCase ? text.map { $0 &- UInt8(ascii: "A") < 26 ? $0 | 0x20 : $0 } : text
    }

    package var text: String { String(decoding: bytes, as: UTF8.self) }

    /// - Parameter name: in lower case.
    package func renamed(_ name: StaticString) -> MemberName {
        var copy = self
        copy.spelling = UnsafeRawBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount)
        (copy.isEscaped, copy.count, copy.head) = (false, copy.spelling.count, Head(copy.spelling))
        return copy
    }

    /// Equal for equal names. It has no secret, so it is of no use for a table.
    @inline(__always) package var hash: UInt32 {
        let mixed = head.low &+ head.high &* 0xC2B2_AE3D_27D4_EB4F &+ UInt64(truncatingIfNeeded: count)
        return UInt32(truncatingIfNeeded: ((mixed ^ (mixed &>> 32)) &* 0x9E37_79B9_7F4A_7C15) &>> 32)
    }

    @usableFromInline
    package static func == (a: MemberName, b: MemberName) -> Bool {
        a.count == b.count && a.head.equals(b.head) && (a.count <= Head.size || a.bytes == b.bytes)
    }

    @inlinable @inline(__always)
    package static func ~= (literal: StaticString, name: MemberName) -> Bool {
        name.matches(UnsafeRawBufferPointer(start: literal.utf8Start, count: literal.utf8CodeUnitCount))
    }

    /// The same comparison for a name in a table.
    @inlinable @inline(__always) package func matches(_ text: String) -> Bool {
        guard text.utf8.count == count else { return false }
        var text = text
        return text.withUTF8 { matches(UnsafeRawBufferPointer($0)) }
    }

    @inlinable @inline(__always) func matches(_ other: UnsafeRawBufferPointer) -> Bool {
        count == other.count && head.equals(Head(other)) && (other.count <= Head.size || isLong(other))
    }

    @usableFromInline @inline(never) func isLong(_ other: UnsafeRawBufferPointer) -> Bool {
        !isEscaped && spelling.elementsEqual(other) || bytes.elementsEqual(other)
    }
}
