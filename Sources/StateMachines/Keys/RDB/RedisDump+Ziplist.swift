import Primitives

/// The formats of small collections before Redis 7, and of scores before Redis 4. Source: ziplist.c, rdb.c
/// (rdbLoadDoubleValue) of Redis 6.2; https://rdb.fnordig.de/file_format.html
extension RDBReader {
    /// Reads a string that contains a ziplist, and returns its elements as text.
    ///
    /// Bytes: size u32, offset of the last element u32, number of elements u16, the elements, 0xff. An element begins
    /// with the length of the previous one, for walks from the end, which are not needed here.
    package mutating func ziplist() -> [[UInt8]]? {
        guard let packed = string(), packed.count >= 11 else { return nil }
        var reader = RDBReader(packed[...], limit: limit)
        guard reader.littleEndian(4) == UInt64(packed.count), reader.raw(6) != nil else { return nil }
        var elements: [[UInt8]] = []
        while let before = reader.byte(), before != 0xff {
            if before == 0xfe, reader.raw(4) == nil { return nil }
            guard let first = reader.byte(), let element = reader.ziplistElement(first) else { return nil }
            elements.append(element)
        }
        return reader.isAtEnd ? elements : nil
    }

    private mutating func ziplistElement(_ first: UInt8) -> [UInt8]? {
        switch first {
        case 0..<0x40: return raw(Int(first)).map(Array.init)
        case 0x40..<0x80:
            guard let low = byte() else { return nil }
            return raw(Int(first & 0x3f) << 8 | Int(low)).map(Array.init)
        case 0x80:
            guard let count = raw(4)?.reduce(0, { $0 << 8 | Int($1) }) else { return nil }
            return raw(count).map(Array.init)
        case 0xc0: return signed(2)
        case 0xd0: return signed(4)
        case 0xe0: return signed(8)
        case 0xf0: return signed(3)
        case 0xfe: return signed(1)
        // The numbers 0 to 12.
        case 0xf1...0xfd: return Decimal.bytes(of: Int64(first & 0x0f) - 1)
        default: return nil
        }
    }

    private mutating func signed(_ width: Int) -> [UInt8]? {
        littleEndian(width).map { bits in
            let shift = 64 - Int64(width) * 8
            return Decimal.bytes(of: (Int64(bitPattern: bits) << shift) >> shift)
        }
    }

    /// Reads a quicklist whose nodes are ziplists.
    mutating func ziplists() -> [[UInt8]]? {
        guard let nodes = length() else { return nil }
        var elements: [[UInt8]] = []
        for _ in 0..<nodes {
            guard let more = ziplist() else { return nil }
            elements += more
        }
        return elements
    }

    /// Reads a score that is text with its length in front. The lengths 253 to 255 mean NaN, infinity and -infinity.
    package mutating func textScore() -> Double? {
        switch byte() {
        case nil, 253: nil
        case 254: Double.infinity
        case 255: -Double.infinity
        case let count?: raw(Int(count)).flatMap { Decimal.double(Array($0)) }
        }
    }
}
