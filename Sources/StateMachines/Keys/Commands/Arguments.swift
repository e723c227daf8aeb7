import Primitives

/// The arguments of a command, where they lie in its batch or its script. They are valid while the command runs.
package struct Arguments: RandomAccessCollection {
    let all: UnsafeBufferPointer<BorrowedBytes>

    static var none: Arguments { Arguments(all: UnsafeBufferPointer(start: nil, count: 0)) }

    @inline(__always) package var startIndex: Int { 0 }
    @inline(__always) package var endIndex: Int { all.count }

    package subscript(index: Int) -> BorrowedBytes {
        @inline(__always) get {
            precondition(UInt(bitPattern: index) < UInt(bitPattern: all.count), "the command has this argument")
            return all[index]
        }
    }

    /// The indices of the result begin at 0.
    @inline(__always) func part(_ range: some RangeExpression<Int>) -> Arguments {
        let bounds: Range<Int> = range.relative(to: self)
        precondition(bounds.lowerBound >= 0 && bounds.upperBound <= count, "the command has these arguments")
        return Arguments(all: UnsafeBufferPointer(rebasing: all[bounds]))
    }

    /// Copies that outlive the command.
    package var owned: [[UInt8]] { all.map(\.owned) }

    /// Lends arguments that `fill` provides one by one.
    @inline(__always)
    static func lend<R>(count: Int, _ fill: (Int) -> BorrowedBytes, _ body: (Arguments) -> R) -> R {
        withUnsafeTemporaryAllocation(of: BorrowedBytes.self, capacity: count) { all in
            for index in 0..<count { all.initializeElement(at: index, to: fill(index)) }
            return body(Arguments(all: UnsafeBufferPointer(start: all.baseAddress, count: count)))
        }
    }

    static func lend<R>(_ arrays: [[UInt8]], _ body: (Arguments) -> R) -> R {
        // An array's elements stay where they are for as long as it is alive and unchanged.
        withExtendedLifetime(arrays) { lend(count: arrays.count, { arrays[$0].borrow { $0 } }, body) }
    }

    /// Lends what `KeyBatch.write` has written, and leaves the reader behind it.
    @inline(__always)
    static func read<R>(from reader: inout ByteReader, _ body: (Arguments) -> R) throws(DecodeError) -> R {
        let count: Int = try reader.readCount(limit: Swift.min(KeyBatch.argumentsMax, reader.remaining), "arguments")
        guard count > 0 else { throw .unknown(field: "arguments", value: 0) }
        var isTruncated = false
        @inline(__always) func next(_: Int) -> BorrowedBytes {
            if let bytes = try? reader.readBytesInPlace() { return bytes.assumingMemoryBound(to: UInt8.self) }
            isTruncated = true
            return .nothing
        }
        guard let result = lend(count: count, next, { isTruncated ? nil : body($0) }) else { throw .truncated }
        return result
    }
}
