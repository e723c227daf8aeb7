/// Sorted integers in a single buffer, like Redis's intset. All use the width of the largest one ever added.
struct IntegerSet: Sendable {
    private(set) var bytes: PackedBytes

    init(_ bytes: PackedBytes) { self.bytes = bytes }
    init(seed: UInt64) { bytes = PackedBytes(.integers, seed: seed) }

    var count: Int { bytes.count }

    /// The estimated memory. It does not depend on integers that have been removed, which a snapshot does not keep.
    var footprint: Int {
        guard count > 0 else { return PackedBytes.footprint(0) }
        return PackedBytes.footprint(count * max(Self.width(of: self[0]), Self.width(of: self[count - 1])))
    }

    private static func width(of number: Int64) -> Int {
        Int8(exactly: number) != nil ? 1 : Int16(exactly: number) != nil ? 2 : Int32(exactly: number) != nil ? 4 : 8
    }

    @inline(__always)
    private static func load(_ index: Int, _ width: Int, _ bytes: BorrowedBytes) -> Int64 {
        // Reads the eight bytes that end with the integer. Before the first one, there is the header.
        let word = bytes.load(Int64.self, at: PackedBytes.header + (index + 1) * width - 8)
        return Int64(littleEndian: word) &>> Int64(64 - 8 * width)
    }

    subscript(index: Int) -> Int64 {
        precondition(index >= 0 && index < count)
        let width = bytes.width
        return bytes.read { Self.load(index, width, $0) }
    }

    /// Returns the first index whose number is not less than `number`, and whether it is `number`.
    func place(of number: Int64) -> (index: Int, isThere: Bool) {
        let (count, width) = (count, bytes.width)
        return bytes.read { bytes in
            var (low, high) = (0, count)
            while low < high {
                let middle = (low + high) / 2
                if Self.load(middle, width, bytes) < number { low = middle + 1 } else { high = middle }
            }
            return (low, low < count && Self.load(low, width, bytes) == number)
        }
    }

    /// `index` is what `place` has returned.
    mutating func insert(_ number: Int64, at index: Int) {
        if Self.width(of: number) > bytes.width {
            var wider = IntegerSet(seed: bytes.seed)
            wider.bytes.width = Self.width(of: number)
            for index in 0..<count { wider.insert(self[index], at: index) }
            self = wider
        }
        let (width, end) = (bytes.width, bytes.size)
        let offset = PackedBytes.header + index * width
        bytes.change(growth: width, count: count + 1) { bytes in
            bytes.move(offset..<end, by: width)
            for step in 0..<width { bytes[offset + step] = UInt8(truncatingIfNeeded: number >> (8 * step)) }
        }
    }

    mutating func remove(at index: Int) {
        let (width, end) = (bytes.width, bytes.size)
        bytes.change(growth: -width, count: count - 1) { bytes in
            bytes.move(PackedBytes.header + (index + 1) * width..<end, by: -width)
        }
    }
}
