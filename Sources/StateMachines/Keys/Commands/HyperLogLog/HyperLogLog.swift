/// An estimate of how many distinct elements were added, which takes at most 12 KiB. It consists of the bytes that
/// Redis keeps in a string, so that a client, `DUMP` and a migration to or from Redis see the same.
///
/// The hash of an element chooses one of 16,384 registers. A register is the longest run of zeros that its hashes began
/// with, plus one. The bytes begin with a 16-byte header: `HYLL`, the encoding, three unused ones, and the last
/// estimate (little-endian; its highest bit says that it is outdated). The registers follow:
///
/// - *dense*: 6 bits for each register
/// - *sparse*: runs of equal registers, as long as that takes little memory (see `SparseRun`)
///
/// Sources: Redis's hyperloglog.c for the bytes; Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
/// sketches" (arXiv:1702.01284), for the estimate.
struct HyperLogLog {
    enum Encoding: UInt8 {
        case dense = 0
        case sparse = 1
    }

    /// The header and the registers.
    private(set) var bytes: [UInt8]

    static let indexBits: UInt64 = 14
    static let registerCount = 1 << 14
    static let headerSize = 16
    static let denseSize = headerSize + registerCount * 6 / 8
    private static let magic = Array("HYLL".utf8)
    /// The bits of a hash that are not used as an index. A register is at most one more.
    private static let hashBits = 64 - Int(indexBits)

    static let wrongType = CommandError.message("WRONGTYPE Key is not a valid HyperLogLog string value.")
    static let corrupted = CommandError.message("INVALIDOBJ Corrupted HLL object detected")

    /// Creates an empty HyperLogLog.
    init() {
        bytes = HyperLogLog.magic + [Encoding.sparse.rawValue] + Array(repeating: 0, count: 11)
        SparseRun(value: 0, length: HyperLogLog.registerCount).append(to: &bytes)
    }

    /// Throws if the string is something else. The registers are only checked when they are used.
    init(_ string: consuming [UInt8]) throws(CommandError) {
        guard HyperLogLog.isOne(string) else { throw HyperLogLog.wrongType }
        bytes = string
    }

    /// For a string that has been found to be a HyperLogLog.
    init(known string: consuming [UInt8]) {
        bytes = string
        assert(HyperLogLog.isOne(bytes), "the caller has checked the string")
    }

    private static func isOne(_ string: [UInt8]) -> Bool {
        guard string.count >= headerSize, string.starts(with: magic) else { return false }
        switch Encoding(rawValue: string[4]) {
        case .dense: return string.count == denseSize
        case .sparse: return true
        case nil: return false
        }
    }

    var encoding: Encoding { bytes[4] == Encoding.dense.rawValue ? .dense : .sparse }

    // MARK: Estimate

    /// The estimate that is stored in the header; nil if registers have changed since.
    private(set) var knownCount: Int64? {
        get {
            guard bytes[15] & 0x80 == 0 else { return nil }
            return bytes[8..<16].reversed().reduce(0) { $0 << 8 | Int64($1) }
        }
        set {
            guard let newValue else {
                bytes[15] |= 0x80
                return
            }
            for index in 0..<8 { bytes[8 + index] = UInt8(truncatingIfNeeded: newValue >> Int64(8 * index)) }
        }
    }

    /// Estimates the number of elements, and stores it in the header.
    mutating func count() throws(CommandError) -> Int64 {
        var histogram = Histogram()
        switch encoding {
        case .dense: histogram.add { add in forEachDense(add) }
        case .sparse: try forEachRun { _, run in histogram.add(run.value, times: run.length) }
        }
        let count = histogram.estimate
        knownCount = count
        return count
    }

    /// Estimates the number of elements from the values of all registers.
    static func count(_ registers: [UInt8]) -> Int64 {
        var histogram = Histogram()
        for register in registers { histogram.add(register, times: 1) }
        return histogram.estimate
    }

    /// The number of registers with each value.
    private struct Histogram {
        private var counts = [Int](repeating: 0, count: 64)

        mutating func add(_ value: UInt8, times: Int) { counts[Int(value)] += times }

        /// Adds the six-bit values that `registers` provides, without a check for each.
        @inline(__always)
        mutating func add(_ registers: (_ add: (UInt8) -> Void) -> Void) {
            counts.withUnsafeMutableBufferPointer { counts in registers { [counts] in counts[Int($0 & 63)] &+= 1 } }
        }

        /// Only uses operations whose results IEEE 754 defines, because the estimate is part of the replicated state.
        var estimate: Int64 {
            let total = Double(HyperLogLog.registerCount)
            let longest = HyperLogLog.hashBits + 1
            var sum = total * Histogram.tau((total - Double(counts[longest])) / total)
            for value in stride(from: longest - 1, through: 1, by: -1) { sum = (sum + Double(counts[value])) * 0.5 }
            sum += total * Histogram.sigma(Double(counts[0]) / total)
            let halfByLog2 = 0.721347520444481703680
            let estimate = (halfByLog2 * total * total / sum).rounded(.toNearestOrAwayFromZero)
            // Only hand-crafted registers can overflow the estimate. Return what C's conversion would.
            return Int64(exactly: estimate) ?? .min
        }

        /// The contribution of empty registers: x + x² + 2x⁴ + 4x⁸ + …
        private static func sigma(_ part: Double) -> Double {
            if part == 1 { return .infinity }
            var (power, factor, sum, before) = (part, 1.0, part, Double.nan)
            while sum != before {
                power *= power
                before = sum
                sum += power * factor
                factor += factor
            }
            return sum
        }

        /// The contribution of full registers.
        private static func tau(_ part: Double) -> Double {
            if part == 0 || part == 1 { return 0 }
            var (root, factor, sum, before) = (part, 1.0, 1 - part, Double.nan)
            while sum != before {
                root = root.squareRoot()
                before = sum
                factor *= 0.5
                sum -= (1 - root) * (1 - root) * factor
            }
            return sum / 3
        }
    }

    // MARK: Adding

    /// Adds an element. Returns false if that changes nothing. A sparse encoding that would need more than `sparseMax`
    /// bytes becomes dense.
    mutating func add(_ element: some ByteString, sparseMax: Int64) throws(CommandError) -> Bool {
        let hash = HyperLogLog.hash(element)
        let zeros = min((hash >> HyperLogLog.indexBits).trailingZeroBitCount, HyperLogLog.hashBits)
        let index = Int(hash & UInt64(HyperLogLog.registerCount - 1))
        return try raise(index, to: UInt8(zeros + 1), sparseMax: sparseMax)
    }

    /// Raises a register to a value. Returns false if it is not lower.
    mutating func raise(_ index: Int, to value: UInt8, sparseMax: Int64) throws(CommandError) -> Bool {
        if encoding == .sparse {
            switch try raiseSparse(index, to: value, sparseMax: sparseMax) {
            case .unchanged: return false
            case .raised:
                knownCount = nil
                return true
            case .tooLarge: try makeDense()
            }
        }
        guard value > self[dense: index] else { return false }
        self[dense: index] = value
        knownCount = nil
        return true
    }

    /// Invalidates the cached estimate in the header.
    mutating func forgetCount() { knownCount = nil }

    /// Replaces the registers of a sparse encoding. The caller keeps the header consistent.
    mutating func replaceRegisters(_ range: Range<Int>, with new: [UInt8]) { bytes.replaceSubrange(range, with: new) }

    /// Raises each of `registers` to the value that it has here.
    func merge(into registers: inout [UInt8]) throws(CommandError) {
        switch encoding {
        case .dense:
            var index = 0
            forEachDense { value in
                registers[index] = max(registers[index], value)
                index += 1
            }
        case .sparse:
            try forEachRun { first, run in
                guard run.value > 0 else { return }
                for index in first..<(first + run.length) { registers[index] = max(registers[index], run.value) }
            }
        }
    }

    /// MurmurHash64A, with Redis's seed.
    private static func hash(_ element: some ByteString) -> UInt64 {
        let factor: UInt64 = 0xc6a4_a793_5bd1_e995
        var hash = 0xadc8_3b19 ^ UInt64(element.count) &* factor
        element.borrow { element in
            let raw = UnsafeRawBufferPointer(element)
            var position = 0
            while position + 8 <= raw.count {
                var word = UInt64(littleEndian: raw.loadUnaligned(fromByteOffset: position, as: UInt64.self)) &* factor
                word = (word ^ word >> 47) &* factor
                hash = (hash ^ word) &* factor
                position += 8
            }
            guard position < raw.count else { return }
            for index in position..<raw.count { hash ^= UInt64(raw[index]) << UInt64(8 * (index - position)) }
            hash = hash &* factor
        }
        hash = (hash ^ hash >> 47) &* factor
        return hash ^ hash >> 47
    }

    // MARK: Dense encoding

    /// Four registers share three bytes, and begin with their lowest bits.
    private subscript(dense index: Int) -> UInt8 {
        get {
            let (byte, shift) = HyperLogLog.place(index)
            let high = shift > 2 ? UInt16(bytes[byte + 1]) << 8 : 0
            return UInt8((high | UInt16(bytes[byte])) >> shift & 0x3f)
        }
        set {
            let (byte, shift) = HyperLogLog.place(index)
            let (mask, new) = (UInt16(0x3f) << shift, UInt16(newValue) << shift)
            bytes[byte] = bytes[byte] & ~UInt8(mask & 0xff) | UInt8(new & 0xff)
            if shift > 2 { bytes[byte + 1] = bytes[byte + 1] & ~UInt8(mask >> 8) | UInt8(new >> 8) }
        }
    }

    private static func place(_ index: Int) -> (byte: Int, shift: UInt16) {
        (headerSize + index * 6 / 8, UInt16(index * 6 % 8))
    }

    /// Calls `body` with the value of each register.
    @inline(__always)
    private func forEachDense(_ body: (UInt8) -> Void) {
        bytes.withUnsafeBufferPointer { bytes in
            for group in 0..<HyperLogLog.registerCount / 4 {
                // The byte before the three is loaded with them, because the last group has none behind it.
                let four =
                    UInt32(littleEndian: bytes.load(UInt32.self, at: HyperLogLog.headerSize &- 1 &+ 3 &* group)) >> 8
                body(UInt8(four & 0x3f))
                body(UInt8(four >> 6 & 0x3f))
                body(UInt8(four >> 12 & 0x3f))
                body(UInt8(four >> 18))
            }
        }
    }

    mutating func makeDense() throws(CommandError) {
        guard encoding == .sparse else { return }
        var dense = self
        dense.bytes = Array(bytes[..<HyperLogLog.headerSize])
        dense.bytes[4] = Encoding.dense.rawValue
        dense.bytes += Array(repeating: 0, count: HyperLogLog.denseSize - HyperLogLog.headerSize)
        try forEachRun { first, run in
            guard run.value > 0 else { return }
            for index in first..<(first + run.length) { dense[dense: index] = run.value }
        }
        self = dense
    }

    /// The values of all registers.
    var registers: [UInt8] {
        get throws(CommandError) {
            var registers = [UInt8](repeating: 0, count: HyperLogLog.registerCount)
            try merge(into: &registers)
            return registers
        }
    }
}
