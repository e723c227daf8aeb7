import Primitives
import Testing

@Suite struct QuickHashTests {
    /// Real seeds are random. A word that equals the seed would cancel it.
    private func hash(_ bytes: [UInt8], seed: UInt64 = 1) -> UInt64 {
        bytes.withUnsafeBytes { QuickHash.hash($0, seed: SplitMix64.mix(seed &+ 1)) }
    }

    @Test func everyByteAndTheLengthAndTheSeedChangeTheHash() {
        var hashes: [UInt64] = []
        for count in 0...70 {
            let zeros = [UInt8](repeating: 0, count: count)
            hashes += [hash(zeros), hash(zeros, seed: 2)]
            for index in zeros.indices {
                var changed = zeros
                changed[index] = 1
                hashes.append(hash(changed))
            }
        }
        #expect(Set(hashes).count == hashes.count)
    }

    @Test(arguments: ["", "u", "tenant:4711:notifications:user#"], [0, 0xdead_beef] as [UInt64])
    func numberedNamesAndIDsSpreadEvenly(prefix: String, seed: UInt64) {
        var (names, ids) = ([Int](repeating: 0, count: 256), [Int](repeating: 0, count: 256))
        for number in 0..<25_600 as Range<UInt64> {
            names[Int(hash(Array("\(prefix)\(number)".utf8), seed: seed) % 256)] += 1
            ids[Int(QuickHash.hash(number << (prefix.count + 1), seed: seed) % 256)] += 1
        }
        #expect((names + ids).allSatisfy { (50...150).contains($0) })
    }
}
