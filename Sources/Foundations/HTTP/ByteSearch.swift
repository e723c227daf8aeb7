/// Searches and comparisons that take many bytes at a step. None of them reads outside its buffer.
extension UnsafeRawBufferPointer {
    typealias Block = SIMD16<UInt8>
    typealias Matches = SIMDMask<SIMD16<Int8>>

    /// Returns the index of the first byte from `start` on that `test` marks, or `count` if there is none.
    @inline(__always)
    func search(from start: Int, _ test: (Block) -> Matches) -> Int {
        var index = start
        while index < count {
            let isWhole = count &- index >= Block.scalarCount
            let block = isWhole ? loadUnaligned(fromByteOffset: index, as: Block.self) : lastBlock(from: index)
            let halves = unsafeBitCast(test(block), to: SIMD2<UInt64>.self)
            let (low, high) = (halves.x.littleEndian, halves.y.littleEndian)
            if low != 0 { return Swift.min(count, index &+ low.trailingZeroBitCount &>> 3) }
            if high != 0 { return Swift.min(count, index &+ 8 &+ high.trailingZeroBitCount &>> 3) }
            index &+= Block.scalarCount
        }
        return count
    }

    /// The few bytes from `start` on, followed by zeros.
    @inline(never)
    private func lastBlock(from start: Int) -> Block {
        var block = Block.zero
        withUnsafeMutableBytes(of: &block) { $0.copyMemory(from: part(start, count)) }
        return block
    }

    @inline(__always)
    func search(for byte: UInt8, from start: Int) -> Int { search(from: start) { $0 .== Block(repeating: byte) } }

    /// Tabs and line breaks are control characters too.
    @inline(__always)
    func searchForControl(from start: Int) -> Int {
        search(from: start) { ($0 .< Block(repeating: 0x20)) .| ($0 .== Block(repeating: 0x7F)) }
    }

    /// Returns the index of the first byte from `start` on that cannot be part of a token, or `count`.
    @inline(__always)
    func endOfToken(from start: Int) -> Int {
        var index = start
        while true {
            // Nearly all tokens consist of letters and hyphens.
            index = search(from: index) { block in
                let letters = (block | Block(repeating: 0x20)) &- Block(repeating: UInt8(ascii: "a"))
                return (letters .> Block(repeating: 25)) .& (block .!= Block(repeating: UInt8(ascii: "-")))
            }
            guard index < count, Octet.isToken(self[index]) else { return index }
            index &+= 1
        }
    }

    /// Like a slice, but without the checks of a release build.
    @inline(__always)
    func part(_ start: Int, _ end: Int) -> UnsafeRawBufferPointer {
        assert(0 <= start && start <= end && end <= count, "the part is within the buffer")
        return UnsafeRawBufferPointer(start: baseAddress?.advanced(by: start), count: end &- start)
    }

    @inline(__always)
    func equals(_ text: StaticString) -> Bool {
        isSame(as: UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount)) { $0 }
    }

    /// Ignores the case of ASCII letters.
    @inline(__always)
    func equalsIgnoringCase(_ other: UnsafeRawBufferPointer) -> Bool {
        isSame(as: other) { word in
            // Each sum sets the high bit of those bytes that have reached "A", or passed "Z".
            let (ones, ascii) = (UInt64.max / 0xFF, word & (UInt64.max / 0xFF * 0x7F))
            let capitals = (ascii &+ ones * 0x3F) & ~(ascii &+ ones * 0x25) & ~word & (ones * 0x80)
            return word | capitals &>> 2
        }
    }

    /// - Parameter normalize: changes each byte of a word on its own.
    @inline(__always)
    func isSame(as other: UnsafeRawBufferPointer, after normalize: (UInt64) -> UInt64) -> Bool {
        guard count == other.count else { return false }
        @inline(__always) func matches<Word: FixedWidthInteger & BitwiseCopyable>(_: Word.Type, at index: Int) -> Bool {
            let left = UInt64(truncatingIfNeeded: loadUnaligned(fromByteOffset: index, as: Word.self))
            let right = UInt64(truncatingIfNeeded: other.loadUnaligned(fromByteOffset: index, as: Word.self))
            return left == right || normalize(left) == normalize(right)
        }
        // The last word may overlap the one before it.
        let count = other.count
        guard count >= 4 else { return (0..<count).allSatisfy { matches(UInt8.self, at: $0) } }
        guard count >= 8 else { return matches(UInt32.self, at: 0) && matches(UInt32.self, at: count &- 4) }
        var index = 0
        while index < count &- 8 {
            guard matches(UInt64.self, at: index) else { return false }
            index &+= 8
        }
        return matches(UInt64.self, at: count &- 8)
    }
}

extension String {
    /// Lends the UTF-8 of the text.
    @inline(__always)
    func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        var text = self
        return text.withUTF8 { body(UnsafeRawBufferPointer($0)) }
    }
}
