/// A role that a rule lists.
struct ListedRole: Equatable, Sendable {
    fileprivate let name: String
    /// Comparing strings is slow, and most roles differ in this bit.
    fileprivate let bit: UInt64

    /// Equal strings get the same bit. Outside ASCII, they can have different bytes, so such a name has all bits.
    init(_ name: String) {
        var (hash, all): (UInt8, UInt8) = (0, 0)
        for byte in name.utf8 { (hash, all) = (hash &* 31 &+ byte, all | byte) }
        (self.name, bit) = (name, all < 0x80 ? 1 << UInt64(hash & 63) : .max)
    }
}

/// The roles of a client.
struct RoleSet: Equatable, Sendable {
    let names: [String]
    private let bits: UInt64

    init(_ names: [String] = []) {
        self.names = names
        bits = names.reduce(0) { $0 | ListedRole($1).bit }
    }

    func contains(anyOf listed: [ListedRole]) -> Bool {
        listed.indices.contains { bits & listed[$0].bit != 0 && names.contains(listed[$0].name) }
    }
}
