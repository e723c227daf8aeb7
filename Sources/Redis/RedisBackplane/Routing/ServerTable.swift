import Primitives
import Rooms

/// A master, and the backplane that serves its rooms.
package final class BackplaneServer {
    package let address: RedisAddress
    package let core: Backplane
    package fileprivate(set) var slotCount = 0
    /// When it last had a slot or a stream, or was the target of a redirect.
    fileprivate var lastNeeded: Instant

    fileprivate init(_ address: RedisAddress, core: Backplane, now: Instant) {
        self.address = address
        self.core = core
        lastNeeded = now
    }

    /// Owns the slots of a cluster for which no address is known: all of them, until the first map arrives. It has no
    /// connections, so its rooms wait and then fall back to local delivery, as with any unreachable server.
    package var isStandIn: Bool { address == RedisAddress.unknown }

    var isUp: Bool { core.link.phase == .up }
}

/// What carries a room's messages. While its class changes, a room has both. On Redis Cluster, their slots differ.
enum RoomMedium { case stream, channel }

/// The servers in use, and which of them each slot and each room belongs on.
final class ServerTable {
    /// How long news of a move may take to reach every cluster node.
    private static let settlingTime = Interval.seconds(1)
    /// The slots of the hash tags `{0}`, `{1}` and so on.
    private static let tagSlots = (0..<256).map { Int(HashSlot.slot(of: String($0).utf8)) }

    private(set) var servers: [BackplaneServer] = []
    /// Counts the changes that may have moved rooms.
    private(set) var revision = 0
    private(set) var now: Instant

    private var settings: BackplaneSettings
    private let names: RedisNames
    private var wall: Timestamp
    private var random: Xoshiro256
    private var owners: [BackplaneServer] = []
    private var lastMoves: [Int: Instant] = [:]
    /// The map that `owners` agrees with, if any.
    private var applied: SlotMap?
    /// Streams that have migrated ahead of their slots.
    private var imports: [RoomName: BackplaneServer] = [:]

    init(_ addresses: [RedisAddress], settings: BackplaneSettings, now: Instant, wall: Timestamp) {
        self.settings = settings
        self.now = now
        self.wall = wall
        names = RedisNames(settings)
        random = Xoshiro256(seed: settings.seed)
        let first = server(at: settings.topology == .cluster ? RedisAddress.unknown : addresses[0])
        first.slotCount = SlotMap.slotCount
        guard settings.topology != .single else { return }
        owners = Array(repeating: first, count: SlotMap.slotCount)
        if settings.topology == .sharded { apply(SlotMap(hashing: addresses)) }
    }

    func advance(now: Instant, wall: Timestamp) { (self.now, self.wall) = (max(self.now, now), wall) }

    // MARK: Lookup

    /// Adds the server if it is new.
    func server(at address: RedisAddress) -> BackplaneServer {
        if let known = servers.first(where: { $0.address == address }) {
            known.lastNeeded = now
            return known
        }
        var settings = settings
        if !servers.isEmpty { settings.seed = random.next() }
        let server = BackplaneServer(address, core: Backplane(settings: settings, now: now, wall: wall), now: now)
        servers.append(server)
        return server
    }

    func follow(_ namespaces: NamespaceTable) {
        settings.namespaces = namespaces
        for server in servers { server.core.follow(namespaces) }
    }

    func isStored(_ room: RoomName) -> Bool { settings.stores(room) }

    /// For commands without a key.
    var anyServer: BackplaneServer { servers.first { $0.isUp && $0.slotCount > 0 } ?? owner(of: 0) }

    func owner(of slot: Int) -> BackplaneServer { owners.isEmpty ? servers[0] : owners[slot] }

    func slot(of room: RoomName, _ medium: RoomMedium) -> Int {
        guard settings.topology == .cluster else { return Int(room.slot) }
        return Int(HashSlot.slot(of: medium == .stream ? names.stream(of: room) : names.channel(of: room)))
    }

    func home(of room: RoomName, _ medium: RoomMedium) -> BackplaneServer {
        (medium == .stream ? imports[room] : nil) ?? owner(of: slot(of: room, medium))
    }

    /// Requests follow a room's state rather than its slot, so that they cannot overtake earlier ones.
    func holder(of room: RoomName, _ medium: RoomMedium) -> BackplaneServer {
        servers.first { $0.core.holds(room, medium) } ?? home(of: room, medium)
    }

    func hasMoved(_ slot: Int, within period: Interval) -> Bool { lastMoves[slot].map { now - $0 < period } ?? false }

    func placement(of room: RoomName, _ medium: RoomMedium, on server: BackplaneServer) -> Handover.Placement {
        if home(of: room, medium) === server { return .here }
        // Subscriptions must have moved well before `HeldPublishes.delay` ends.
        return hasMoved(slot(of: room, medium), within: .milliseconds(400)) ? .justMoved : .elsewhere
    }

    // MARK: Changes

    /// Slots that have just moved are left alone, because the map may come from a node that does not know yet.
    /// Unassigned slots stay with some server, which answers `CLUSTERDOWN`. Slots without an address stay where they
    /// are, because other cluster nodes may still announce one.
    ///
    /// - Parameter age: how long ago the map was requested.
    func apply(_ map: SlotMap, age: Interval = .zero) {
        guard map != applied else { return }
        applied = map
        let masters = map.masters.map(server)
        for (slot, index) in map.owners.enumerated() where !map.slotsWithoutAddress.contains(slot) {
            guard index != nil || owners[slot].isStandIn, owners[slot] !== masters[index ?? 0] else { continue }
            if hasMoved(slot, within: Self.settlingTime + age) {
                applied = nil
            } else {
                move(slot, to: masters[index ?? 0])
            }
        }
        finishMoves()
    }

    /// - Parameter room: the room whose stream was redirected, if any.
    func follow(_ redirect: Redirect, from sender: BackplaneServer, room: RoomName?) {
        let target = server(at: redirect.target)
        if owners[redirect.slot] !== sender {
            // The reply is out of date, or the migration of this stream was cancelled.
            if let room, imports[room] === sender { setImport(of: room, to: nil) }
        } else if !redirect.isTemporary {
            applied = nil
            move(redirect.slot, to: target)
            finishMoves()
        } else if let room {
            if imports.count >= settings.rooms { dropImports { _, _ in true } }
            target.core.noteMigration(of: redirect.slot, from: sender.core, at: now)
            setImport(of: room.compacted(), to: target)
        }
    }

    private func move(_ slot: Int, to server: BackplaneServer) {
        if settings.topology == .cluster, !owners[slot].isStandIn { lastMoves[slot] = now }
        if settings.topology == .cluster { server.core.noteMigration(of: slot, from: owners[slot].core, at: now) }
        owners[slot].slotCount -= 1
        server.slotCount += 1
        owners[slot] = server
        revision += 1
    }

    private func finishMoves() {
        guard settings.topology == .cluster else { return }
        dropImports { room, _ in lastMoves[slot(of: room, .stream)] == now }
        // Every node finds the same tag for a master: the lowest number that hashes to one of its slots.
        var untagged = servers.filter { $0.slotCount > 0 }
        for server in servers { server.core.use(localTag: nil) }
        for (number, slot) in Self.tagSlots.enumerated() {
            guard !untagged.isEmpty else { break }
            let owner = owners[slot]
            guard let index = untagged.firstIndex(where: { $0 === owner }) else { continue }
            untagged.remove(at: index).core.use(localTag: "{\(number)}")
        }
    }

    private func setImport(of room: RoomName, to server: BackplaneServer?) {
        imports[room]?.core.setImporting(room, false)
        imports[room] = server
        server?.core.setImporting(room, true)
        revision += 1
    }

    private func dropImports(where isOver: (RoomName, BackplaneServer) -> Bool) {
        for (room, server) in imports where isOver(room, server) { setImport(of: room, to: nil) }
    }

    /// Removes the servers that have no slots any more. One that is connected gets time to answer what it was asked.
    func removeUnused() -> [BackplaneServer] {
        var unused: [BackplaneServer] = []
        for server in servers {
            if server.slotCount > 0 || (!server.core.link.isFallback && imports.values.contains { $0 === server }) {
                server.lastNeeded = now
            } else if server.isStandIn || now - server.lastNeeded >= Self.settlingTime {
                dropImports { $1 === server }
                unused.append(server)
            }
        }
        servers.removeAll { server in unused.contains { $0 === server } }
        return unused
    }
}
