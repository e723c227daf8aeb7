import Broker
import LogStorage
import NodeKit
import Primitives
import SystemOpenSSL

/// The identity of this node: a random UUID in its data directory. A node whose directory was wiped is a different
/// node.
package struct NodeIdentity: Sendable, Equatable {
    package let uuid: [UInt8]

    /// The id that consensus uses: the UUID's first eight bytes, with the top bit set.
    package var node: NodeID {
        NodeID(uuid.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } | 1 << 63)
    }

    package var text: String {
        var text = ""
        for (index, byte) in uuid.enumerated() {
            if [4, 6, 8, 10].contains(index) { text.append("-") }
            text += Hex.text([byte])
        }
        return text
    }

    static let file = "identity"

    /// Reads the identity, or creates one in an empty directory (UUID version 4, RFC 9562).
    package static func load<D: Disk>(from store: LogStore<D>) throws -> NodeIdentity {
        if let bytes = try store.readMeta(file) {
            guard bytes.count == 16 else { throw NodeError.damagedMeta(file) }
            return NodeIdentity(uuid: bytes)
        }
        var uuid = try SecureRandom.bytes(count: 16)
        uuid[6] = uuid[6] & 0x0f | 0x40
        uuid[8] = uuid[8] & 0x3f | 0x80
        try store.writeMeta(file, uuid)
        return NodeIdentity(uuid: uuid)
    }
}

/// The number of the node's latest start, kept in its data directory. Peers use it to tell a new process from the one
/// that it replaces.
enum Incarnation {
    static let file = "incarnation"

    static func last<D: Disk>(in store: LogStore<D>) throws -> UInt64 {
        guard let bytes = try store.readMeta(file) else { return 0 }
        guard bytes.count == 8 else { throw NodeError.damagedMeta(file) }
        return bytes.reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Saves and returns the number of this start. After a disk was restored, `history` may make it skip numbers that
    /// the node has already used.
    static func next<D: Disk>(in store: LogStore<D>, _ history: StartHistory) throws -> UInt64 {
        let next = history.number(after: try last(in: store))
        try store.writeMeta(file, encode(next))
        return next
    }

    private static func encode(_ number: UInt64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: number >> UInt64(56 - 8 * $0)) }
    }
}

/// The nodes that formed the cluster, by name. Written once, when all of them have met, and never changed, because the
/// control group's log begins with them. A node that later has one of these names but another identity is a different
/// node, and must join the cluster to replace the former member.
package struct Formation: Sendable, Equatable {
    package let members: [String: NodeID]
    /// The members' names, in the order of cluster.toml. The first five are the control group's initial voters.
    package let expected: [String]

    static let file = "formation"

    package init(_ members: [String: NodeID], order: [String]) {
        self.members = members
        expected = order.filter { members[$0] != nil }
    }

    /// Returns nil if this node was not among those that formed its cluster. Throws if the stored formation does not
    /// list `node` under `name`, because the data directory then belongs to another node.
    package static func load<D: Disk>(
        from store: LogStore<D>,
        own name: String,
        node: NodeID
    ) throws -> Formation? {
        guard let bytes = try store.readMeta(file) else { return nil }
        var members: [String: NodeID] = [:]
        var order: [String] = []
        do {
            try bytes.withUnsafeBytes { raw in
                var reader = ByteReader(raw)
                for _ in 0..<(try reader.readCount(limit: 4096, "formation")) {
                    let member = try reader.readString(limit: 255, "node name")
                    order.append(member)
                    members[member] = NodeID(try reader.read(UInt64.self))
                }
                try reader.expectEnd()
            }
        } catch is DecodeError {
            throw NodeError.damagedMeta(file)
        }
        guard members[name] == node else {
            throw NodeError.foreignDirectory(name: name, owner: members.first { $0.value == node }?.key)
        }
        return Formation(members, order: order)
    }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(expected.count))
        for name in expected {
            writer.writeString(name)
            writer.write(members[name]?.rawValue ?? 0)
        }
        return writer.bytes
    }
}
