/// UTF-8 as RFC 3629 defines it: no overlong forms, no surrogates, nothing above U+10FFFF.
package enum UTF8Text {
    /// True when `bytes` is well-formed UTF-8. ASCII is checked in blocks of 32 and 8 bytes.
    package static func isValid(_ bytes: UnsafeRawBufferPointer) -> Bool {
        let count = bytes.count
        var index = 0
        func word(at offset: Int) -> UInt64 { bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self) }
        func isASCII(_ word: UInt64) -> Bool { word & 0x8080_8080_8080_8080 == 0 }
        while index < count {
            while index &+ 32 <= count,
                isASCII(word(at: index) | word(at: index &+ 8) | word(at: index &+ 16) | word(at: index &+ 24))
            {
                index &+= 32
            }
            while index &+ 8 <= count, isASCII(word(at: index)) { index &+= 8 }
            // The last word may overlap the bytes that are checked already.
            if index == count || count >= 8 && index &+ 8 > count && isASCII(word(at: count &- 8)) { return true }
            let length = sequenceLength(in: bytes, at: index)
            if length == 0 { return false }
            index &+= length
        }
        return true
    }

    /// Returns the length of the sequence at `index`, or 0 if it is malformed or incomplete (Unicode table 3-7).
    @inlinable
    package static func sequenceLength(in bytes: UnsafeRawBufferPointer, at index: Int) -> Int {
        let length: Int
        var low: UInt8 = 0x80
        var high: UInt8 = 0xBF
        switch bytes[index] {
        case 0x00...0x7F: return 1
        case 0xC2...0xDF: length = 2
        case 0xE0:
            length = 3
            low = 0xA0
        case 0xED:
            length = 3
            high = 0x9F
        case 0xE1...0xEF: length = 3
        case 0xF0:
            length = 4
            low = 0x90
        case 0xF4:
            length = 4
            high = 0x8F
        case 0xF1...0xF3: length = 4
        default: return 0
        }
        guard bytes.count &- index >= length else { return 0 }
        let second = bytes[index &+ 1]
        guard second >= low, second <= high else { return 0 }
        var next = index &+ 2
        while next < index &+ length {
            guard bytes[next] & 0xC0 == 0x80 else { return 0 }
            next &+= 1
        }
        return length
    }
}
