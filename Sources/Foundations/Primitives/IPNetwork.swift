/// An IP address. IPv4 addresses are stored as IPv4-mapped IPv6 addresses (`::ffff:192.0.2.1`), so that both spellings
/// are equal.
package struct IPAddress: Hashable, Sendable {
    /// The first half of the address, which names a network.
    package let high: UInt64
    package let low: UInt64

    private init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package func _rawHashValue(seed: Int) -> Int { QuickHash.key(high, low, seed: seed) }

    /// Parses an address as it is usually written. Returns nil for host names and for addresses with a port.
    package init?(_ text: some StringProtocol) {
        // A zone, as in `fe80::1%eth0`, only has meaning on the machine that wrote it.
        let address = text.prefix { $0 != "%" }
        guard address.contains(":") else {
            guard let number = IPAddress.version4(address) else { return nil }
            self.init(high: 0, low: 0xFFFF << 32 | UInt64(number))
            return
        }
        var groups: [UInt16]
        if let gap = address.firstRange(of: "::") {
            guard let front = IPAddress.groups(address[..<gap.lowerBound]),
                let back = IPAddress.groups(address[gap.upperBound...]), front.count + back.count < 8
            else { return nil }
            groups = front + Array(repeating: 0, count: 8 - front.count - back.count) + back
        } else {
            groups = IPAddress.groups(address[...]) ?? []
        }
        guard groups.count == 8 else { return nil }
        func join(_ part: ArraySlice<UInt16>) -> UInt64 { part.reduce(0) { $0 << 16 | UInt64($1) } }
        self.init(high: join(groups[..<4]), low: join(groups[4...]))
    }

    /// Whether it is an IPv4 address.
    package var isVersion4: Bool { high == 0 && low >> 32 == 0xFFFF }

    /// Whether it is in 127.0.0.0/8, or ::1.
    package var isLoopback: Bool { isVersion4 ? low >> 24 & 0xFF == 127 : high == 0 && low == 1 }

    /// Whether it cannot be reached from the internet.
    package var isPrivate: Bool { IPNetwork.privateNetworks.contains { $0.contains(self) } }

    private static func version4(_ text: some StringProtocol) -> UInt32? {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 4 else { return nil }
        var number: UInt32 = 0
        for part in parts {
            // `010` is 8 for some programs and 10 for others.
            guard part.utf8.allSatisfy({ (0x30...0x39).contains($0) }), part == "0" || !part.hasPrefix("0"),
                let byte = UInt8(part)
            else { return nil }
            number = number << 8 | UInt32(byte)
        }
        return number
    }

    /// Parses groups of hexadecimal digits, of which the last two may be an IPv4 address.
    private static func groups(_ text: some StringProtocol) -> [UInt16]? {
        guard !text.isEmpty else { return [] }
        var groups: [UInt16] = []
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        for (place, part) in parts.enumerated() {
            if place == parts.count - 1, part.contains(".") {
                guard let number = version4(part) else { return nil }
                groups += [UInt16(number >> 16), UInt16(truncatingIfNeeded: number)]
            } else {
                guard part.utf8.count <= 4, part.allSatisfy(\.isHexDigit), let group = UInt16(part, radix: 16) else {
                    return nil
                }
                groups.append(group)
            }
        }
        return groups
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
