import Hubs
import Primitives

/// The relays of a shard: one for each of its partitions, wherever the owner is.
///
/// This is a class, because every publish and command looks a relay up, and reading a struct from the context would
/// copy its three arrays.
final class Relays {
    let all: [Relay]
    /// Indexed by partition.
    private let rooms: [RoomRelay?]
    /// Indexed by partition, starting with the first key partition.
    private let keys: [KeyRelay?]

    init(_ context: ShardContext) {
        let settings = context.settings
        func isHere(_ number: Int) -> Bool { settings.hub.map.shard(of: PartitionID(UInt32(number))) == settings.shard }
        rooms = (0..<settings.partitions).map {
            isHere($0) ? RoomRelay(partition: PartitionID(UInt32($0)), context: context) : nil
        }
        keys = (settings.partitions..<settings.allPartitions).map {
            isHere($0) ? KeyRelay(partition: PartitionID(UInt32($0)), context: context) : nil
        }
        all = rooms.compactMap { $0 } + keys.compactMap { $0 }
    }

    subscript(partition: PartitionID) -> Relay? { self[rooms: partition] ?? self[keys: partition] }

    subscript(rooms partition: PartitionID) -> RoomRelay? {
        let row = Int(partition.rawValue)
        return row < rooms.count ? rooms[row] : nil
    }

    @inline(__always)
    subscript(keys partition: PartitionID) -> KeyRelay? {
        let row = Int(partition.rawValue) - rooms.count
        return keys.indices.contains(row) ? keys[row] : nil
    }

    /// The partitions of rooms whose owners are out of reach, or have lost their majorities.
    var unservedRoomPartitions: Set<PartitionID> {
        Set(rooms.compactMap { $0 }.filter { $0.owner == nil || $0.isOwnerSilent }.map { $0.partition })
    }

    /// Gives a hub's request to the relay of its partition.
    @inline(__always)
    func receive(_ request: consuming RoomRequest) {
        switch consume request {
        case .publish(let hub, let token, let partition, let command, let deadline, let isCounted):
            self[rooms: partition]?
                .publish(command, hub: hub, token: token, deadline: deadline, isCounted: isCounted)
        case .announce(let partition, let room, let body): self[rooms: partition]?.announce(room, body)
        case .announceCounted(let hub, let token, let partition, let room, let body):
            self[rooms: partition]?.announceCounted(room, body, hub: hub, token: token)
        case .offer(let hub, let token, let partition, let kind, let room, let body):
            self[rooms: partition]?.offer(RoomRelay.Offer(hub: hub, token: token, kind: kind, room: room, body: body))
        case .listen(let hub, let partition, let room, let count):
            self[rooms: partition]?.listen(to: room, hub: hub, count: count)
        case .register(let hub, let partition, let room, let count, let isStored):
            self[rooms: partition]?.register(room, hub: hub, count: count, needsPosition: isStored)
        case .unregister(let hub, let partition, let room, let count):
            self[rooms: partition]?.unregister(room, hub: hub, count: count)
        case .subscriberCount(let hub, let partition, let room, let delta, let token):
            self[rooms: partition]?.count(room, hub: hub, delta: delta, token: token)
        case .patterns(let hub, let partition, let changes, let token):
            self[rooms: partition]?.changePatterns(changes, hub: hub, token: token)
        case .channelQuery(let hub, let token, let partition, let query):
            self[rooms: partition]?.ask(query, hub: hub, token: token)
        case .fetch(let hub, let fetch): self[rooms: fetch.partition]?.fetch(fetch, hub: hub)
        case .acknowledge(let partition, let update, let isUrgent):
            self[rooms: partition]?.cursors.note(update, isUrgent: isUrgent)
        case .saveCursors(let hub, let partition, _, let token):
            self[rooms: partition]?.cursors.save(hub: hub, token: token)
        case .presence(let partition, let request): self[rooms: partition]?.neededPresence.receive(request)
        case .lifecycle(let partition, let room, let visit): self[rooms: partition]?.report(visit, in: room)
        }
    }
}
