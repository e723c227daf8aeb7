/// Hexadecimal digits, which are written in lower case and read in any case.
@usableFromInline package enum Hex {
    package static func encode(_ bytes: some Collection<UInt8>) -> [UInt8] {
        let digits: StaticString = "0123456789abcdef"
        var out: [UInt8] = []
        out.reserveCapacity(bytes.count * 2)
        for byte in bytes {
            out.append(digits.utf8Start[Int(byte >> 4)])
            out.append(digits.utf8Start[Int(byte & 15)])
        }
        return out
    }

    package static func text(_ bytes: [UInt8]) -> String { String(decoding: encode(bytes), as: UTF8.self) }

    /// Returns sixteen digits, so that texts sort like their numbers.
    package static func padded(_ number: UInt64) -> String {
        withUnsafeBytes(of: number.bigEndian) { String(decoding: encode($0), as: UTF8.self) }
    }

    /// Returns nil unless the text consists of pairs of digits.
    package static func decode(_ text: [UInt8]) -> [UInt8]? {
        guard text.count % 2 == 0 else { return nil }
        var out: [UInt8] = []
        out.reserveCapacity(text.count / 2)
        for index in stride(from: 0, to: text.count, by: 2) {
            guard let high = value(text[index]), let low = value(text[index + 1]) else { return nil }
            out.append(high << 4 | low)
        }
        return out
    }

    @inlinable package static func value(_ digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): digit - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// Reads eight digits at once. The first is the lowest byte.
    static func value(ofEight digits: UInt64) -> UInt32? {
        let ones: UInt64 = 0x0101_0101_0101_0101
        let values: UInt64 = (digits & (15 &* ones)) &+ 9 &* (digits >> 6 & ones)
        // The bytes are digits if writing their values in lower case gives them back.
        let letters: UInt64 = (values &+ 6 &* ones) >> 4 & ones
        guard values & (240 &* ones) == 0, values &+ 48 &* ones &+ 39 &* letters == digits | letters << 5 else {
            return nil
        }
        let pairs: UInt64 = (values << 4 | values >> 8) & 0x00ff_00ff_00ff_00ff
        let quads: UInt64 = (pairs << 8 | pairs >> 16) & 0x0000_ffff_0000_ffff
        return UInt32(truncatingIfNeeded: quads << 16 | quads >> 32)
    }
}
