import BackupEngine
import Primitives
import Testing

@Suite struct SealedBackupTests {
    private static func key(_ byte: UInt8) throws -> BackupKey {
        try #require(BackupKey(Base64.standard.encode([UInt8](repeating: byte, count: 32)) + Array("\n".utf8)))
    }

    private static func seal(_ plain: [UInt8], _ key: BackupKey, step: Int) throws -> [UInt8] {
        var sealer = try BackupSealer(key)
        var sealed: [UInt8] = []
        for from in stride(from: 0, to: plain.count, by: step) {
            sealed += try sealer.add(Array(plain[from..<min(plain.count, from + step)]))
        }
        return sealed + (try sealer.end())
    }

    private static func open(_ sealed: [UInt8], _ key: BackupKey?, step: Int = 100_000) throws -> [UInt8] {
        var opener = BackupOpener(key)
        var plain: [UInt8] = []
        for from in stride(from: 0, to: sealed.count, by: step) {
            plain += try opener.add(Array(sealed[from..<min(sealed.count, from + step)]))
        }
        try opener.end()
        return plain
    }

    @Test("an encrypted backup can only be read with its key", arguments: [0, 1, 1 << 20, 2_500_000])
    func roundTrip(_ count: Int) throws {
        var random = Xoshiro256(seed: UInt64(count))
        let plain = (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        let sealed = try Self.seal(plain, try Self.key(1), step: 300_000)
        #expect(try Self.open(sealed, try Self.key(1)) == plain)
        #expect(try Self.open(sealed, try Self.key(1), step: sealed.count) == plain)
        #expect(throws: (any Error).self) { try Self.open(sealed, try Self.key(2)) }
        #expect(throws: (any Error).self) { try Self.open(sealed, nil) }
    }

    @Test("chunks cannot be modified, truncated or reordered")
    func authentic() throws {
        let plain = [UInt8](repeating: 7, count: 3 << 20)
        let key = try Self.key(1)
        let sealed = try Self.seal(plain, key, step: 1 << 20)
        for place in [0, 8, 12, 30, 1000, sealed.count - 1] {
            var changed = sealed
            changed[place] ^= 1
            #expect((try? Self.open(changed, key)) != plain, "byte \(place)")
        }
        let (head, chunk) = (25, 4 + (1 << 20) + 28)
        let parts = (0..<3).map { Array(sealed[(head + $0 * chunk)..<(head + ($0 + 1) * chunk)]) }
        #expect(parts.flatMap { $0 }.count + head == sealed.count)
        let first = Array(sealed[..<head])
        #expect(throws: (any Error).self) { try Self.open(first + parts[0] + parts[1], key) }
        #expect(throws: (any Error).self) { try Self.open(first + parts[1] + parts[0] + parts[2], key) }
        #expect(throws: (any Error).self) { try Self.open(first + parts[0] + parts[2], key) }
        #expect(throws: (any Error).self) { try Self.open(sealed + [0], key) }
        #expect(throws: (any Error).self) { try Self.open(Array(first.prefix(12)), key) }
        var marked = parts[0]
        marked[3] |= 0x80
        #expect(throws: (any Error).self, "no other chunk passes as the last") { try Self.open(first + marked, key) }
        var opener = BackupOpener(key)
        let oversized = first + [0, 0, 0x11, 0]
        #expect(throws: (any Error).self, "it is not buffered") { try opener.add(oversized) }
        #expect(try !Self.seal([], key, step: 1).starts(with: first), "each backup has its own salt")
    }

    @Test("an unencrypted backup passes through, and malformed keys are rejected")
    func plain() throws {
        #expect(try Self.open(Array("VNCJBAK1 and more".utf8), nil, step: 3) == Array("VNCJBAK1 and more".utf8))
        for text in ["", "secret", "AAAA", String(repeating: "A", count: 44)] {
            #expect(BackupKey(Array(text.utf8)) == nil, "\(text)")
        }
    }
}
