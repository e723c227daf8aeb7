/// The arrays of answered requests, which later heads use again instead of allocating their own. An array that is still
/// referred to elsewhere is copied on its first change, as always, so whoever keeps a head keeps its bytes.
package struct SpareHeads: Sendable {
    private static let bytesMax = 256 << 10
    /// Sizes are rounded up to this, so that similar requests fit into each other's arrays.
    private static let sizeStep = 128

    private var arrays: [[UInt8]] = []
    private(set) var byteCount = 0

    package init() {}

    package mutating func keep(arrayOf head: HTTPRequestHead) {
        let size = head.fields.storage.count
        guard byteCount + size <= SpareHeads.bytesMax, size <= SpareHeads.bytesMax / 16 else { return }
        byteCount += size
        arrays.append(head.fields.storage)
    }

    /// Returns an array of at least this size. A much larger one is dropped, because the head may be kept for long.
    mutating func take(size: Int) -> [UInt8] {
        let rounded = (size + SpareHeads.sizeStep - 1) & ~(SpareHeads.sizeStep - 1)
        if let array = arrays.popLast() {
            byteCount -= array.count
            if array.count >= size, array.count <= 2 * rounded { return array }
        }
        return [UInt8](repeating: 0, count: rounded)
    }
}
