/// What a cluster-wide quota counts, and for whom.
package struct QuotaKey: Hashable, Sendable {
    package enum Kind: UInt8, CaseIterable, Sendable {
        case userConnections, roleConnections, namespaceConnections, userPublishes, namespacePublishes

        package var isRate: Bool { self == .userPublishes || self == .namespacePublishes }
    }

    package static let nameLimit = 255

    package let kind: Kind
    /// A user, a role, or the prefix of a namespace.
    package let name: [UInt8]

    package init(_ kind: Kind, _ name: [UInt8]) {
        self.kind = kind
        self.name = name.count <= QuotaKey.nameLimit ? name : Array(name.prefix(QuotaKey.nameLimit))
    }
}
