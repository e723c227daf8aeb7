import Admin
import ClusterConfiguration
import EventLoops
import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms

/// Copies the rooms of Redis mode into the cluster. The cluster reports each room's position, so a pass copies only new
/// messages, no matter which node ran the previous one. Redis is not modified.
final class RedisRooms {
    /// How many rooms to inspect, and how many to read messages from, in one round trip.
    private static let roomsPerListing = 256
    private static let roomsPerRead = 16
    /// The maximum bytes in flight to the log, on top of the clients' own messages.
    private static let window = 1 << 20

    private let redis: any TakeoverSource
    private let node: any TakeoverHost
    private let topology: RedisTopology
    private let names: RedisNames
    private let report: ((inout TakeoverReport) -> Void) -> Void

    // The state of the current pass.
    /// The master that is being copied.
    private var master: SourceLayout.Master?
    /// With independent servers, where each room belongs. Others may have stale copies from before the list changed.
    private var owners: SlotMap?
    private var epochs: [RoomName: UInt64] = [:]
    private var copied = 0
    /// Some messages were gone before they could be copied.
    private var hasGaps = false

    init(
        _ redis: any TakeoverSource,
        _ node: any TakeoverHost,
        report: @escaping ((inout TakeoverReport) -> Void) -> Void
    ) {
        self.redis = redis
        self.node = node
        self.report = report
        topology = redis.topology
        names = RedisNames(
            prefix: redis.configuration.redis.channelPrefix,
            broadcastRoom: redis.configuration.gateway.broadcastRoom,
            topology: topology
        )
    }

    /// The nodes that are connected. Others may share the server under another prefix.
    func users() async throws -> [String] {
        var users: Set<String> = []
        for master in await redis.masters() { users.formUnion(try await self.users(of: master)) }
        return users.sorted()
    }

    private func users(of master: RedisAddress) async throws -> [String] {
        if topology == .cluster {
            // A cluster has only one database, so everybody on the nodes' channels belongs to this deployment.
            let channels = try RedisRooms.checked(try await redis.ask([CallAudience.listing(names)], at: master)[0])
            return (channels.elements ?? []).compactMap { $0.bytes.flatMap(names.listener)?.node }
        }
        // If the ACL forbids CLIENT LIST, only the nodes in the configuration are known.
        let list = try await redis.ask([RESPCommand("CLIENT", "LIST")], at: master)[0].text ?? ""
        var nodes: Set<String> = []
        for field in list.split(whereSeparator: { $0 == " " || $0 == "\n" }) where field.hasPrefix("name=vencejo:") {
            let parts = field.split(separator: ":")
            if parts.count == 3 { nodes.insert(String(parts[1])) }
        }
        let sorted = nodes.sorted()
        let replies = try await redis.ask(sorted.map { RESPCommand("MGET", RESPArgument(names.node($0))) }, at: master)
        return try zip(sorted, replies).filter { try RedisRooms.checked($1).elements?.first != .null }.map(\.0)
    }

    /// Makes one pass over all rooms. Returns how many messages were new.
    func copy() async throws -> Int {
        let layout = try await SourceLayout(redis, topology)
        epochs = [:]
        copied = 0
        if topology == .sharded, owners == nil { owners = SlotMap(hashing: layout.masters.map(\.address)) }
        report { ($0.rooms, $0.consumers) = (0, 0) }
        for next in layout.masters {
            master = next
            hasGaps = false
            try await forEach(names.streamPattern) { try await copy($0) }
            if hasGaps { try await forEach(names.messagePattern) { try await copyKeys($0) } }
        }
        guard try await SourceLayout(redis, topology) == layout else {
            throw TakeoverRefusal("Redis has failed over or moved slots while the rooms were copied: try again")
        }
        return copied
    }

    func copyRevocations() async throws {
        var log = RevocationLog(names)
        var pass = log.startPass(at: WallClock.now())
        while let command = pass.nextPage {
            let page = try await redis.ask([command], at: nil)[0]
            // Nodes that may not read this key have never enforced a revocation.
            if page.errorText?.hasPrefix("NOPERM") == true { return }
            pass.take(try RedisRooms.checked(page).elements ?? [])
        }
        _ = log.finish(pass, at: WallClock.now())
        let active = log.table.rows
        for start in stride(from: 0, to: active.count, by: 512) {
            try await node.adopt(revocations: Array(active[start...].prefix(512)))
        }
    }

    private static func checked(_ reply: RESPValue) throws -> RESPValue {
        if let error = reply.errorText { throw TakeoverRefusal("Redis says: \(error)") }
        return reply
    }

    private func ask(_ commands: [RESPCommand]) async throws -> [RESPValue] {
        try await redis.ask(commands, at: master?.address)
    }

    private func belongsHere(_ room: RoomName) -> Bool { owners.map { $0[Int(room.slot)] == master?.address } ?? true }

    /// Calls `body` for all keys of the pattern, perhaps more than once.
    private func forEach(_ pattern: [UInt8], _ body: ([[UInt8]]) async throws -> Void) async throws {
        var cursor = "0"
        var keys: [[UInt8]] = []
        repeat {
            let scan = RESPCommand("SCAN", RESPArgument(cursor), "MATCH", RESPArgument(pattern), "COUNT", "4000")
            let reply = try RedisRooms.checked(try await ask([scan])[0])
            guard let parts = reply.elements, parts.count == 2, let next = parts[0].text else {
                throw TakeoverRefusal("this Redis does not list its keys")
            }
            cursor = next
            keys += (parts[1].elements ?? []).compactMap(\.bytes)
            while keys.count >= (cursor == "0" ? 1 : RedisRooms.roomsPerListing) {
                try await body(Array(keys.suffix(RedisRooms.roomsPerListing)))
                keys.removeLast(min(keys.count, RedisRooms.roomsPerListing))
            }
        } while cursor != "0"
    }

    // MARK: Rooms

    private func copy(_ keys: [[UInt8]]) async throws {
        var copies = try await begin(keys)
        for copy in copies {
            epochs[copy.room] = copy.epoch
            report { ($0.rooms, $0.consumers) = ($0.rooms + 1, $0.consumers + copy.consumers) }
        }
        while true {
            hasGaps = hasGaps || copies.contains { $0.hasGaps }
            copies.removeAll { $0.isComplete }
            guard !copies.isEmpty else { return }
            let rows = copies.indices.prefix(RedisRooms.roomsPerRead)
            let pages = try await ask(rows.map { copies[$0].nextPage })
            let time = WallClock.now()
            let parts = try rows.flatMap { copies[$0].take(try RedisRooms.checked(pages[$0]), at: time) }
            for (part, position) in zip(parts, try await store(parts))
            where position != Position(epoch: part.epoch, offset: part.first + UInt64(part.publications.count) - 1) {
                throw TakeoverRefusal("another node is copying the rooms, too")
            }
            let count = parts.reduce(0) { $0 + $1.publications.count }
            copied += count
            report { $0.messages += count }
        }
    }

    /// Registers these streams with the cluster, and learns how much of each it already has.
    private func begin(_ keys: [[UInt8]]) async throws -> [StreamCopy] {
        let replies = try await ask(
            keys.flatMap {
                [RESPCommand("XINFO", "GROUPS", RESPArgument($0)), RESPCommand("XINFO", "STREAM", RESPArgument($0))]
            }
        )
        let history = master?.history ?? ""
        var waiting: [StreamCopy] = []
        var seen: Set<RoomName> = []
        for (row, key) in keys.enumerated() {
            let answers = replies[(row * 2)..<(row * 2 + 2)]
            // The key has expired since it was listed, or is not a stream.
            let errors = answers.compactMap(\.errorText)
            if errors.contains(where: { $0.contains("no such key") || $0.hasPrefix("WRONGTYPE") }) { continue }
            let values = try answers.map(RedisRooms.checked)
            // A stream without an epoch belongs to another application. SCAN may return a key twice.
            guard let room = names.room(ofStream: key), belongsHere(room), epochs[room] == nil,
                seen.insert(room).inserted,
                let stream = StreamHead(groups: values[0], stream: values[1]),
                RoomPart.fits(room: room, head: stream.head)
            else { continue }
            waiting.append(StreamCopy(room, key: key, stream, history: history, configEpoch: master?.epoch ?? 0))
        }
        var copies: [StreamCopy] = []
        while !waiting.isEmpty {
            let asked = zip(waiting, try await store(waiting.map(\.beginning)))
            waiting = []
            for (copy, position) in asked {
                var copy = copy
                if copy.proceed(after: position) { copies.append(copy) } else { waiting.append(copy) }
            }
        }
        return copies
    }

    /// Idempotency keys outlive their messages, so they are stored in separate Redis keys.
    private func copyKeys(_ keys: [[UInt8]]) async throws {
        let replies = try await ask(
            keys.flatMap { [RESPCommand("MGET", RESPArgument($0)), RESPCommand("PTTL", RESPArgument($0))] }
        )
        let began = WallClock.now() - min(WallClock.now(), redis.configuration.limits.idempotencyWindow.milliseconds)
        var parts: [RoomPart] = []
        for (row, key) in keys.enumerated() {
            // A key that is only reserved belongs to a message that was never acknowledged.
            guard let (room, id) = names.message(ofKey: key), belongsHere(room), id.count <= 255,
                let epoch = epochs[room],
                let place = try RedisRooms.checked(replies[row * 2]).elements?.first.flatMap({ KeyRecord($0).id }),
                let left = try RedisRooms.checked(replies[row * 2 + 1]).number, left > 0, place.sequence < .max
            else { continue }
            let key = RoomPart.Key(key: id, offset: place.sequence + 1, time: began + Timestamp(left))
            parts.append(RoomPart(room: room, epoch: epoch, first: 1, keys: [key]))
        }
        _ = try await store(parts)
    }

    /// Returns the last position of each part's room.
    private func store(_ parts: [RoomPart]) async throws -> [Position] {
        var positions: [Position] = []
        while positions.count < parts.count {
            var list: [(room: RoomName, part: [UInt8])] = []
            var bytes = 0
            for part in parts[positions.count...] where bytes < RedisRooms.window {
                list.append((part.room, part.encoded()))
                bytes += list[list.count - 1].part.count
            }
            for result in await node.store(list) {
                switch result {
                case .success(.appended(let position)): positions.append(position)
                case .failure(.refused(.limitReached)):
                    throw TakeoverRefusal("there are more rooms than limits.rooms_per_partition allows: raise it")
                case .failure(.diskFull): throw TakeoverRefusal("the disks of the cluster are full")
                case .failure(.noMemory): throw TakeoverRefusal("a node is out of memory for the rooms")
                default: throw TakeoverRefusal("a partition has no owner or is too busy: see vencejo status, try again")
                }
            }
        }
        return positions
    }
}
