import Primitives

/// The workload.
extension Simulation {
    /// Makes the clients that the seed's operations ask for. A new kind of client is added here.
    func makeClients() {
        if options.restoresMajority { return addPlainPublishers() }
        let operations = swarm.operations
        var kinds: [Publisher.Kind] = []
        if operations.contains(.plainPublish) { kinds.append(.plain) }
        if operations.contains(.keyedPublish) { kinds.append(.keyed) }
        if operations.contains(.stampedPublish) { kinds.append(.stamped) }
        let stored = swarm.rooms.filter { !$0.hasPrefix("be:") }
        for _ in 0..<swarm.publishers {
            let (kind, room) = (clientRandom.pick(kinds), clientRandom.pick(stored))
            // A room that remembers idempotency keys or producers is not deleted.
            let isPlain = swarm.isLonely(room) || swarm.mayEnd(room) && clientRandom.chance(2, in: 3)
            clients.append(Publisher(self, isPlain ? .plain : kind, room: room))
        }
        if operations.contains(.subscribe) {
            for _ in 0..<swarm.subscribers {
                let isConsumer = operations.contains(.consume) && clientRandom.chance(1, in: 3)
                let room = clientRandom.pick(stored.filter { !swarm.isLonely($0) })
                clients.append(Subscriber(self, room: room, isConsumer: isConsumer && !swarm.mayEnd(room)))
            }
        }
        if operations.contains(.subscribe) {
            for _ in 0..<2 {
                clients.append(Browser(self, room: browserRandom.pick(stored.filter { !swarm.isLonely($0) })))
            }
        }
        if operations.contains(.bestEffort) {
            clients.append(Publisher(self, .bestEffort, room: "be:a"))
            for _ in 0..<2 { clients.append(Subscriber(self, room: "be:a", isConsumer: false)) }
        }
        if operations.contains(.readHead) || operations.contains(.readHistory) {
            for _ in 0..<2 { clients.append(Reader(self, rooms: stored)) }
        }
        if operations.contains(.keys) {
            for _ in 0...swarm.subscribers { clients.append(KeyClient(self)) }
            for role in RedisClient.Role.allCases where redisRandom.chance(1, in: 2) {
                for _ in 0..<2 { clients.append(RedisClient(self, role)) }
            }
        }
        if options.hasPresence {
            let rooms = ["be:hall", clientRandom.pick(stored.filter { !swarm.isLonely($0) })]
            for number in 0..<8 { clients.append(Visitor(self, room: rooms[number % 2])) }
        }
        if options.hasLocks {
            for role in [LockClient.Role.slow, .holder, .holder, .watcher] { clients.append(LockClient(self, role)) }
            clients.append(ReadinessProbe(self))
        }
        if options.hasSchedule { clients.append(Planner(self)) }
        if options.hasTables {
            for _ in 0..<3 { clients.append(TableUser(self)) }
            clients.append(Browser(self, room: stored[0], isStuck: true))
        }
        for client in clients {
            after(clientRandom.microseconds(0...50_000)) { client.begin() }
        }
    }
}
