import Primitives
import Rooms

/// The clients that a scenario's features ask for. A new kind of client is added here.
enum Workload {
    static func clients(of simulation: Simulation) -> [Client] {
        let swarm = simulation.swarm
        var clients = (0..<swarm.publishers).map { _ -> Client in
            let room = simulation.clientRandom.pick(swarm.rooms)
            // A room that remembers idempotency keys or producers is not deleted.
            let isPlain = swarm.isLonely(room) || swarm.mayEnd(room) && simulation.clientRandom.chance(2, in: 3)
            return Publisher(simulation, isPlain ? .plain : simulation.clientRandom.pick(swarm.kinds), room: room)
        }
        for feature in Feature.allCases where simulation.scenario.has(feature) {
            clients += self.clients(for: feature, simulation)
        }
        if swarm.keyPartitions > 0, swarm.keepsTime {
            clients += (0..<2).map { _ in KeyClient(simulation, isLeaser: true) }
        }
        if swarm.spares > 0, swarm.keepsTime { clients.append(Retrier(simulation)) }
        return clients
    }

    private static func clients(for feature: Feature, _ simulation: Simulation) -> [Client] {
        let swarm = simulation.swarm
        func room() -> String { simulation.clientRandom.pick(swarm.rooms.filter { !swarm.isLonely($0) }) }
        func lastingRoom() -> String { simulation.clientRandom.pick(swarm.rooms.filter { !swarm.mayEnd($0) }) }
        func times(_ count: Int, _ make: () -> Client) -> [Client] { (0..<count).map { _ in make() } }
        switch feature {
        case .subscribers:
            return times(swarm.subscribers) { Subscriber(simulation, room: room(), isConsumer: false) }
                + times(2) { Browser(simulation, room: room()) } + times(2) { ChannelListener(simulation) } + [
                    PatternListener(simulation)
                ]
        case .consumers: return times(2) { Subscriber(simulation, room: lastingRoom(), isConsumer: true) }
        case .readers: return times(2) { Reader(simulation, rooms: swarm.rooms) }
        case .bestEffort:
            return [Publisher(simulation, .bestEffort, room: Swarm.bestEffortRoom)]
                + times(2) { Subscriber(simulation, room: Swarm.bestEffortRoom, isConsumer: false) }
        case .presence: return ["be:hall", room()].flatMap { name in times(4) { Visitor(simulation, room: name) } }
        case .tables: return times(3) { TableUser(simulation) }
        case .edits:
            return times(3) { Editor(simulation) }
                + [false, false, true].map { FoldingBrowser(simulation, isFiltered: $0) }
        case .sidebar:
            return ["eve", "eve", SidebarUser.guest].map { SidebarUser(simulation, user: $0) } + [
                SidebarWriter(simulation)
            ]
        case .lifecycle:
            let browsers = [Browser(simulation, room: room()), Browser(simulation, room: "room-0", isStuck: true)]
            return browsers + [LifecycleCheck(simulation)]
        case .schedules: return [Planner(simulation)]
        case .webhooks: return [WebhookBackend(simulation)]
        case .revocations:
            let users = ["ann", "ann", "bob", "annie"].map { TokenUser(simulation, user: $0) }
            return users + [Revoker(simulation, users: ["ann", "bob"])]
        case .keys:
            let roles = RedisClient.Role.allCases.filter { _ in simulation.redisRandom.chance(1, in: 2) }
            return times(swarm.subscribers + 1) { KeyClient(simulation) } + times(2) { IdleWorker(simulation) }
                + roles.flatMap { role in times(2) { RedisClient(simulation, role) } }
        case .scripts:
            return [.pipeline, .pipeline, .transaction].map { RedisClient(simulation, $0, usesScripts: true) }
                + times(3) { MixingClient(simulation) }
        case .mirrors: return times(2) { KeyClient(simulation) } + [MirrorCheck(simulation)]
        case .locks:
            return [.slow, .holder, .holder, .watcher].map { LockClient(simulation, $0) } + [ReadinessProbe(simulation)]
        case .backups: return [BackupOperator(simulation)]
        case .standby, .upgrade, .idle: return []
        case .erasure:
            let scripts = simulation.scenario.has(.scripts) ? SecretScripts(simulation) : nil
            return [Eraser(simulation, scripts: scripts)] + (scripts.map { [$0] } ?? [])
        case .outbox: return [OutboxWriter(simulation)]
        case .reloads:
            return [Reloader(simulation)] + (simulation.scenario.has(.lifecycle) ? [PusherBackend(simulation)] : [])
        case .classChanges: return times(3) { ClassWatcher(simulation) }
        case .plainChannels: return times(3) { ChannelVisitor(simulation) }
        case .streams:
            return [StreamAppender(simulation), Reader(simulation, rooms: [StreamAppender.room.description])]
        case .replicaReads:
            let counter = ReplicaReader.Counter()
            return [true, false, false, false].map { ReplicaReader(simulation, counter, writes: $0) }
        }
    }
}
