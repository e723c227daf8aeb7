/// The roles of a client, or those that a rule lists.
struct RoleSet: Equatable, Sendable {
    let names: [String]
    /// One bit for each name. Comparing strings is slow, and most pairs of roles differ in their bits.
    private let signature: UInt64

    init(_ names: [String] = []) {
        self.names = names
        signature = names.reduce(0) { $0 | RoleSet.bit(of: $1) }
    }

    var isEmpty: Bool { signature == 0 }

    func contains(_ name: String) -> Bool { signature & RoleSet.bit(of: name) != 0 && names.contains(name) }

    func intersects(_ other: RoleSet) -> Bool {
        signature & other.signature != 0 && names.contains(where: other.contains)
    }

    /// Equal strings get the same bit. Outside ASCII, they can have different bytes, so such a name has all bits.
    private static func bit(of name: String) -> UInt64 {
        var (hash, all): (UInt8, UInt8) = (0, 0)
        for byte in name.utf8 { (hash, all) = (hash &* 31 &+ byte, all | byte) }
        return all < 0x80 ? 1 << UInt64(hash & 63) : .max
    }
}
