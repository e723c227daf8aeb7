/// Makes short-lived copies of bytes without allocating.
///
/// It keeps one array for each power of two up to 4 KiB, and returns a slice of it. A slice is an ordinary value: if
/// one is still alive when its array is needed again, the array is copied first. A slice that is kept holds on to at
/// most twice its size.
package struct SlicePool {
    private static let smallestShift = 5
    private static let classes = 8
    /// A writer has allocated an array for more than this anyway.
    private static let longestWritten = 384

    private var arrays = ContiguousArray<[UInt8]>(repeating: [], count: SlicePool.classes)

    package init() {}

    package mutating func copy(_ bytes: UnsafeRawBufferPointer) -> ArraySlice<UInt8> {
        let size = Int.bitWidth - (max(0, bytes.count - 1) >> SlicePool.smallestShift).leadingZeroBitCount
        guard size < SlicePool.classes else { return [UInt8](bytes)[...] }
        if arrays[size].isEmpty { arrays[size] = [UInt8](repeating: 0, count: 1 << (size + SlicePool.smallestShift)) }
        arrays[size].withUnsafeMutableBytes { $0.copyMemory(from: bytes) }
        return arrays[size][..<bytes.count]
    }

    /// Returns what `body` writes.
    @inline(__always)
    package mutating func write(_ body: (inout ByteWriter) -> Void) -> ArraySlice<UInt8> {
        var writer = ByteWriter()
        body(&writer)
        return writer.count <= SlicePool.longestWritten ? writer.withUnsafeBytes { copy($0) } : writer.take()[...]
    }
}
