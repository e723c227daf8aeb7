/// The size of a listpack's element, which follows the element so that Redis can walk backwards.
///
/// Three sizes have two forms: 2^14 - 1, 2^21 - 1 and 2^28 - 1. Redis 8.8.0 and Valkey 9.1.0 write the *short* form,
/// and earlier versions the *long* one, which has a leading zero byte. Each server crashes when it reads the other
/// form, and the RDB version does not say which one a value has. Nodes read both, and write the long one.
package enum BackLength {
    /// The smallest size with two forms.
    fileprivate static let firstBoundary = 16383
    /// The bytes in front of a string of that size or more.
    fileprivate static let stringHeader = 5
    /// The length of the shortest string whose back length has two forms.
    package static let shortestAmbiguousString = firstBoundary - stringHeader

    static func width(of size: Int, isShort: Bool) -> Int {
        guard size > 127 else { return 1 }
        let fitting = isShort ? size : size + 1
        return fitting < 1 << 14 ? 2 : fitting < 1 << 21 ? 3 : fitting < 1 << 28 ? 4 : 5
    }

    /// Whether the back length of a string with this many bytes has two forms.
    package static func isAmbiguous(forStringOf count: Int) -> Bool {
        width(of: count + stringHeader, isShort: true) != width(of: count + stringHeader, isShort: false)
    }
}

extension RedisDump {
    /// Returns the dump of a stream with only short back lengths. Nil if it is damaged, or of another type: no other
    /// value that a node writes has a listpack.
    package static func withShortBackLengths(_ payload: [UInt8]) -> [UInt8]? {
        let streams: [RDBType?] = [.stream1, .stream2, .stream3, .stream4, .stream5]
        guard let type = payload.first, streams.contains(RDBType(rawValue: type)), let version = version(of: payload)
        else { return nil }
        let content = payload.dropLast(footer)
        var reader = RDBReader(content.dropFirst(), limit: .max)
        guard let nodes = reader.length() else { return nil }
        var writer = RDBWriter()
        // `writer` has the content up to here.
        var copied = 0
        for _ in 0..<nodes {
            guard reader.string() != nil else { return nil }
            let start = content.count - reader.count
            guard let packed = reader.string() else { return nil }
            guard packed.count > BackLength.firstBoundary else { continue }
            guard let short = ListpackWriter.shortening(packed) else { return nil }
            guard short.count != packed.count else { continue }
            writer.bytes += content[copied..<start]
            writer.string(short)
            copied = content.count - reader.count
        }
        return copied == 0 ? payload : sealed(writer.bytes + content[copied...], version)
    }
}

/// Writes a listpack. Source: https://github.com/antirez/listpack/blob/master/listpack.md
struct ListpackWriter {
    private var bytes: [UInt8] = [0, 0, 0, 0, 0, 0]
    private var count = 0
    private var isShort = false

    /// Returns a listpack with the same elements and short back lengths, or nil if it is damaged.
    fileprivate static func shortening(_ packed: [UInt8]) -> [UInt8]? {
        var writer = ListpackWriter()
        writer.isShort = true
        var reader = RDBReader(packed.dropFirst(writer.bytes.count), limit: .max)
        while let first = reader.byte(), first != 0xff {
            let start = packed.count - reader.count - 1
            guard reader.listpackElement(first) != nil else { return nil }
            let element = packed[start..<(packed.count - reader.count)]
            guard reader.passBackLength(of: element.count, mayBeShort: true) else { return nil }
            writer.bytes += element
            writer.finish(from: writer.bytes.count - element.count)
        }
        return reader.isAtEnd ? writer.finished() : nil
    }

    mutating func integer(_ value: Int64) {
        let start = bytes.count
        if value >= 0, value < 128 {
            bytes.append(UInt8(value))
        } else {
            bytes.append(0xf4)
            little(UInt64(bitPattern: value), 8)
        }
        finish(from: start)
    }

    mutating func string(_ content: [UInt8]) {
        let start = bytes.count
        if content.count < 64 {
            bytes.append(0x80 | UInt8(content.count))
        } else if content.count < 4096 {
            bytes.append(0xe0 | UInt8(content.count >> 8))
            bytes.append(UInt8(content.count & 0xff))
        } else {
            bytes.append(0xf0)
            little(UInt64(content.count), 4)
        }
        bytes += content
        finish(from: start)
    }

    /// Appends the `BackLength`: seven bits per byte, high bits first. All bytes except the first have
    /// the top bit set.
    private mutating func finish(from start: Int) {
        count += 1
        let size = bytes.count - start
        let width = BackLength.width(of: size, isShort: isShort)
        for step in stride(from: width - 1, through: 0, by: -1) {
            bytes.append(UInt8(truncatingIfNeeded: size >> (7 * step)) & 0x7f | (step == width - 1 ? 0 : 0x80))
        }
    }

    private mutating func little(_ value: UInt64, _ size: Int) {
        for step in 0..<size { bytes.append(UInt8(truncatingIfNeeded: value >> UInt64(8 * step))) }
    }

    /// Returns the listpack with its header: the size in bytes, and the number of elements, or 0xffff if there are
    /// more.
    func finished() -> [UInt8] {
        var all = bytes + [0xff]
        for step in 0..<4 { all[step] = UInt8(truncatingIfNeeded: all.count >> (8 * step)) }
        let shown = min(count, 0xffff)
        all[4] = UInt8(shown & 0xff)
        all[5] = UInt8(shown >> 8)
        return all
    }
}
