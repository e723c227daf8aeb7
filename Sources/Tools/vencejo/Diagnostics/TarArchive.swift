/// Builds a tar archive in memory, in the ustar format of POSIX.1-1988.
struct TarArchive {
    private static let block = 512

    private let seconds: Int
    private var entries: [UInt8] = []

    /// - Parameter seconds: the files' modification time.
    init(seconds: Int) { self.seconds = seconds }

    var bytes: [UInt8] { entries + repeatElement(0, count: 2 * TarArchive.block) }

    mutating func add(_ content: [UInt8], named name: String, in folder: String) {
        var header = [UInt8](repeating: 0, count: TarArchive.block)
        func put(_ text: String, at offset: Int, width: Int) {
            for (index, byte) in text.utf8.prefix(width).enumerated() { header[offset + index] = byte }
        }
        func put(_ number: Int, at offset: Int, width: Int) {
            let digits = String(number, radix: 8)
            put(String(repeating: "0", count: width - 1 - digits.count) + digits + "\0", at: offset, width: width)
        }
        put(name, at: 0, width: 100)
        put(0o600, at: 100, width: 8)
        for owner in [108, 116] { put(0, at: owner, width: 8) }
        put(content.count, at: 124, width: 12)
        put(seconds, at: 136, width: 12)
        // The checksum counts as spaces while it is computed. Type 0 is a regular file.
        put("        0", at: 148, width: 9)
        put("ustar\u{0}00", at: 257, width: 8)
        put(folder, at: 345, width: 155)
        put(header.reduce(0) { $0 + Int($1) }, at: 148, width: 7)
        entries += header + content
        entries += repeatElement(0, count: -content.count & (TarArchive.block - 1))
    }
}
