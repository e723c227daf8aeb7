import DequeModule
import Primitives

/// Determines the epochs of new rooms. Rooms are deleted and recreated, and a client that returns with an old position
/// must not mistake other messages for those that it has missed.
///
/// A partition counts how many times it has deleted rooms: its *era*. The epoch of a room depends on the era in which
/// it is created. While a room does not exist, its epoch would therefore change whenever other rooms are deleted,
/// although a client may already know the previous one. Example: Ann is subscribed to her own room, which never had a
/// message, while thousands of short-lived rooms come and go. The owner names Ann's room in its commands, and the room
/// keeps its era.
///
/// An owner can also begin an era only for the names that may be plain channels (`RedisPublishing.offer`). Other rooms
/// then stay in the era of the last deletion, so that a failover does not change their epochs.
struct RoomEras: Sendable {
    /// A room keeps its era for this many eras after the owner last named it.
    static let keptFor: UInt64 = 256
    /// Maximum number of rooms that keep their eras. The oldest are removed first.
    static let limit = 262_144

    private struct Kept {
        /// The era that determines the room's epoch.
        var era: UInt64
        /// The era in which the owner last named the room.
        var named: UInt64
    }

    private(set) var current: UInt64 = 0
    /// How many of the latest eras apply only to plain channels.
    private(set) var channelEras: UInt64 = 0
    /// By the hash of the room's name.
    private var kept: [UInt64: Kept] = [:]
    /// In the order in which the rooms were named. Rows without a matching element in `kept` are outdated.
    private var order: Deque<(name: UInt64, named: UInt64)> = []

    static func hash(of room: RoomName) -> UInt64 {
        var mix: UInt64 = 0
        for byte in room.bytes { mix = SplitMix64.mix(mix ^ UInt64(byte)) }
        return mix
    }

    /// The era in which a room that does not exist would be created.
    func era(of room: RoomName, _ namespaces: NamespaceTable?) -> UInt64 {
        (kept.isEmpty ? nil : kept[RoomEras.hash(of: room)]?.era) ?? latest(for: room, namespaces)
    }

    private func latest(for room: RoomName, _ namespaces: NamespaceTable?) -> UInt64 {
        channelEras == 0 || namespaces?.redisPublishing(in: room) == .offer ? current : current - channelEras
    }

    func isKept(_ room: RoomName) -> Bool { !kept.isEmpty && kept[RoomEras.hash(of: room)] != nil }

    /// Keeps the era of a room that does not exist, because a client was told its epoch.
    mutating func keep(_ room: RoomName, _ namespaces: NamespaceTable?) {
        let name = RoomEras.hash(of: room)
        if let known = kept[name] {
            guard known.named != current else { return }
            kept[name]?.named = current
        } else {
            kept[name] = Kept(era: latest(for: room, namespaces), named: current)
        }
        order.append((name, current))
        forget()
    }

    /// Returns the era of a room that is being created. From then on, the room itself stores its epoch.
    mutating func begin(_ room: RoomName, _ namespaces: NamespaceTable?) -> UInt64 {
        (kept.isEmpty ? nil : kept.removeValue(forKey: RoomEras.hash(of: room))?.era) ?? latest(for: room, namespaces)
    }

    /// Starts a new era because rooms were deleted.
    mutating func advance() {
        current += 1
        channelEras = 0
        forget()
    }

    /// Starts a new era for plain channels only.
    mutating func advanceChannels() {
        current += 1
        channelEras += 1
        forget()
    }

    /// If a name stops being a plain channel, all rooms move on to the current era. The name must not return to an
    /// earlier epoch, in which it has had messages that were not stored.
    mutating func noteChange(from old: NamespaceTable?, to new: NamespaceTable) {
        guard channelEras > 0, let old else { return }
        for policy in old.policies + new.policies {
            let name = RoomName(policy.prefix)
            if old.redisPublishing(in: name) == .offer, new.redisPublishing(in: name) != .offer { channelEras = 0 }
        }
    }

    mutating func readChannelEras(from reader: inout ByteReader) throws(DecodeError) {
        channelEras = try reader.readVarint()
        guard channelEras <= current else { throw .malformed("eras of plain channels") }
    }

    private mutating func forget() {
        while let oldest = order.first, kept.count > RoomEras.limit || current - oldest.named > RoomEras.keptFor {
            order.removeFirst()
            if kept[oldest.name]?.named == oldest.named { kept[oldest.name] = nil }
        }
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(current)
        writer.writeVarint(UInt64(kept.count))
        for row in order {
            guard let known = kept[row.name], known.named == row.named else { continue }
            writer.write(row.name)
            writer.writeVarint(known.era)
            writer.writeVarint(known.named)
        }
    }

    init() {}

    init(from reader: inout ByteReader) throws(DecodeError) {
        current = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: RoomEras.limit + 1, "kept eras")) {
            let name = try reader.read(UInt64.self)
            let row = Kept(era: try reader.readVarint(), named: try reader.readVarint())
            guard row.era <= row.named, row.named <= current, kept[name] == nil else {
                throw .malformed("era of a room")
            }
            kept[name] = row
            order.append((name, row.named))
        }
    }
}
