/// A small list, hash, set or sorted set in one piece of memory: a header, and behind it what `Listpack` or
/// `IntegerSet` keeps there. The layout is never written to a disk or sent.
///
/// Up to `inlineMax` bytes have no allocation at all, because a database stores them next to their key. A command then
/// reads them through a window onto the array of the key's chunk, and copies them out at its first change.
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
        storage = [UInt8](unsafeUninitializedCapacity: capacity) { bytes, count in
            let bytes = UnsafeMutableRawBufferPointer(bytes)
            bytes[0] = kind.rawValue | 1 << 4
            bytes.storeBytes(of: 0, toByteOffset: 1, as: UInt32.self)
            bytes.storeBytes(of: seed, toByteOffset: 5, as: UInt64.self)
            count = PackedBytes.header
        }
    }

    init(window: Range<Int>, onto storage: [UInt8]) {
        self.storage = storage
        start = UInt16(window.lowerBound)
        length = UInt16(window.count)
    }

    /// Returns true if these are the very bytes at this place, so that nobody has changed them.
    func isWindow(_ window: Range<Int>, onto other: [UInt8]) -> Bool {
        guard start == window.lowerBound, length == window.count, length != 0 else { return false }
        return storage.withUnsafeBytes { mine in other.withUnsafeBytes { $0.baseAddress == mine.baseAddress } }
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
    var count: Int {
        get { read { Int($0.load(UInt32.self, at: 1)) } }
        set { write { $0.storeBytes(of: UInt32(newValue), toByteOffset: 1, as: UInt32.self) } }
    }

    /// The seed of the hash table that the value becomes when it grows.
    var seed: UInt64 { read { $0.load(UInt64.self, at: 5) } }

    // MARK: Change

    /// Copies the bytes out of their chunk. A window that outlived its command would keep all of the chunk alive.
    mutating func detach() {
        guard length != 0 else { return }
        let copy = read { bytes in
            [UInt8](unsafeUninitializedCapacity: bytes.count + 48) { copy, count in
                UnsafeMutableRawBufferPointer(copy).put(bytes, at: 0)
                count = bytes.count
            }
        }
        self = PackedBytes(storage: copy)
    }

    /// See `Array.resize`.
    mutating func resize(_ part: Range<Int>, to length: Int) {
        detach()
        storage.resize(part, to: length)
    }

    @inline(__always)
    mutating func write(_ body: (UnsafeMutableRawBufferPointer) -> Void) {
        detach()
        storage.withUnsafeMutableBytes { body($0) }
    }

    /// Gives back unused capacity, when nothing more is going to be added.
    mutating func trim() {
        detach()
        storage.trim()
    }

    // MARK: Memory

    /// The estimated memory of a packed value with this many bytes behind the header.
    static func footprint(_ content: Int) -> Int {
        let size = header + content
        return size <= inlineMax ? size : size + size / 16 + MemoryCosts.allocation
    }
}
