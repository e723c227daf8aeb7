import Primitives

/// The address of a node's gossip sockets, which use the same port for UDP and TCP.
package struct GossipAddress: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// A literal IPv4 or IPv6 address in the format of `inet_ntop`, because addresses are compared as text.
    package let host: String
    package let port: UInt16

    /// The length of the longest literal IPv6 address, which ends with an IPv4 address.
    package static let maxHostBytes = 45

    /// Returns nil unless `host` consists of hexadecimal digits, colons and dots. Names, scoped addresses, empty
    /// strings and port 0 are invalid.
    package init?(host: String, port: UInt16) {
        let utf8 = host.utf8
        guard port != 0, !utf8.isEmpty, utf8.count <= GossipAddress.maxHostBytes else { return nil }
        var hasSeparator = false
        for byte in utf8 {
            switch byte {
            case UInt8(ascii: "."), UInt8(ascii: ":"): hasSeparator = true
            case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "a")...UInt8(ascii: "f"),
                UInt8(ascii: "A")...UInt8(ascii: "F"):
                break
            default: return nil
            }
        }
        guard hasSeparator else { return nil }
        self.host = host
        self.port = port
    }

    package static func < (a: GossipAddress, b: GossipAddress) -> Bool { (a.host, a.port) < (b.host, b.port) }

    package var description: String { host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// The data that members gossip about themselves. `connections`, `load` and `placementVersion` are hints: they are sent
/// with a member's own pings and acks, and their changes are not gossiped. In a cluster of n nodes, they arrive every n
/// / 4 s on average. Changes of all other fields are gossiped immediately.
package struct MemberMetadata: Equatable, Sendable {
    package let node: NodeID
    /// Operators must give each node of a cluster a different name. Two live nodes with the same name are a conflict.
    package let name: String
    /// The host for the node's other ports, for clients and peers.
    package let host: String
    package let meshPort: UInt16
    package let gatewayPort: UInt16
    /// Ports for Redis clients: plain, Redis Cluster and Sentinel. 0 if the node has no such listener.
    package let respPort: UInt16
    package let clusterPort: UInt16
    package let sentinelPort: UInt16
    package let adminPort: UInt16
    package let zone: String
    /// Relative share of the partitions, 1...100.
    package let weight: UInt8
    /// The binary's version.
    package let version: String
    /// The newest feature level that the node supports and allows.
    package var featureLevel: UInt16
    /// The number of client connections.
    package var connections: UInt32
    /// The load of the node in percent.
    package var load: UInt8 { didSet { load = min(load, 100) } }
    /// The version of the newest placement table that the node knows, or 0 until it has admitted clients.
    package var placementVersion: UInt64
    /// The node accepts no new clients: it hands over its leaderships and clients, or is still starting.
    package var isDraining: Bool
    /// The node does not belong to a cluster yet, and wants to join this one.
    package var isJoining: Bool

    package static let maxNameBytes = 64
    package static let maxHostBytes = 255
    package static let maxZoneBytes = 64
    package static let maxVersionBytes = 32
    /// Upper bound for the encoded size of valid metadata.
    package static let maxEncodedBytes = 512

    /// Throws `.tooLong` or `.malformed` with the name of the invalid field.
    package init(
        node: NodeID,
        name: String,
        host: String,
        meshPort: UInt16,
        gatewayPort: UInt16 = 0,
        respPort: UInt16 = 0,
        clusterPort: UInt16 = 0,
        sentinelPort: UInt16 = 0,
        adminPort: UInt16 = 0,
        zone: String = "",
        weight: UInt8 = 1,
        version: String = "",
        featureLevel: UInt16 = 0,
        connections: UInt32 = 0,
        load: UInt8 = 0,
        placementVersion: UInt64 = 0,
        isDraining: Bool = false,
        isJoining: Bool = false
    ) throws(DecodeError) {
        func check(_ text: String, _ limit: Int, _ field: StaticStringName) throws(DecodeError) {
            guard text.utf8.count <= limit else {
                throw .tooLong(field: field, length: text.utf8.count, limit: limit)
            }
        }
        try check(name, MemberMetadata.maxNameBytes, "member name")
        try check(host, MemberMetadata.maxHostBytes, "member host")
        try check(zone, MemberMetadata.maxZoneBytes, "member zone")
        try check(version, MemberMetadata.maxVersionBytes, "member version")
        guard !name.isEmpty else { throw .malformed("member name") }
        guard (1...100).contains(weight) else { throw .malformed("member weight") }
        guard load <= 100 else { throw .malformed("member load") }
        self.node = node
        self.name = name
        self.host = host
        self.meshPort = meshPort
        self.gatewayPort = gatewayPort
        self.respPort = respPort
        self.clusterPort = clusterPort
        self.sentinelPort = sentinelPort
        self.adminPort = adminPort
        self.zone = zone
        self.weight = weight
        self.version = version
        self.featureLevel = featureLevel
        self.connections = connections
        self.load = load
        self.placementVersion = placementVersion
        self.isDraining = isDraining
        self.isJoining = isJoining
    }

    var hints: MemberHints {
        get { MemberHints(connections: connections, load: load, placementVersion: placementVersion) }
        set {
            connections = newValue.connections
            load = newValue.load
            placementVersion = newValue.placementVersion
        }
    }

    /// Whether the metadata are equal except for the hints, so that there is nothing to gossip.
    func equalsIgnoringHints(to other: MemberMetadata) -> Bool {
        var copy = self
        copy.hints = other.hints
        return copy == other
    }
}

/// The metadata that change frequently.
struct MemberHints: Equatable, Sendable {
    var connections: UInt32
    var load: UInt8
    var placementVersion: UInt64
}

/// The state of a member as another node sees it.
package enum MemberState: UInt8, Sendable {
    case alive = 0
    /// A probe has failed and the member has not refuted the suspicion yet. It still counts as a member.
    case suspect = 1
    /// The member has failed: it did not refute the suspicion in time.
    case down = 2
    /// The member has left the group by itself.
    case left = 3

    package var isLive: Bool { self == .alive || self == .suspect }
}

/// A member as this node sees it.
package struct Member: Equatable, Sendable {
    package internal(set) var metadata: MemberMetadata
    package internal(set) var address: GossipAddress
    /// The version of the member's statements about itself. Only the member increases it, and a higher value always
    /// wins.
    package internal(set) var incarnation: UInt64
    package internal(set) var state: MemberState
    /// When this node learned of the current state.
    package internal(set) var since: Instant

    package var node: NodeID { metadata.node }
}

/// A change in the list of members. There are no events about this node itself, except conflicts.
package enum MemberEvent: Equatable, Sendable {
    /// A new member, or one that was down or had left, is alive.
    case joined(Member)
    /// The metadata have changed, not only the hints.
    case updated(Member)
    case suspected(Member)
    /// The member has refuted the suspicion.
    case recovered(Member)
    case down(Member)
    case left(Member)
    /// Two live nodes have the same identity or the same name. `mine` is the member that this node knows and keeps,
    /// `theirs` is the other one.
    ///
    /// With the same `node`, `theirs` has a different address, and is ignored until `mine` is down. A process that
    /// restarts at a new address causes this event once. Two nodes with the same identity cause it again every
    /// `conflictInterval`.
    ///
    /// With a different `node`, only the names are equal, and both are members. A node that has lost its disk, and with
    /// it its identity, causes this event if it returns before its old identity is down.
    case conflict(name: String, mine: Member, theirs: Member)
}
