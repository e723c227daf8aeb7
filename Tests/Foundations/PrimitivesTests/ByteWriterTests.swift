import Primitives
import Testing

@Suite struct ByteWriterTests {
    @Test(arguments: [0, 1, 127, 128, 16_383, 16_384, UInt64.max])
    func aVarintReplacesAByteWhereverItIs(number: UInt64) {
        for before in [0, 1, 200, 381, 382, 383, 384, 500] {
            for after in [0, 1, 2, 182, 183, 184, 383, 500] {
                let (start, end) = ([UInt8](repeating: 1, count: before), (0..<after).map { UInt8($0 % 251) })
                var writer = ByteWriter()
                for byte in start + [0] + end { writer.write(byte) }
                writer.replaceByte(at: before, withVarint: number)
                let written = writer.take()
                #expect(written == start + varint(number) + end)
            }
        }
    }

    @Test(arguments: 0..<200 as Range<UInt64>) func anyMixOfWritesGivesWhatAnArrayWouldHold(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var expected = [UInt8](repeating: 7, count: Int(random.below(3)))
        var writer = seed % 3 == 0 ? ByteWriter(capacity: 100) : ByteWriter()
        writer.writeRaw(expected)
        for _ in 0..<random.below(200) {
            let number = random.next() >> random.below(64)
            let piece = (0..<random.below(random.chance(1, in: 20) ? 900 : 12)).map { UInt8(truncatingIfNeeded: $0) }
            switch random.below(40) {
            case 0..<8:
                writer.write(UInt8(truncatingIfNeeded: number))
                expected.append(UInt8(truncatingIfNeeded: number))
            case 8..<12:
                writer.write(number)
                expected += (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
            case 12..<20:
                writer.writeVarint(number)
                expected += varint(number)
            case 20..<24:
                writer.writeDecimal(number)
                expected += String(number).utf8
            case 24..<30:
                writer.writeBytes(piece[...])
                expected += varint(UInt64(piece.count)) + piece
            case 30..<37 where expected.count >= 4:
                let offset = expected.count - 4 - Int(random.below(UInt64(min(expected.count - 3, 1 << (number % 12)))))
                writer.overwrite(0x0403_0201, at: offset)
                expected[offset..<offset + 4] = [1, 2, 3, 4]
            case 37:
                writer.bytes += piece
                expected += piece
            case 38: #expect(writer.withUnsafeBytes { Array($0) } == expected)
            default:
                writer.writeLiteral("é!")
                writer.writeText("ñ")
                expected += "é!ñ".utf8
            }
            #expect(writer.count == expected.count)
        }
        #expect(writer.take() == expected)
        #expect(writer.count == 0)
    }

    @Test func aCopyIsIndependent() {
        var writer = ByteWriter([1])
        writer.write(UInt8(2))
        var copy = writer
        copy.write(UInt8(3))
        writer.write(UInt8(4))
        let results = [writer.bytes, copy.bytes]
        #expect(results == [[1, 2, 4], [1, 2, 3]])
    }

    @Test func anArrayKeepsWhatItHad() {
        var array: [UInt8] = [1]
        array.write { $0.writeLiteral("a") }
        #expect(array == [1, 97])
    }

    private func varint(_ value: UInt64) -> [UInt8] {
        value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7f | 0x80)] + varint(value >> 7)
    }
}
