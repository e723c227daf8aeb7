/// A small list, hash, set or sorted set in a single buffer: a header, followed by the data of a `Listpack` or
/// `IntegerSet`. The layout is never written to a disk or sent.
///
/// Up to `inlineMax` bytes have no allocation at all, because a database stores them next to their key. A command then
/// reads them through a window onto the array of the key's chunk, or changes a copy that it puts back.
package struct PackedBytes: Sendable {
    enum Kind: UInt8 {
        case list
        case hash
        case integers
        case words
        case sortedSet
        case streamNode
    }

    /// The kind and the width in one byte, the count in four, and the seed in eight.
    static let header = 13
    static let inlineMax = 256

    private var storage: [UInt8]
    /// The window. If its length is 0, all of `storage` is this value's own.
    private var start: UInt16 = 0
    private var length: UInt16 = 0

    /// Stands in for the packed form of a value that has its large form. It must not be read.
    static var unused: PackedBytes { PackedBytes(storage: []) }

    private init(storage: [UInt8]) { self.storage = storage }

    init(_ kind: Kind, seed: UInt64, capacity: Int = inlineMax) {
        storage = []
        storage.reserveCapacity(capacity)
        storage.append(contentsOf: repeatElement(0, count: PackedBytes.header))
        write { bytes in
            bytes[0] = kind.rawValue | 1 << 4
            bytes.storeBytes(of: seed, toByteOffset: 5, as: UInt64.self)
        }
    }

    init(window: Range<Int>, onto storage: [UInt8]) {
        self.storage = storage
        start = UInt16(window.lowerBound)
        length = UInt16(window.count)
    }

    /// Becomes a copy of an inline value, in the memory that it already has if possible.
    mutating func assign(_ bytes: BorrowedBytes) {
        precondition(length == 0)
        guard storage.count != bytes.count else { return storage.withUnsafeMutableBytes { $0.put(bytes, at: 0) } }
        storage.removeAll(keepingCapacity: true)
        if storage.capacity < PackedBytes.inlineMax { storage.reserveCapacity(PackedBytes.inlineMax) }
        storage.append(contentsOf: bytes)
    }

    // MARK: Reading

    /// The number of bytes, including the header.
    var size: Int { length == 0 ? storage.count : Int(length) }

    @inline(__always)
    func read<R, Failure: Error>(_ body: (BorrowedBytes) throws(Failure) -> R) throws(Failure) -> R {
        let window = Int(start)..<Int(start) + size
        return try storage.withUnsafeBufferPointer { (bytes) throws(Failure) in try body(bytes.part(window)) }
    }

    var kind: Kind {
        guard let kind = Kind(rawValue: storage[Int(start)] & 15) else { preconditionFailure("no packed value") }
        return kind
    }

    /// The size of each length or integer, in bytes.
    var width: Int {
        get { Int(storage[Int(start)] >> 4) }
        set { write { $0[0] = $0[0] & 15 | UInt8(newValue << 4) } }
    }

    /// The number of elements.
    var count: Int { read { Int($0.load(UInt32.self, at: 1)) } }

    /// The number of elements, pairs or rows of the packed value that begins with these bytes.
    static func elementCount(_ bytes: BorrowedBytes) -> Int {
        let hasPairs = bytes[0] & 15 == Kind.hash.rawValue || bytes[0] & 15 == Kind.sortedSet.rawValue
        return Int(bytes.load(UInt32.self, at: 1)) / (hasPairs ? 2 : 1)
    }

    /// The seed of the hash table that the value becomes when it grows.
    var seed: UInt64 { read { $0.load(UInt64.self, at: 5) } }

    // MARK: Mutation

    @inline(__always)
    private mutating func write(_ body: (UnsafeMutableRawBufferPointer) -> Void) {
        precondition(length == 0, "a window is only for reading")
        storage.withUnsafeMutableBytes { body($0) }
    }

    /// Changes the size by `growth` bytes. `body` rearranges them, and has space for both the old and the new size.
    @inline(__always)
    mutating func change(growth: Int, count: Int, _ body: (UnsafeMutableRawBufferPointer) -> Void) {
        if growth > 0 { storage.lengthen(by: growth) }
        write { bytes in
            body(bytes)
            bytes.storeBytes(of: UInt32(count), toByteOffset: 1, as: UInt32.self)
        }
        if growth < 0 { storage.shorten(by: -growth) }
    }

    /// Frees unused capacity, when nothing more is going to be added.
    mutating func trim() {
        precondition(length == 0)
        storage.trim()
    }

    // MARK: Memory

    /// The estimated memory of a packed value with this many bytes after the header.
    static func footprint(_ content: Int) -> Int {
        let size = header + content
        return size <= inlineMax ? size : size + size / 16 + MemoryCosts.allocation
    }
}
