/// An IP address. IPv4 addresses are stored as IPv4-mapped IPv6 addresses (`::ffff:192.0.2.1`), so that both spellings
/// are equal.
package struct IPAddress: Hashable, Sendable {
    /// The first half of the address, which names a network.
    package let high: UInt64
    package let low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package init(version4 number: UInt32) { self.init(high: 0, low: 0xFFFF << 32 | UInt64(number)) }

    package func _rawHashValue(seed: Int) -> Int { QuickHash.key(high, low, seed: seed) }

    /// Parses an address as it is usually written. Returns nil for host names and for addresses with a port.
    package init?(_ text: some StringProtocol) {
        var text = String(text)
        guard let address = text.withUTF8({ IPAddress.parse($0[...]) }) else { return nil }
        self = address
    }

    /// Whether it is an IPv4 address.
    package var isVersion4: Bool { high == 0 && low >> 32 == 0xFFFF }

    /// Whether it is in 127.0.0.0/8, or ::1.
    package var isLoopback: Bool { isVersion4 ? low >> 24 & 0xFF == 127 : high == 0 && low == 1 }

    /// Whether it cannot be reached from the internet.
    package var isPrivate: Bool { IPNetwork.privateNetworks.contains { $0.contains(self) } }

    private typealias Text = Slice<UnsafeBufferPointer<UInt8>>

    private static func parse(_ whole: Text) -> IPAddress? {
        // A zone, as in `fe80::1%eth0`, only has meaning on the machine that wrote it.
        let (text, colon) = (whole.prefix { $0 != UInt8(ascii: "%") }, UInt8(ascii: ":"))
        guard text.contains(colon) else { return version4(text).map(IPAddress.init(version4:)) }
        let bits: UInt128
        if let gap = text.indices.dropLast().first(where: { text[$0] == colon && text[$0 + 1] == colon }) {
            guard let front = groups(text[..<gap]), let back = groups(text[(gap + 2)...]), front.count + back.count < 8
            else { return nil }
            bits = front.bits << (16 * (8 - front.count)) | back.bits
        } else {
            guard let all = groups(text), all.count == 8 else { return nil }
            bits = all.bits
        }
        return IPAddress(high: UInt64(bits >> 64), low: UInt64(truncatingIfNeeded: bits))
    }

    private static func version4(_ text: Text) -> UInt32? {
        var (number, part, digits, dots): (UInt32, UInt32, Int, Int) = (0, 0, 0, 0)
        for byte in text {
            if byte == UInt8(ascii: "."), digits > 0 {
                (number, part, digits, dots) = (number << 8 | part, 0, 0, dots + 1)
                continue
            }
            let digit = byte &- UInt8(ascii: "0")
            // `010` is 8 for some programs and 10 for others.
            guard digit <= 9, digits == 0 || part > 0 else { return nil }
            (part, digits) = (part * 10 + UInt32(digit), digits + 1)
            guard part <= 255 else { return nil }
        }
        return dots == 3 && digits > 0 ? number << 8 | part : nil
    }

    /// Parses groups of hexadecimal digits, of which the last two may be an IPv4 address.
    private static func groups(_ text: Text) -> (bits: UInt128, count: Int)? {
        var (bits, count, rest): (UInt128, Int, Text) = (0, 0, text)
        guard !text.isEmpty else { return (bits, count) }
        while true {
            let part = rest.prefix { $0 != UInt8(ascii: ":") }
            let isLast = part.count == rest.count
            if isLast, let number = version4(part) { return (bits << 32 | UInt128(number), count + 2) }
            guard !part.isEmpty, part.count <= 4 else { return nil }
            var group: UInt16 = 0
            for byte in part {
                guard let digit = Hex.value(byte) else { return nil }
                group = group << 4 | UInt16(digit)
            }
            (bits, count) = (bits << 16 | UInt128(group), count + 1)
            if isLast { return (bits, count) }
            rest = rest.dropFirst(part.count + 1)
        }
    }
}

/// A block of addresses, such as `10.0.0.0/8`, or a single one.
package struct IPNetwork: Equatable, Sendable {
    fileprivate static let privateNetworks = [
        "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1", "fc00::/7", "fe80::/10",
    ].compactMap(IPNetwork.init)

    private let address: IPAddress
    /// The number of leading bits that all its addresses share.
    private let prefix: Int

    package init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count <= 2, let address = IPAddress(parts[0]) else { return nil }
        let unshared = address.isVersion4 ? 96 : 0
        var prefix = 128
        if parts.count == 2 {
            guard parts[1].utf8.allSatisfy({ (0x30...0x39).contains($0) }), let bits = Int(parts[1]),
                bits <= 128 - unshared
            else { return nil }
            prefix = bits + unshared
        }
        self.address = address
        self.prefix = prefix
    }

    /// Whether all its addresses are private.
    package var isPrivate: Bool { IPNetwork.privateNetworks.contains { prefix >= $0.prefix && $0.contains(address) } }

    package func contains(_ other: IPAddress) -> Bool {
        // A shift by 64 bits gives 0.
        (address.high ^ other.high) & ~(UInt64.max >> min(prefix, 64)) == 0
            && (address.low ^ other.low) & ~(UInt64.max >> max(prefix - 64, 0)) == 0
    }
}
