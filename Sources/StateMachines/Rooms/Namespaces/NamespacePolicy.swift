import Primitives

/// How the messages of a namespace are delivered and stored.
package enum DeliveryClass: UInt8, Sendable {
    /// The owner puts messages in order, but does not store them.
    case bestEffort = 0
    /// Messages are stored in the replicated log, can be replayed, and are acknowledged.
    case guaranteed = 1
    /// Like `guaranteed`, for rooms whose messages are kept for a long time.
    case retained = 2

    package var isLogged: Bool { self != .bestEffort }
}

/// Which rooms are served first when a connection or link is congested. Smaller values come first.
package enum RoomPriority: UInt8, Sendable, Comparable, CaseIterable {
    case critical = 0
    case high = 1
    case normal = 2
    case low = 3

    package static func < (a: RoomPriority, b: RoomPriority) -> Bool { a.rawValue < b.rawValue }
}

/// What becomes of a message that a Redis client publishes.
package enum RedisPublishing: Sendable {
    /// The room is best-effort.
    case announce
    /// The room's owner decides. It has the message stored if the room exists, or a client has a position in it.
    /// Otherwise the name is a *plain channel*, and the owner only passes the message on.
    case offer
    case store
}

/// The settings of all rooms whose names begin with `prefix`. The longest matching prefix applies, and the empty prefix
/// is the default.
package struct NamespacePolicy: Equatable, Sendable {
    package var prefix: [UInt8]
    package var deliveryClass: DeliveryClass
    package var priority: RoomPriority
    /// False if names that only Redis clients use are plain channels. See `RedisPublishing`.
    package var storesRedisPublishes = true
    package var keepsReadMarkers = false
    /// Milliseconds for which a user stays in the list of members after their last connection has left. With 0, the
    /// list has connections instead of users.
    package var leaveDelay: UInt32 = 0
    /// Number of messages kept per room, or 0 for no limit.
    package var retentionCount: UInt64
    /// Bytes of message bodies kept per room, or 0 for no limit.
    package var retentionBytes: UInt64
    /// Milliseconds for which a message is kept, or 0 for no limit.
    package var retentionMilliseconds: UInt64
    /// Time to live in milliseconds of messages that do not specify one, or 0 for none.
    package var messageTimeToLive: UInt64
    /// Nil unless messages can be changed.
    package var edits: EditRules?

    package init(
        prefix: [UInt8] = [],
        deliveryClass: DeliveryClass = .guaranteed,
        priority: RoomPriority = .normal,
        retentionCount: UInt64 = 0,
        retentionBytes: UInt64 = 0,
        retentionMilliseconds: UInt64 = 0,
        messageTimeToLive: UInt64 = 0,
        edits: EditRules? = nil
    ) {
        self.prefix = prefix
        self.deliveryClass = deliveryClass
        self.priority = priority
        self.retentionCount = retentionCount
        self.retentionBytes = retentionBytes
        self.retentionMilliseconds = retentionMilliseconds
        self.messageTimeToLive = messageTimeToLive
        self.edits = edits
    }

    package var redisPublishing: RedisPublishing {
        deliveryClass.isLogged ? (storesRedisPublishes ? .store : .offer) : .announce
    }
}

/// Limits for the state of a partition. They are replicated with the namespaces, because all replicas must forget the
/// same things.
package struct RoomLimits: Equatable, Sendable {
    package var roomsPerPartition: Int
    /// Idempotent producers per room.
    package var producersPerRoom: Int
    /// Idempotency keys per room. It applies only below `PartitionFormat.idempotency`.
    package var keysPerRoom: Int
    /// Milliseconds for which an idempotency key is remembered.
    package var keyWindow: UInt64

    package init(
        roomsPerPartition: Int = 65_536,
        producersPerRoom: Int = 1024,
        keysPerRoom: Int = 10_000,
        keyWindow: UInt64 = 5 * 60 * 1000
    ) {
        self.roomsPerPartition = roomsPerPartition
        self.producersPerRoom = producersPerRoom
        self.keysPerRoom = keysPerRoom
        self.keyWindow = keyWindow
    }
}

/// All namespaces and the limits that are replicated with them. It never changes, and is a class so that a lookup does
/// not copy it.
package final class NamespaceTable: Equatable, Sendable {
    /// Longest prefix first. The last one has the empty prefix and is the default.
    package let policies: [NamespacePolicy]
    package let limits: RoomLimits
    private let index: PrefixIndex
    /// After a reload, each partition compares the table, writes it to its log and reads it back, all on an event loop.
    private let encoded: [UInt8]

    package init(_ policies: [NamespacePolicy], limits: RoomLimits = RoomLimits()) {
        self.limits = limits
        var sorted = policies.sorted {
            $0.prefix.count != $1.prefix.count
                ? $0.prefix.count > $1.prefix.count : $0.prefix.lexicographicallyPrecedes($1.prefix)
        }
        if sorted.last?.prefix.isEmpty != true { sorted.append(NamespacePolicy()) }
        self.policies = sorted
        index = PrefixIndex(sorted.map(\.prefix))
        encoded = NamespaceTable.encoded(sorted, limits)
    }

    package static func == (one: NamespaceTable, other: NamespaceTable) -> Bool { one.encoded == other.encoded }

    package func policy(for room: RoomName) -> NamespacePolicy { policies[row(of: room)] }

    /// Same as `policy(for:).deliveryClass`, but does not copy the policy.
    package func deliveryClass(of room: RoomName) -> DeliveryClass { policies[row(of: room)].deliveryClass }

    /// What a publish needs of the room's policy.
    package func publishing(in room: RoomName) -> (redis: RedisPublishing, isLogged: Bool, timeToLive: UInt64) {
        let row = row(of: room)
        return (policies[row].redisPublishing, policies[row].deliveryClass.isLogged, policies[row].messageTimeToLive)
    }

    package func redisPublishing(in room: RoomName) -> RedisPublishing { policies[row(of: room)].redisPublishing }

    package func priority(of room: RoomName) -> RoomPriority { policies[row(of: room)].priority }

    @inline(__always)
    func row(of room: RoomName) -> Int { index.longestMatch(of: room.bytes) ?? policies.count - 1 }

    package var hasEditableRooms: Bool { policies.contains { $0.edits != nil } }
    package var hasPlainChannels: Bool { policies.contains { !$0.storesRedisPublishes } }
    var hasReadMarkers: Bool { policies.contains(where: \.keepsReadMarkers) }
    package var needsLevel7: Bool { hasPlainChannels || hasReadMarkers || !leaveDelays.isEmpty }

    package func leaveDelay(in room: RoomName) -> Interval { .milliseconds(UInt64(policies[row(of: room)].leaveDelay)) }

    /// By prefix. Empty if no namespace delays leaves.
    package var leaveDelays: [[UInt8]: UInt32] {
        guard policies.contains(where: { $0.leaveDelay > 0 }) else { return [:] }
        return Dictionary(policies.map { ($0.prefix, $0.leaveDelay) }) { first, _ in first }
    }

    /// Returns the table without what nodes at this feature level cannot read.
    package func limited(to level: UInt16) -> NamespaceTable {
        guard level < FeatureLevel.plainChannels, needsLevel7 else { return self }
        var readable = policies
        for row in readable.indices {
            readable[row].storesRedisPublishes = true
            (readable[row].keepsReadMarkers, readable[row].leaveDelay) = (false, 0)
        }
        return NamespaceTable(readable, limits: limits)
    }

    /// In the byte of the delivery class: `EditRules` follow the other settings.
    private static let editsFlag: UInt8 = 128
    /// In the same byte: `storesRedisPublishes` is false.
    private static let plainChannelsFlag: UInt8 = 64
    private static let readMarkersFlag: UInt8 = 32
    /// In the same byte: the delay precedes the `EditRules`.
    private static let leaveDelayFlag: UInt8 = 16

    package func encode(into writer: inout ByteWriter) { writer.writeRaw(encoded[...]) }

    private static func encoded(_ policies: [NamespacePolicy], _ limits: RoomLimits) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(policies.count))
        for policy in policies {
            writer.writeBytes(policy.prefix)
            var classTag = policy.deliveryClass.rawValue
            if policy.edits != nil { classTag |= NamespaceTable.editsFlag }
            if !policy.storesRedisPublishes { classTag |= NamespaceTable.plainChannelsFlag }
            if policy.keepsReadMarkers { classTag |= NamespaceTable.readMarkersFlag }
            if policy.leaveDelay > 0 { classTag |= NamespaceTable.leaveDelayFlag }
            writer.write(classTag)
            writer.write(policy.priority.rawValue)
            writer.writeVarint(policy.retentionCount)
            writer.writeVarint(policy.retentionBytes)
            writer.writeVarint(policy.retentionMilliseconds)
            writer.writeVarint(policy.messageTimeToLive)
            if policy.leaveDelay > 0 { writer.write(policy.leaveDelay) }
            guard let edits = policy.edits else { continue }
            writer.write(edits.maxBytes)
            writer.write(UInt8(edits.allowsSenders ? 1 : 0))
        }
        writer.writeVarint(UInt64(limits.roomsPerPartition))
        writer.writeVarint(UInt64(limits.producersPerRoom))
        writer.writeVarint(UInt64(limits.keysPerRoom))
        writer.writeVarint(limits.keyWindow)
        return writer.bytes
    }

    /// Returns `expected` if that is what the reader has next.
    static func read(from reader: inout ByteReader, expecting expected: NamespaceTable?) throws(DecodeError)
        -> NamespaceTable
    {
        var ahead = reader
        guard let expected, (try? ahead.readRaw(count: expected.encoded.count))?.elementsEqual(expected.encoded) == true
        else { return try NamespaceTable(from: &reader) }
        reader = ahead
        return expected
    }

    package convenience init(from reader: inout ByteReader) throws(DecodeError) {
        let count = try reader.readCount(limit: 4096, "namespaces")
        var policies: [NamespacePolicy] = []
        for _ in 0..<count {
            let prefix = try reader.readBytes(limit: 255, "prefix")
            let classTag = try reader.readByte()
            guard let deliveryClass = DeliveryClass(rawValue: classTag & (NamespaceTable.leaveDelayFlag - 1)) else {
                throw .unknown(field: "delivery class", value: UInt64(classTag))
            }
            let priorityTag = try reader.readByte()
            guard let priority = RoomPriority(rawValue: priorityTag) else {
                throw .unknown(field: "priority", value: UInt64(priorityTag))
            }
            policies.append(
                NamespacePolicy(
                    prefix: prefix,
                    deliveryClass: deliveryClass,
                    priority: priority,
                    retentionCount: try reader.readVarint(),
                    retentionBytes: try reader.readVarint(),
                    retentionMilliseconds: try reader.readVarint(),
                    messageTimeToLive: try reader.readVarint()
                )
            )
            policies[policies.count - 1].storesRedisPublishes = classTag & NamespaceTable.plainChannelsFlag == 0
            policies[policies.count - 1].keepsReadMarkers = classTag & NamespaceTable.readMarkersFlag != 0
            if classTag & NamespaceTable.leaveDelayFlag != 0 {
                policies[policies.count - 1].leaveDelay = try reader.read()
            }
            guard classTag & NamespaceTable.editsFlag != 0 else { continue }
            let maxBytes = try reader.read(UInt32.self)
            let edits = EditRules(maxBytes: maxBytes, allowsSenders: try reader.readByte() != 0)
            policies[policies.count - 1].edits = edits
        }
        let limits = RoomLimits(
            roomsPerPartition: try reader.readCount(limit: 1 << 30, "rooms per partition"),
            producersPerRoom: try reader.readCount(limit: ProducerRegistry.decodedMax, "producers per room"),
            keysPerRoom: try reader.readCount(limit: ProducerRegistry.decodedMax, "keys per room"),
            keyWindow: try reader.readVarint()
        )
        self.init(policies, limits: limits)
    }
}
