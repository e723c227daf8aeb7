import Primitives
import Testing

@Suite("SHA-1") struct SHA1Tests {
    @Test(
        "digests of all lengths around a block are those of other programs",
        arguments: [
            (0, "da39a3ee5e6b4b0d3255bfef95601890afd80709"),
            (3, "4201de9f98cb0a9b8cf52398be7802b55d45266a"),
            (55, "63ac9708fb581dd150d3647549f9e0cb51dcf1df"),
            (56, "5a0c4d0eb2f15e05bbbff6b8dada9ae767fc03f0"),
            (63, "d94ff3ad53f9b9327704b812ee9c1f3abbba3d48"),
            (64, "5f55a35e13f1865e7ffc22dca1275b1a49b0ff56"),
            (65, "d7f8931010f8342a97383e1410a58c47d057708b"),
            (119, "774001b5ad1f46b40c48e1b94cb092c593ead25b"),
            (120, "6ebf3111dc761f11b13f29df0484848785385973"),
            (1000, "7461968a9edb9b418224f1acb305d2feeaa10ba5"),
        ]
    )
    func digests(_ count: Int, _ expected: String) throws {
        let digest = SHA1((0..<count).map { UInt8(truncatingIfNeeded: $0 * 7 + count) })
        #expect(String(decoding: digest.hexadecimal, as: UTF8.self) == expected)
        #expect(Array(expected.uppercased().utf8).withUnsafeBytes(SHA1.init(hexadecimal:)) == digest)
    }

    @Test("only 40 hexadecimal digits are a digest")
    func text() {
        #expect([UInt8](repeating: 48, count: 39).withUnsafeBytes(SHA1.init(hexadecimal:)) == nil)
        #expect([UInt8](repeating: 48, count: 41).withUnsafeBytes(SHA1.init(hexadecimal:)) == nil)
        #expect([UInt8](repeating: 71, count: 40).withUnsafeBytes(SHA1.init(hexadecimal:)) == nil)
    }
}
