/// Lent bytes, with searches and comparisons that take many of them at a step and never read beyond them. Unlike a
/// buffer pointer, it has no optional address that each access would have to test.
struct ByteRun {
    typealias Block = SIMD16<UInt8>
    typealias Matches = SIMDMask<SIMD16<Int8>>

    let start: UnsafeRawPointer
    let count: Int

    @inline(__always)
    init(start: UnsafeRawPointer, count: Int) {
        self.start = start
        self.count = count
    }

    @inline(__always)
    init(_ buffer: UnsafeRawBufferPointer) {
        self.init(start: buffer.baseAddress ?? UnsafeRawPointer(("" as StaticString).utf8Start), count: buffer.count)
    }

    @inline(__always) init(_ text: StaticString) { self.init(start: text.utf8Start, count: text.utf8CodeUnitCount) }

    @inline(__always) var buffer: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: start, count: count) }

    @inline(__always) subscript(index: Int) -> UInt8 { load(UInt8.self, at: index) }

    @inline(__always)
    func load<Value: BitwiseCopyable>(_: Value.Type, at index: Int) -> Value {
        assert(index >= 0 && index + MemoryLayout<Value>.size <= count, "the value is within the run")
        return start.loadUnaligned(fromByteOffset: index, as: Value.self)
    }

    @inline(__always)
    func part(_ lower: Int, _ upper: Int) -> ByteRun {
        assert(0 <= lower && lower <= upper && upper <= count, "the part is within the run")
        return ByteRun(start: start + lower, count: upper &- lower)
    }

    // MARK: Searches

    /// Returns the index of the first byte from `first` on that `test` marks, or `count` if there is none.
    @inline(__always)
    func search(from first: Int, _ test: (Block) -> Matches) -> Int {
        var index = first
        while index <= count &- Block.scalarCount {
            if let place = ByteRun.place(of: test(load(Block.self, at: index))) { return index &+ place }
            index &+= Block.scalarCount
        }
        guard index < count, let place = ByteRun.place(of: test(part(index, count).padded())) else { return count }
        return min(count, index &+ place)
    }

    @inline(__always)
    private static func place(of matches: Matches) -> Int? {
        let halves = unsafeBitCast(matches, to: SIMD2<UInt64>.self)
        if halves.x != 0 { return halves.x.littleEndian.trailingZeroBitCount &>> 3 }
        return halves.y != 0 ? 8 &+ halves.y.littleEndian.trailingZeroBitCount &>> 3 : nil
    }

    /// The bytes of a run that is shorter than a block, followed by zeros.
    @inline(never)
    private func padded() -> Block {
        var block = Block.zero
        withUnsafeMutableBytes(of: &block) { $0.copyMemory(from: buffer) }
        return block
    }

    @inline(__always)
    func search(for byte: UInt8, from first: Int) -> Int { search(from: first) { $0 .== Block(repeating: byte) } }

    /// Tabs and line breaks are control characters too.
    @inline(__always)
    func searchForControl(from first: Int) -> Int {
        search(from: first) { ($0 .< Block(repeating: 0x20)) .| ($0 .== Block(repeating: 0x7F)) }
    }

    /// Returns the index of the first byte from `first` on that cannot be part of a token, or `count`.
    @inline(__always)
    func endOfToken(from first: Int) -> Int {
        var index = first
        while true {
            // Nearly all tokens consist of letters and hyphens.
            index = search(from: index) { block in
                let letters = (block | Block(repeating: 0x20)) &- Block(repeating: UInt8(ascii: "a"))
                return (letters .> Block(repeating: 25)) .& (block .!= Block(repeating: UInt8(ascii: "-")))
            }
            guard index < count, self[index] != UInt8(ascii: ":"), Octet.isToken(self[index]) else { return index }
            index &+= 1
        }
    }

    /// Returns the range without the spaces and tabs at its ends.
    @inline(__always)
    func trimming(_ lower: Int, _ upper: Int) -> Range<Int> {
        var (lower, upper) = (lower, upper)
        while lower < upper, Octet.isBlank(self[lower]) { lower &+= 1 }
        while lower < upper, Octet.isBlank(self[upper &- 1]) { upper &-= 1 }
        return Range(uncheckedBounds: (lower, upper))
    }

    // MARK: Comparisons

    @inline(__always) func equals(_ other: ByteRun) -> Bool { matches(other) { _ in 0 } }

    @inline(__always) func equals(_ text: StaticString) -> Bool { equals(ByteRun(text)) }

    /// Ignores the case of ASCII letters.
    @inline(never)
    func equalsIgnoringCase(_ other: ByteRun) -> Bool {
        matches(other) { word in
            // The sums set the high bit of those bytes that have reached "a", and of those that have passed "z".
            let ones = UInt64.max / 0xFF
            let small = (word | ones * 0x20) & (ones * 0x7F)
            return ((small &+ ones * 0x1F) & ~(small &+ ones * 0x05) & ~word & (ones * 0x80)) &>> 2
        }
    }

    /// - Parameter ignored: returns the bits in which another word may differ from this one.
    @inline(__always)
    private func matches(_ other: ByteRun, ignoring ignored: (UInt64) -> UInt64) -> Bool {
        guard count == other.count else { return false }
        @inline(__always) func isSame(_ word: (ByteRun) -> UInt64) -> Bool {
            (word(self) ^ word(other)) & ~ignored(word(self)) == 0
        }
        // The pieces may overlap.
        let count = other.count
        guard count >= 4 else {
            return count == 0 || isSame { UInt64($0[0]) | UInt64($0[count &>> 1]) << 8 | UInt64($0[count &- 1]) << 16 }
        }
        guard count >= 8 else {
            return isSame { UInt64($0.load(UInt32.self, at: 0)) | UInt64($0.load(UInt32.self, at: count &- 4)) << 32 }
        }
        var index = 0
        while index < count &- 8 {
            guard isSame({ $0.load(UInt64.self, at: index) }) else { return false }
            index &+= 8
        }
        return isSame { $0.load(UInt64.self, at: count &- 8) }
    }
}

extension String {
    /// Lends the UTF-8 of the text.
    @inline(__always)
    func withRun<Result>(_ body: (ByteRun) -> Result) -> Result {
        var text = self
        return text.withUTF8 { body(ByteRun(UnsafeRawBufferPointer($0))) }
    }
}

extension [UInt8] {
    @inline(__always) func withRun<Result>(_ body: (ByteRun) -> Result) -> Result {
        withUnsafeBytes { body(ByteRun($0)) }
    }
}

extension ArraySlice<UInt8> {
    @inline(__always) func withRun<Result>(_ body: (ByteRun) -> Result) -> Result {
        withUnsafeBytes { body(ByteRun($0)) }
    }
}
