import Primitives

/// Corrects the CRCs of a file, so that a mutation reaches the code behind them. A CRC whose first byte is zero stays
/// as it is, so that the handling of damage is reached too. `LogFormat` and `BackupFormat` describe the layouts.
struct ChecksumRepair {
    private var bytes: [UInt8]

    static func wal(_ file: [UInt8]) -> [UInt8] {
        var repair = ChecksumRepair(bytes: file)
        repair.wal()
        return repair.bytes
    }

    /// For segments and snapshots.
    static func logFile(_ file: [UInt8]) -> [UInt8] {
        var repair = ChecksumRepair(bytes: file)
        if file.starts(with: "VNCJSEG1".utf8) { repair.segment() }
        if file.starts(with: "VNCJSNP1".utf8) { repair.snapshot() }
        return repair.bytes
    }

    /// Leaves the files inside the backup as they are.
    static func backup(_ file: [UInt8]) -> [UInt8] {
        var repair = ChecksumRepair(bytes: file)
        repair.backup()
        return repair.bytes
    }

    private mutating func wal() {
        store(crc(0, 60), at: 60)
        var record = 64
        while record < bytes.count {
            let (seed, body) = (crc(record, 16), record + 48)
            let (length, directory) = (number(at: record + 28), 4 * number(at: record + 26, size: 2))
            store(crc(body, length, seed: seed), at: record + 36)
            store(crc(body + length, directory, seed: seed), at: record + 40)
            store(crc(record, 44), at: record + 44)
            record = (body + length + directory + 7) & ~7
        }
    }

    private mutating func segment() {
        store(crc(0, 60), at: 60)
        let (seed, trailer) = (crc(16, 16, seed: groupCRC), max(0, bytes.count - 32))
        let footer = min(number(at: trailer), trailer)
        var block = 64
        while block < footer {
            let length = number(at: block + 16)
            store(crc(block + 32, length, seed: seed), at: block + 24)
            store(crc(block, 28, seed: seed), at: block + 28)
            block += 32 + length
        }
        store(crc(footer, number(at: trailer + 8), seed: seed), at: trailer + 12)
        store(crc(trailer, 28), at: trailer + 28)
    }

    private mutating func snapshot() {
        store(crc(72, number(at: 48)), at: 56)
        store(crc(0, 68), at: 68)
        var (chunk, ordinal) = (72 + number(at: 48), UInt64(0))
        while chunk < bytes.count {
            let seed = withUnsafeBytes(of: ordinal.littleEndian) {
                CRC32C.checksum($0, seed: crc(24, 8, seed: groupCRC))
            }
            let length = number(at: chunk + 4)
            store(crc(chunk + 16, length, seed: crc(chunk, 12, seed: seed)), at: chunk + 12)
            chunk += 16 + length
            ordinal += 1
        }
    }

    private mutating func backup() {
        var piece = 8
        while piece < bytes.count {
            let length = number(at: piece + 1)
            store(crc(piece + 13, length, seed: crc(piece, 9)), at: piece + 9)
            piece += 13 + length
        }
    }

    /// The CRC of a segment's or a snapshot's group, widened to eight bytes.
    private var groupCRC: UInt32 { CRC32C.checksum([0, 0, 0, 0], seed: crc(12, 4)) }

    // Whatever is beyond the end of the file is ignored.

    private func number(at offset: Int, size: Int = 4) -> Int {
        bytes.dropFirst(offset).prefix(size).reversed().reduce(0) { $0 << 8 | Int($1) }
    }

    private func crc(_ offset: Int, _ count: Int, seed: UInt32 = 0) -> UInt32 {
        bytes.dropFirst(offset).prefix(count).withUnsafeBytes { CRC32C.checksum($0, seed: seed) }
    }

    private mutating func store(_ crc: UInt32, at offset: Int) {
        guard offset + 4 <= bytes.count, bytes[offset] != 0 else { return }
        bytes.withUnsafeMutableBytes { $0.storeBytes(of: crc.littleEndian, toByteOffset: offset, as: UInt32.self) }
    }
}
