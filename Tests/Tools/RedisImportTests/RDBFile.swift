import Keys

/// Writes RDB files as Redis does.
struct RDBFile {
    private(set) var bytes: [UInt8]

    init(version: String = "0010") { self.init(magic: "REDIS\(version)") }
    init(magic: String) { bytes = Array(magic.utf8) }

    static func join(_ parts: [UInt8]...) -> [UInt8] { Array(parts.joined()) }

    static func length(_ count: Int) -> [UInt8] {
        if count < 64 { return [UInt8(count)] }
        return [0x80, UInt8(count >> 24), UInt8(count >> 16 & 255), UInt8(count >> 8 & 255), UInt8(count & 255)]
    }

    static func string(_ content: [UInt8]) -> [UInt8] { length(content.count) + content }
    static func string(_ text: String) -> [UInt8] { string(Array(text.utf8)) }

    static func little(_ number: UInt64, _ size: Int = 8) -> [UInt8] {
        (0..<size).map { UInt8(truncatingIfNeeded: number >> UInt64(8 * $0)) }
    }

    /// A listpack of short strings.
    static func listpack(_ texts: [String]) -> [UInt8] {
        let elements = texts.flatMap { text -> [UInt8] in
            if let number = UInt8(text), number < 128 { return [number, 1] }
            return join([0x80 | UInt8(text.utf8.count)], Array(text.utf8), [UInt8(text.utf8.count + 1)])
        }
        return join(little(UInt64(elements.count + 7), 4), little(UInt64(texts.count), 2), elements, [0xff])
    }

    mutating func raw(_ more: [UInt8]) { bytes += more }
    mutating func select(_ database: Int) { bytes += [0xfe] + RDBFile.length(database) }

    mutating func key(_ name: String, _ type: UInt8, _ content: [UInt8], expiresAt: UInt64? = nil) {
        if let expiresAt { bytes += [0xfc] + RDBFile.little(expiresAt) }
        bytes += RDBFile.join([type], RDBFile.string(name), content)
    }

    /// The file with its end and its checksum.
    var finished: [UInt8] {
        let all = bytes + [0xff]
        return all + RDBFile.little(all.withUnsafeBytes { CRC64.extend(0, $0) })
    }
}
