import Primitives

/// Values by the beginnings of rooms' names, which come and go with their subscribers.
///
/// Every publish looks here, and most match nothing. So a lookup passes over the name once, and tests two bits for
/// each length that a prefix has. Only if both are set does it go on to the dictionary.
package struct PrefixMap<Value> {
    private static var bitsPerPrefix: Int { 64 }

    private var values: [RoomName: Value] = [:]
    /// A Bloom filter of the prefixes, and of removed ones until the next rebuild. Its size is a power of two.
    private var bits: [UInt64] = []
    /// Their lengths, sorted.
    private var lengths: [Int] = []
    /// How many more prefixes `bits` has space for.
    private var space = 0

    package init() {}

    package var count: Int { values.count }
    package var isEmpty: Bool { values.isEmpty }
    package var sorted: [(key: RoomName, value: Value)] { values.sorted { RoomName.precedes($0.key, $1.key) } }

    package subscript(prefix: RoomName) -> Value? {
        get { values[prefix] }
        set {
            guard let newValue else {
                values[prefix] = nil
                if values.isEmpty { self = PrefixMap() }
                return
            }
            guard values.updateValue(newValue, forKey: prefix) == nil else { return }
            if space > 0 { setBit(of: prefix) } else { rebuild() }
        }
    }

    private mutating func rebuild() {
        space = 1 << (Int.bitWidth - values.count.leadingZeroBitCount + 1)
        bits = Array(repeating: 0, count: space * PrefixMap.bitsPerPrefix / 64)
        lengths = []
        for prefix in values.keys { setBit(of: prefix) }
    }

    private mutating func setBit(of prefix: RoomName) {
        var hasher = PrefixHasher()
        let (word, mask) = PrefixMap.bit(
            of: prefix.bytes.withUnsafeBytes { hasher.hash($0, upTo: $0.count) },
            words: bits.count
        )
        bits[word] |= mask
        space -= 1
        let place = lengths.firstSorted { $0 >= prefix.count }
        if place == lengths.count || lengths[place] != prefix.count { lengths.insert(prefix.count, at: place) }
    }

    @inline(__always) private static func bit(of hash: UInt64, words: Int) -> (word: Int, mask: UInt64) {
        (Int(truncatingIfNeeded: hash &>> 32) & (words &- 1), 1 &<< (hash &>> 58) | 1 &<< (hash &>> 52))
    }

    /// Returns the length of the shortest prefix of the name, of at least `least` bytes, that may be here.
    @inline(__always) private func candidate(in name: borrowing RoomName, least: Int) -> Int? {
        name.bytes.withUnsafeBytes { bytes in
            var hasher = PrefixHasher()
            for place in lengths.indices {
                let length = lengths[place]
                guard length <= bytes.count else { break }
                let (word, mask) = PrefixMap.bit(of: hasher.hash(bytes, upTo: length), words: bits.count)
                if bits[word] & mask == mask, length >= least { return length }
            }
            return nil
        }
    }

    /// The values of all prefixes of the name, shortest first.
    package func values(matching name: RoomName) -> [Value] {
        var (found, least): ([Value], Int) = ([], 0)
        while let length = candidate(in: name, least: least) {
            if let value = values[RoomName(name.bytes.prefix(length))] { found.append(value) }
            least = length + 1
        }
        return found
    }

    /// False only if `matches` is. It asks only the Bloom filter.
    @inline(__always) package func mayMatch(_ name: RoomName) -> Bool { candidate(in: name, least: 0) != nil }

    @inline(__always) package func matches(_ name: RoomName) -> Bool {
        mayMatch(name) && !values(matching: name).isEmpty
    }
}

/// Hashes ever longer prefixes of one name, eight bytes at a time.
private struct PrefixHasher {
    private var state: UInt64 = 0
    private var hashed = 0

    @inline(__always) private func mixed(_ word: UInt64) -> UInt64 {
        let product = (state ^ word).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        return product.high ^ product.low
    }

    @inline(__always) mutating func hash(_ name: UnsafeRawBufferPointer, upTo length: Int) -> UInt64 {
        func word(at start: Int) -> UInt64 {
            UInt64(bigEndian: name.loadUnaligned(fromByteOffset: start, as: UInt64.self))
        }
        guard length >= 8 else {
            guard name.count >= 8, length > 0 else { return mixed(name[..<length].reduce(0) { $0 &<< 8 | UInt64($1) }) }
            return mixed(word(at: 0) &>> UInt64(truncatingIfNeeded: 64 &- 8 &* length))
        }
        while hashed &+ 8 < length { (state, hashed) = (mixed(word(at: hashed)), hashed &+ 8) }
        // The last word may overlap the one before it.
        return mixed(word(at: length &- 8))
    }
}
