/// A run of consecutive registers with the same value, as the sparse encoding writes them:
///
/// - `00nnnnnn`: up to 64 registers that are 0
/// - `01nnnnnn nnnnnnnn`: up to 16,384 registers that are 0
/// - `1vvvvvnn`: up to 4 registers with a value from 1 to 32
///
/// Numbers and values are stored minus one.
struct SparseRun {
    var value: UInt8
    var length: Int

    static let valueMax: UInt8 = 32
    private static let (shortZeroMax, valueLengthMax) = (64, 4)

    init(value: UInt8, length: Int) {
        self.value = value
        self.length = length
    }

    /// Reads the run at a position. Nil at the end, and if the second byte is missing. Inlined, because a register is
    /// found by reading the runs before it.
    @inline(__always)
    init?(_ bytes: UnsafeBufferPointer<UInt8>, at position: Int) {
        guard position < bytes.count else { return nil }
        let first = bytes[position]
        if first & 0x80 != 0 {
            self.init(value: first >> 2 & 0x1f + 1, length: Int(first & 3) + 1)
        } else if first & 0x40 == 0 {
            self.init(value: 0, length: Int(first) + 1)
        } else {
            guard position + 1 < bytes.count else { return nil }
            self.init(value: 0, length: Int(first & 0x3f) << 8 + Int(bytes[position + 1]) + 1)
        }
    }

    /// True if a byte is the first of a run of registers that are not 0.
    static func hasValue(_ first: UInt8) -> Bool { first & 0x80 != 0 }

    /// The number of bytes of a run that begins with this one.
    @inline(__always)
    static func size(_ first: UInt8) -> Int { first & 0xc0 == 0x40 ? 2 : 1 }

    func append(to bytes: inout [UInt8]) {
        let number = length - 1
        if value > 0 {
            assert(value <= SparseRun.valueMax && length <= SparseRun.valueLengthMax, "the run fits in a byte")
            bytes.append(0x80 | (value - 1) << 2 | UInt8(number))
        } else if length <= SparseRun.shortZeroMax {
            bytes.append(UInt8(number))
        } else {
            bytes.append(0x40 | UInt8(number >> 8))
            bytes.append(UInt8(number & 0xff))
        }
    }

    /// Returns the byte for both runs together, if there is one.
    static func joined(_ first: UInt8, _ second: UInt8) -> UInt8? {
        guard hasValue(first), hasValue(second), first >> 2 == second >> 2 else { return nil }
        let length = first & 3 + second & 3 + 2
        return length <= valueLengthMax ? first & 0xfc | (length - 1) : nil
    }
}

extension HyperLogLog {
    enum SparseChange {
        case unchanged
        case raised
        /// The sparse encoding cannot hold the value, or would become too long.
        case tooLarge
    }

    /// Raises a register. Which runs are joined afterwards decides the bytes, so this does exactly what Redis does: it
    /// looks at five runs, beginning before the changed one.
    mutating func raiseSparse(_ index: Int, to value: UInt8, sparseMax: Int64) throws(CommandError) -> SparseChange {
        guard value <= SparseRun.valueMax else { return .tooLarge }
        // Each register takes two bytes at most. Clients can make longer strings, in which every change takes long.
        guard bytes.count <= HyperLogLog.headerSize + 2 * HyperLogLog.registerCount,
            let (place, before, first, run) = find(index)
        else { throw HyperLogLog.corrupted }
        if run.value >= value { return .unchanged }
        var new: [UInt8] = []
        if index > first { SparseRun(value: run.value, length: index - first).append(to: &new) }
        SparseRun(value: value, length: 1).append(to: &new)
        let rest = first + run.length - 1 - index
        if rest > 0 { SparseRun(value: run.value, length: rest).append(to: &new) }
        let size = SparseRun.size(bytes[place])
        if new.count > size, Int64(bytes.count + new.count - size) > sparseMax { return .tooLarge }
        replaceRegisters(place..<(place + size), with: new)
        join(from: before)
        return .raised
    }

    /// Returns the position of the run that holds a register, the position of the run before it, and its first
    /// register.
    private func find(_ index: Int) -> (place: Int, before: Int, first: Int, run: SparseRun)? {
        bytes.withUnsafeBufferPointer { bytes in
            var place = HyperLogLog.headerSize
            var (before, first) = (place, 0)
            while let run = SparseRun(bytes, at: place) {
                let end = first + run.length
                if index < end { return (place, before, first, run) }
                before = place
                place += SparseRun.size(bytes[place])
                first = end
            }
            return nil
        }
    }

    private mutating func join(from start: Int) {
        var place = start
        for _ in 0..<5 where place < bytes.count {
            if place + 1 < bytes.count, let joined = SparseRun.joined(bytes[place], bytes[place + 1]) {
                // The joined run may be joined with the next one, too.
                replaceRegisters(place..<(place + 2), with: [joined])
            } else {
                place += SparseRun.size(bytes[place])
            }
        }
    }

    /// Calls `body` with each run and its first register. Throws if the runs do not cover exactly all registers.
    func forEachRun(_ body: (_ first: Int, SparseRun) -> Void) throws(CommandError) {
        let isWhole = bytes.withUnsafeBufferPointer { bytes in
            var (place, first) = (HyperLogLog.headerSize, 0)
            while let run = SparseRun(bytes, at: place), first + run.length <= HyperLogLog.registerCount {
                body(first, run)
                place += SparseRun.size(bytes[place])
                first += run.length
            }
            return place == bytes.count && first == HyperLogLog.registerCount
        }
        guard isWhole else { throw HyperLogLog.corrupted }
    }

    /// The runs as `PFDEBUG DECODE` shows them, such as `Z:100 v:3,1 z:20`. Only a damaged string has more runs than
    /// registers, and not all of them are shown.
    var runText: String {
        bytes.withUnsafeBufferPointer { bytes in
            var place = HyperLogLog.headerSize
            var words: [String] = []
            while words.count < HyperLogLog.registerCount, let run = SparseRun(bytes, at: place) {
                let size = SparseRun.size(bytes[place])
                words.append(
                    run.value > 0 ? "v:\(run.value),\(run.length)" : "\(size == 2 ? "Z" : "z"):\(run.length)"
                )
                place += size
            }
            return words.joined(separator: " ")
        }
    }
}
