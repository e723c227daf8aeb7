/// A short sequence of strings in a single buffer. It has the job and the name of Redis's listpack, but another layout:
/// the bytes of all elements, followed by their lengths.
///
/// With the lengths together, a search does not wait for one element in order to find the next, and a walk may begin at
/// either end. A length takes one byte, or eight once there has been an element of more than 255 bytes.
struct Listpack: Sendable {
    private(set) var bytes: PackedBytes
    /// A copy of the count in the header, with which a long list finds a position without reading each of its nodes.
    private var knownCount: UInt32

    static var unused: Listpack { Listpack(bytes: .unused, knownCount: 0) }

    private init(bytes: PackedBytes, knownCount: UInt32) {
        self.bytes = bytes
        self.knownCount = knownCount
    }

    init(_ bytes: PackedBytes) { self.init(bytes: bytes, knownCount: UInt32(bytes.count)) }

    init(_ kind: PackedBytes.Kind, seed: UInt64 = 0, capacity: Int = PackedBytes.inlineMax) {
        self.init(bytes: PackedBytes(kind, seed: seed, capacity: capacity), knownCount: 0)
    }

    var count: Int { Int(knownCount) }
    /// The size of all elements, in bytes.
    var payload: Int { bytes.size - PackedBytes.header - count * bytes.width }
    /// The estimated memory. It does not depend on the width, which a snapshot does not keep.
    var footprint: Int { PackedBytes.footprint(payload + count) }

    // MARK: Reading

    /// The elements while they are borrowed.
    struct Elements {
        fileprivate let content: BorrowedBytes
        fileprivate let lengths: BorrowedBytes
        let count: Int

        @inline(__always)
        func length(_ index: Int) -> Int {
            lengths.count == count ? Int(lengths[index]) : lengths.load(Int.self, at: index * 8)
        }

        /// Where an element begins among the bytes of all. `index` may be `count`.
        func offset(_ index: Int) -> Int {
            index <= count / 2 ? size(of: 0..<index) : content.count - size(of: index..<count)
        }

        fileprivate func size(of range: Range<Int>) -> Int {
            guard lengths.count == count else { return range.reduce(0) { $0 + length($1) } }
            var (sum, index) = (0, range.lowerBound)
            while index + 8 <= range.upperBound {
                // Adds neighbouring bytes, and then the four sums by a multiplication.
                let word = lengths.load(UInt64.self, at: index)
                let pairs = (word & 0x00ff_00ff_00ff_00ff) &+ (word >> 8 & 0x00ff_00ff_00ff_00ff)
                sum &+= Int((pairs &* 0x0001_0001_0001_0001) >> 48)
                index &+= 8
            }
            while index < range.upperBound {
                sum &+= Int(lengths[index])
                index &+= 1
            }
            return sum
        }

        subscript(index: Int) -> BorrowedBytes {
            precondition(index >= 0 && index < count)
            var offset = offset(index)
            return next(index, &offset)
        }

        /// Returns the element that begins at `offset`, and moves `offset` past it.
        @inline(__always)
        func next(_ index: Int, _ offset: inout Int) -> BorrowedBytes {
            let length = length(index)
            defer { offset &+= length }
            return BorrowedBytes(start: content.baseAddress.unsafelyUnwrapped + offset, count: length)
        }

        /// Returns the element that ends at `offset`, and moves `offset` before it.
        @inline(__always)
        func previous(_ index: Int, _ offset: inout Int) -> BorrowedBytes {
            let length = length(index)
            offset &-= length
            return BorrowedBytes(start: content.baseAddress.unsafelyUnwrapped + offset, count: length)
        }

        /// Returns the index of the first element with these bytes. With `inPairs`, every second one is skipped.
        @inline(__always)
        func find(_ wanted: BorrowedBytes, inPairs: Bool = false) -> Int? {
            var (index, offset) = (0, 0)
            while index < count {
                if next(index, &offset).equals(wanted) { return index }
                if inPairs { offset &+= length(index &+ 1) }
                index &+= inPairs ? 2 : 1
            }
            return nil
        }
    }

    @inline(__always)
    func read<R, Failure: Error>(_ body: (Elements) throws(Failure) -> R) throws(Failure) -> R {
        let (count, end) = (count, PackedBytes.header + payload)
        return try bytes.read { (bytes) throws(Failure) in
            try body(
                Elements(
                    content: bytes.part(PackedBytes.header..<end),
                    lengths: bytes.part(end..<bytes.count),
                    count: count
                )
            )
        }
    }

    subscript(index: Int) -> [UInt8] { read { [UInt8]($0[index]) } }

    /// See `Elements.find`.
    @inline(__always)
    func find(_ wanted: some ByteString, inPairs: Bool = false) -> Int? {
        wanted.borrow { wanted in read { $0.find(wanted, inPairs: inPairs) } }
    }

    /// Calls `body` for the elements in a range, until it returns false. Returns false if it has.
    @discardableResult
    func forEach(_ range: Range<Int>, reversed: Bool = false, _ body: (BorrowedBytes) -> Bool) -> Bool {
        precondition(range.lowerBound >= 0 && range.upperBound <= count)
        return read { elements in
            var offset = elements.offset(reversed ? range.upperBound : range.lowerBound)
            if reversed {
                for index in range.reversed() where !body(elements.previous(index, &offset)) { return false }
            } else {
                for index in range where !body(elements.next(index, &offset)) { return false }
            }
            return true
        }
    }

    // MARK: Mutation

    mutating func append(_ element: BorrowedBytes) { replace(count..<count, with: element) }
    mutating func remove(_ range: Range<Int>) { replace(range, with: nil, nil) }

    mutating func replace(_ range: Range<Int>, with element: some ByteString) {
        element.borrow { replace(range, with: $0, nil) }
    }

    /// Replaces a range of elements by none, one or two others, which must not be borrowed from this listpack.
    mutating func replace(_ range: Range<Int>, with first: BorrowedBytes?, _ second: BorrowedBytes?) {
        precondition(range.lowerBound >= 0 && range.upperBound <= count)
        let sizes = (first?.count ?? 0, second?.count ?? 0)
        if max(sizes.0, sizes.1) > 255, bytes.width == 1 { widen() }
        let (width, added) = (bytes.width, (first == nil ? 0 : 1) + (second == nil ? 0 : 1))
        let (begin, size) = read { (PackedBytes.header + $0.offset(range.lowerBound), $0.size(of: range)) }
        let (end, lengths) = (bytes.size, bytes.size - (count - range.lowerBound) * width)
        let shift = sizes.0 + sizes.1 - size
        let growth = shift + (added - range.count) * width
        knownCount = UInt32(count + added - range.count)
        bytes.change(growth: growth, count: count) { bytes in
            // Two parts move: what is between the old elements and their lengths, and what is after those.
            if shift <= 0 { bytes.move(begin + size..<lengths, by: shift) }
            bytes.move(lengths + range.count * width..<end, by: growth)
            if shift > 0 { bytes.move(begin + size..<lengths, by: shift) }
            @inline(__always) func put(_ element: BorrowedBytes, at offset: Int, length: Int) {
                bytes.put(element, at: offset)
                if width == 1 {
                    bytes[length] = UInt8(element.count)
                } else {
                    bytes.storeBytes(of: element.count, toByteOffset: length, as: Int.self)
                }
            }
            if let first { put(first, at: begin, length: lengths + shift) }
            if let second { put(second, at: begin + sizes.0, length: lengths + shift + width) }
        }
    }

    private mutating func widen() {
        let (count, lengths) = (count, bytes.size - count)
        bytes.change(growth: 7 * count, count: count) { bytes in
            for index in (0..<count).reversed() {
                bytes.storeBytes(of: Int(bytes[lengths + index]), toByteOffset: lengths + 8 * index, as: Int.self)
            }
        }
        bytes.width = 8
    }

    /// Appends a range of the elements of another listpack.
    mutating func append(_ range: Range<Int>, of other: Listpack) {
        other.forEach(range) { element in
            append(element)
            return true
        }
    }

    /// Puts all elements of another listpack before these. Neither may ever have had a long element.
    mutating func prepend(_ other: Listpack) {
        precondition(bytes.width == 1 && other.bytes.width == 1)
        let (lengths, end) = (bytes.size - count, bytes.size)
        knownCount += other.knownCount
        let count = count
        other.read { added in
            let growth = added.content.count + added.count
            bytes.change(growth: growth, count: count) { bytes in
                bytes.move(lengths..<end, by: growth)
                bytes.move(PackedBytes.header..<lengths, by: added.content.count)
                bytes.put(added.content, at: PackedBytes.header)
                bytes.put(added.lengths, at: lengths + added.content.count)
            }
        }
    }

    /// See `PackedBytes.trim`.
    mutating func trim() { bytes.trim() }
}
