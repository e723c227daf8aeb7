import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms

/// Several `ModelRedis` masters that redirect as Redis Cluster does. All slots move together, which is enough for one
/// room. Each connection is a queue, and a seed decides which one advances next.
final class ModelCluster {
    struct Subscription {
        let channel: [UInt8]
        let server: BackplaneServer
    }

    /// By port.
    var masters = [1: ModelRedis("a"), 2: ModelRedis("b")]
    /// The target of a migration.
    var importer: Int?
    var dropsSignals = false
    var deniesNodeList = false
    /// This slot belongs to a master without an address.
    var lostSlot: Int?
    private(set) var owner = 1
    /// Paused nodes get no ticks.
    var isPaused = false
    private var configEpochs = [1: 1]
    private(set) var nodes: [RoutedNode] = []
    private var subscriptions: [Subscription] = []
    private var queues: [(server: BackplaneServer, connection: String, steps: [() -> Void])] = []
    private var random: Xoshiro256
    private var now = Instant(nanoseconds: 1_000_000_000)

    init(seed: UInt64, lostSlot: Int? = nil) {
        self.lostSlot = lostSlot
        random = Xoshiro256(seed: seed)
        nodes = [RoutedNode(1, self, now: now), RoutedNode(2, self, now: now)]
        run(100)
    }

    /// - Parameter steps: how many commands and replies may travel in each tick.
    func run(_ milliseconds: Int, steps: Int = 10_000) {
        for _ in 0..<milliseconds / 10 {
            now = now + .milliseconds(10)
            for node in nodes where !isPaused { node.tick(now) }
            for _ in 0..<steps {
                for node in nodes { node.settle() }
                queues.removeAll { $0.steps.isEmpty }
                guard !queues.isEmpty else { break }
                let step = queues[Int(random.below(UInt64(queues.count)))].steps.removeFirst()
                step()
            }
        }
    }

    func enqueue(_ server: BackplaneServer, _ connection: String, _ step: @escaping () -> Void) {
        if let index = queues.firstIndex(where: { $0.server === server && $0.connection == connection }) {
            queues[index].steps.append(step)
        } else {
            queues.append((server, connection, [step]))
        }
    }

    func disconnect(_ server: BackplaneServer) {
        queues.removeAll { $0.server === server && $0.connection != "pool" }
        subscriptions.removeAll { $0.server === server }
        server.core.onLinkLost("lost")
    }

    // MARK: Administration

    func restartNodes() {
        (queues, subscriptions) = ([], [])
        nodes = [RoutedNode(1, self, now: now), RoutedNode(2, self, now: now)]
        run(100)
    }

    /// As when the master imports any slot.
    func raiseConfigEpoch(of port: Int) { configEpochs[port] = (configEpochs.values.max() ?? 0) + 1 }

    func migrate(_ pattern: String) {
        guard let source = masters[owner], let target = importer.flatMap({ masters[$0] }) else { return }
        for key in source("KEYS \(pattern)").elements?.compactMap(\.text) ?? [] {
            let dump = source("DUMP \(key)").bytes ?? []
            let life = max(0, source("PTTL \(key)").number ?? 0)
            let reply = target.answer(RESPCommand("RESTORE", RESPArgument(key), RESPArgument(life), RESPArgument(dump)))
            precondition(reply.errorText == nil, "\(key) is on both servers")
            _ = source("DEL \(key)")
        }
    }

    func assign(to port: Int) {
        for old in subscriptions where old.server.address.port != port { push("sunsubscribe", old, .integer(0)) }
        subscriptions.removeAll { $0.server.address.port != port }
        owner = port
        raiseConfigEpoch(of: port)
        importer = nil
    }

    func killOwner() {
        masters[owner] = nil
        for server in nodes.flatMap(\.servers) where server.address.port == owner { disconnect(server) }
    }

    // MARK: Commands

    func redirect(_ command: RESPCommand, at port: Int, isAsking: Bool) -> RESPValue? {
        guard let key = command.routingKey else { return nil }
        let slot = HashSlot.slot(of: key)
        if Int(slot) == lostSlot { return .error("MOVED \(slot) :0") }
        guard port == owner else { return port == importer && isAsking ? nil : .error("MOVED \(slot) h:\(owner)") }
        guard let importer, !["SPUBLISH", "SSUBSCRIBE", "SUNSUBSCRIBE"].contains(command.name) else { return nil }
        let exists = masters[port]?.answer(RESPCommand("EXISTS", RESPArgument(key))) == .integer(1)
        return exists ? nil : .error("ASK \(slot) h:\(importer)")
    }

    private var slots: RESPValue {
        func row(_ first: Int, _ last: Int, _ host: String, _ port: Int) -> RESPValue {
            .array([.integer(Int64(first)), .integer(Int64(last)), .array([text(host), text("\(port)")])])
        }
        guard let lost = lostSlot else { return .array([row(0, 16383, "h", owner)]) }
        return .array([row(0, lost - 1, "h", owner), row(lost, lost, "", 0), row(lost + 1, 16383, "h", owner)])
    }

    func answer(_ marked: RESPCommand, at port: Int) -> RESPValue {
        let command = marked.afterAsking ?? marked
        if let redirect = redirect(command, at: port, isAsking: command != marked) { return redirect }
        switch command.name {
        case "WATCH", "UNWATCH": return .simple("OK")
        case "CLUSTER" where command.arguments[1].bytes.elementsEqual("INFO".utf8):
            return text("cluster_my_epoch:\(configEpochs[port] ?? 0)")
        case "CLUSTER" where command.arguments[1].bytes.elementsEqual("NODES".utf8):
            guard !deniesNodeList else { return .error("NOPERM cluster|nodes") }
            let slot = HashSlot.slot(of: "room:r".utf8)
            return text(
                "id [::1]:1@2 myself,master " + (port == owner && importer != nil ? "[\(slot)->-x]" : "[\(slot)-<-x]")
            )
        case "CLUSTER": return slots
        case "SPUBLISH":
            let channel = Array(command.arguments[1].bytes)
            let payload = Array(command.arguments[2].bytes)
            for target in subscriptions where target.channel == channel && target.server.address.port == port {
                if !dropsSignals { push("smessage", target, .bulk(payload)) }
            }
            return .integer(0)
        default: return masters[port]?.answer(command) ?? .null
        }
    }

    func answer(_ commands: [RESPCommand], at port: Int) -> RedisResult {
        guard let master = masters[port] else { return .failure(.timeout) }
        guard commands.last?.name == "EXEC" else { return .success(commands.map { answer($0, at: port) }) }
        let body = commands.dropFirst().dropLast()
        let redirects = body.compactMap { redirect($0, at: port, isAsking: commands[0].afterAsking != nil) }
        return .success(redirects.isEmpty ? [.array(body.map(master.answer))] : redirects + [.error("EXECABORT")])
    }

    func subscribe(_ marked: RESPCommand, _ server: BackplaneServer) {
        let command = marked.afterAsking ?? marked
        if let redirect = redirect(command, at: server.address.port, isAsking: command != marked) {
            return enqueue(server, "pushes") { server.core.onSubscriber(redirect) }
        }
        let subscription = Subscription(channel: Array(command.arguments[1].bytes), server: server)
        subscriptions.removeAll { $0.server === server && $0.channel == subscription.channel }
        if command.name == "SSUBSCRIBE" { subscriptions.append(subscription) }
        push(command.name.lowercased(), subscription, .integer(1))
    }

    private func push(_ kind: String, _ target: Subscription, _ value: RESPValue) {
        let message = RESPValue.push([text(kind), .bulk(target.channel), value])
        enqueue(target.server, "pushes") { target.server.core.onSubscriber(message) }
    }
}

/// A node's router, connected to a `ModelCluster`. Its hub resubscribes after a reset.
final class RoutedNode {
    let router: BackplaneRouter
    private(set) var servers: [BackplaneServer] = []
    private(set) var messages: [HubMessage] = []
    private unowned let cluster: ModelCluster

    init(_ number: UInt64, _ cluster: ModelCluster, now: Instant) {
        var settings = BackplaneSettings()
        settings.node = "n\(number)"
        settings.seed = number
        settings.topology = .cluster
        settings.socketTimeout = .seconds(60)
        settings.readCount = 4
        settings.namespaces = NamespaceTable([
            NamespacePolicy(prefix: Array("best:".utf8), deliveryClass: .bestEffort),
            NamespacePolicy(deliveryClass: .guaranteed),
        ])
        let seeds = [1, 2].map { RedisAddress(host: "h", port: $0) }
        router = BackplaneRouter(seeds, settings: settings, now: now, wall: 1000)
        self.cluster = cluster
    }

    func subscribe(_ room: String) { router.receive(.register(hub: 1, partition, RoomName(room), count: 1)) }

    func fetch(_ room: String, consumer: String = "") -> FetchReply? {
        var fetch = RoomRequest.Fetch(partition: partition, room: RoomName(room), from: 1, limit: 300)
        fetch.consumer = Array(consumer.utf8)
        let start = messages.count
        router.receive(.fetch(hub: 1, fetch))
        cluster.run(100)
        for case .fetched(_, _, .success(let reply)) in messages[start...] { return reply }
        return nil
    }

    func tick(_ now: Instant) {
        router.advance(now: now, wall: 1000)
        for server in servers {
            server.core.advance(now: now, wall: 1000)
            server.core.tick()
        }
        router.tick()
    }

    func settle() {
        router.settle()
        while !router.output.isEmpty {
            switch router.output.removeFirst() {
            case .open(let server): servers.append(server)
            case .close(let server):
                cluster.disconnect(server)
                drain(server)
                router.onClosed(server)
                servers.removeAll { $0 === server }
            case .query(let address, let commands, let done): done(cluster.answer(commands, at: address.port))
            case .request(let server, let commands, let done):
                cluster.enqueue(server, "pool") { [cluster] in done(cluster.answer(commands, at: server.address.port)) }
            }
        }
        for server in servers { drain(server) }
    }

    private func drain(_ server: BackplaneServer) {
        server.core.settle()
        while !server.core.output.isEmpty { perform(server.core.output.removeFirst(), server) }
    }

    private func perform(_ directive: BackplaneDirective, _ server: BackplaneServer) {
        let core = server.core
        let port = server.address.port
        let cluster = cluster
        switch directive {
        case .connect where !server.isStandIn:
            if cluster.masters[port] == nil { core.onLinkLost("refused") } else { core.onConnected() }
        case .disconnect: cluster.disconnect(server)
        case .send(.subscriber, let command, _): cluster.enqueue(server, "sub") { cluster.subscribe(command, server) }
        case .send(let connection, let command, _):
            cluster.enqueue(server, "to \(connection)") {
                let reply = cluster.answer(command, at: port)
                cluster.enqueue(server, "from \(connection)") { core.onReply(connection, reply) }
            }
        case .pool(let id, let commands):
            cluster.enqueue(server, "pool") { core.onPoolReply(id, try? cluster.answer(commands, at: port).get()) }
        case .transact(let id, let commands):
            cluster.enqueue(server, "pool") {
                let reads = cluster.answer(commands, at: port)
                core.onPoolReply(id, try? reads.flatMap { cluster.answer(core.onTransaction(id, $0), at: port) }.get())
            }
        case .hub(_, let message):
            messages.append(message)
            if case .roomReset(let room, _) = message { subscribe(room.description) }
        default: break
        }
    }
}
