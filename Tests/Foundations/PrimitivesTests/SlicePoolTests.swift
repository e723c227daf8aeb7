import Primitives
import Testing

struct SlicePoolTests {
    private let sizes = [0, 1, 31, 32, 33, 64, 65, 384, 385, 4095, 4096, 4097, 20_000]

    @Test("a slice has exactly its bytes, and keeps them while the pool is used again")
    func keptSlices() {
        var pool = SlicePool()
        let originals = (sizes + sizes.reversed()).enumerated().map { [UInt8](repeating: UInt8($0), count: $1) }
        let copied = originals.map { $0.withUnsafeBytes { pool.copy($0) } }
        let written = originals.map { original in pool.write { $0.writeRaw(original) } }
        #expect(copied.map(Array.init) == originals)
        #expect(written.map(Array.init) == originals)
    }

    @Test("the memory of a slice that is gone is used again, and appending to a slice shows no earlier bytes")
    func reuse() {
        var pool = SlicePool()
        func address(_ text: String) -> Int {
            pool.write { $0.writeText(text) }.withUnsafeBytes { Int(bitPattern: $0.baseAddress) }
        }
        #expect(address("a secret") == address("other"))
        var short = pool.write { $0.writeLiteral("a") }
        short.append(98)
        #expect(short == [97, 98])
    }
}
