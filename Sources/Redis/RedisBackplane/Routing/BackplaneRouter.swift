import Hubs
import Primitives
import RESP
import Rooms

/// Spreads the rooms over the masters, without I/O. Each master has a `Backplane` of its own, so its link, history and
/// failures affect only its rooms.
///
/// A stream's or channel's state is in one backplane at a time. When its slot moves, by failover or by resharding, the
/// old backplane hands it over once nothing is in flight. The new one then opens the stream as after a reconnect.
package final class BackplaneRouter {
    /// Work for the caller, in order. It also runs the output of each open server's backplane.
    package enum Directive {
        case open(BackplaneServer)
        /// Close the server's connections, fail its requests, and then call `onClosed`.
        case close(BackplaneServer)
        /// Send commands through the server's pool.
        case request(BackplaneServer, [RESPCommand], (RedisResult) -> Void)
        /// Send commands on a connection that is opened just for them.
        case query(RedisAddress, [RESPCommand], (RedisResult) -> Void)
    }

    package var output: [Directive] = []
    /// The number of masters whose slots have all gone to others.
    package private(set) var replacedMasters: UInt64 = 0

    private let settings: BackplaneSettings
    private let table: ServerTable
    private var discovery: ClusterDiscovery
    private var opened: Set<ObjectIdentifier> = []
    private var held: HeldPublishes
    /// Repeated at the next tick.
    private var pausedFetches: [StreamFetcher.Attempt] = []
    private var pausedRequests: [RoutedRequest] = []
    /// The table's last revision in which every room was where it belongs.
    private var balancedRevision = 0
    private var nextRebalance = Instant.zero
    private var expectsMovesUntil = Instant.zero
    /// A former master may still return best-effort messages, which later ones must not overtake.
    private var awaitsReturns = false
    private var callSource: BackplaneServer?

    /// - Parameter addresses: the only server, all independent servers, or some nodes of a cluster.
    package init(_ addresses: [RedisAddress], settings: BackplaneSettings, now: Instant, wall: Timestamp) {
        self.settings = settings
        table = ServerTable(addresses, settings: settings, now: now, wall: wall)
        discovery = ClusterDiscovery(seeds: addresses)
        held = HeldPublishes(limit: settings.queueCount, byteLimit: settings.queueBytes)
        openNewServers()
    }

    /// The servers that have slots. Never empty.
    package var masters: [BackplaneServer] { table.servers.filter { $0.slotCount > 0 } }

    /// A master is unreachable or does not answer.
    package var isCutOff: Bool { table.servers.contains { $0.slotCount > 0 && $0.core.isCutOff } }

    /// What is wrong with the topology as a whole.
    package var problem: String? {
        func database(_ deployment: String) -> Substring { deployment.prefix { $0 != "/" } }
        let others = table.servers.flatMap(\.core.otherDeployments)
        guard others.contains(where: { database($0) == database(settings.deployment) }) else {
            return discovery.problem
        }
        return "other nodes hash rooms over a different list of servers, so they miss each other's messages: "
            + "use the same redis.topology, redis.url and redis.servers on all nodes"
    }

    /// A cluster broadcasts other nodes' calls to all its servers, so only one server's copies count.
    package func acceptsCalls(from server: BackplaneServer) -> Bool {
        guard settings.topology == .cluster else { return true }
        if callSource?.isUp != true { callSource = server.isUp ? server : nil }
        return server === callSource
    }

    // MARK: Time

    package func advance(now: Instant, wall: Timestamp) { table.advance(now: now, wall: wall) }

    /// Does the periodic work. Call it about every 10 ms, after the backplanes' own `tick`.
    package func tick() {
        guard settings.topology == .cluster else { return }
        discoverIfDue()
        releasePublishes()
        let fetches = pausedFetches
        let requests = pausedRequests
        pausedFetches = []
        pausedRequests = []
        for attempt in fetches { table.home(of: attempt.room, .stream).core.resume(attempt) }
        for request in requests { send(request) }
        openNewServers()
        output += table.removeUnused().map(Directive.close)
    }

    /// Acts on redirects, and moves rooms. Call it in each turn, before running the output.
    package func settle() {
        guard settings.topology == .cluster else { return }
        for server in table.servers { takeReferrals(of: server) }
        openNewServers()
        guard balancedRevision != table.revision, table.now >= nextRebalance else { return }
        // A pass looks at every room, so the more there are, the rarer it is.
        nextRebalance = table.now + Interval(nanoseconds: table.servers.reduce(0) { $0 + $1.core.roomCount * 5000 })
        awaitsReturns = false
        if !table.servers.map(handOver).contains(false) { balancedRevision = table.revision }
    }

    /// See `Backplane.settleStreams`.
    package func settleStreams() -> Bool {
        !table.servers.map { $0.core.settleStreams() }.contains(false) && pausedFetches.isEmpty
    }

    package func stop() {
        while let request = pausedRequests.popLast() { request.fail(.closed("this node is stopping")) }
    }

    // MARK: Hubs

    /// The node has reloaded its file.
    package func follow(_ namespaces: NamespaceTable) {
        table.follow(namespaces)
        for (room, hubs) in table.servers.flatMap(\.core.streamSubscribers) {
            for hub in hubs { table.holder(of: room, .channel).core.updateChannel(of: room, forStreamReader: hub) }
        }
    }

    /// Passes a hub's request to the backplane of its room.
    package func receive(_ request: RoomRequest) {
        if case .register(let hub, _, let room, _, isStored: true) = request, !table.isStored(room) {
            table.holder(of: room, .channel).core.updateChannel(of: room, forStreamReader: hub)
        }
        guard settings.topology != .single else { return table.servers[0].core.receive(request) }
        switch request {
        case .announce(_, let room, let body): publish((room, body), wasReturned: false)
        case .publish(_, _, _, let command, _, _):
            let room = command.withUnsafeBytes { try? PublishCommand(decoding: $0, of: command).room }
            (room.map { table.holder(of: $0, .stream) } ?? table.anyServer).core.receive(request)
        case .register(_, _, let room, _, let isStored):
            table.holder(of: room, isStored || table.isStored(room) ? .stream : .channel).core.receive(request)
        case .unregister: for server in table.servers { server.core.receive(request) }
        case .fetch(_, let fetch): table.home(of: fetch.room, .stream).core.receive(request)
        case .saveCursors(_, _, let room, _): table.home(of: room, .stream).core.receive(request)
        case .acknowledge(_, let update, _): table.home(of: update.room, .stream).core.receive(request)
        case .subscriberCount, .patterns, .announceCounted, .offer, .listen, .channelQuery, .presence, .lifecycle: break
        }
    }

    private var holdTime: Interval { HeldPublishes.delay + (awaitsReturns ? settings.socketTimeout : .zero) }

    private func publish(_ message: HeldPublishes.Message, wasReturned: Bool) {
        let slot = table.slot(of: message.room, .channel)
        guard held.contains(slot) || table.hasMoved(slot, within: holdTime) else {
            return table.owner(of: slot).core.publish(message.body, to: message.room)
        }
        held.add((message.room.compacted(), message.body), to: slot, wasReturned: wasReturned)
        if held.isFull { releasePublishes() }
    }

    private func releasePublishes() {
        for (room, body) in held.take(where: { [table, holdTime] in !table.hasMoved($0, within: holdTime) }) {
            table.home(of: room, .channel).core.publish(body, to: room)
        }
    }

    // MARK: Requests

    /// Sends each command to the server of its key. `completion` gets one reply per command.
    package func request(_ commands: [RESPCommand], _ completion: @escaping (RedisResult) -> Void) {
        send(RoutedRequest(commands, deadline: table.now + settings.socketTimeout, completion: completion))
    }

    private func send(_ request: RoutedRequest) {
        let pipelines = request.nextRound(table)
        openNewServers()
        for pipeline in pipelines {
            let directive = Directive.request(pipeline.server, pipeline.commands) { [self] result in
                guard request.onReply(to: pipeline, result, table) else { return }
                if request.needsPause { pausedRequests.append(request) } else { send(request) }
            }
            output.append(directive)
        }
    }

    // MARK: Following the cluster

    private func discoverIfDue() {
        let connected = masters.filter(\.isUp)
        let isUrgent = connected.count < masters.count || table.now < expectsMovesUntil
        guard let query = discovery.queryIfDue(at: table.now, connected: connected.map(\.address), isUrgent: isUrgent)
        else { return }
        let asked = table.now
        func onReply(_ result: RedisResult) {
            do {
                if let map = try discovery.onReply(to: query, result) { table.apply(map, age: table.now - asked) }
                if discovery.map != nil { failStandIn(SlotMap.missingAddress) }
            } catch {
                let reason = if case .topology(let text) = error { text } else { "\(query.server): \(error)" }
                failStandIn(discovery.map == nil ? reason : SlotMap.missingAddress)
            }
        }
        if let server = connected.first(where: { $0.address == query.server }) {
            output.append(.request(server, ClusterDiscovery.commands, onReply))
        } else {
            output.append(.query(query.server, ClusterDiscovery.commands, onReply))
        }
    }

    /// Each query that leaves slots without an address counts as a failed attempt to connect to their master.
    private func failStandIn(_ reason: String) {
        for server in masters where server.isStandIn { server.core.onLinkLost(reason) }
    }

    private func openNewServers() {
        for server in table.servers where opened.insert(ObjectIdentifier(server)).inserted {
            output.append(.open(server))
        }
    }

    /// Takes whatever the server still has, which no longer includes anything in flight.
    package func onClosed(_ server: BackplaneServer) {
        opened.remove(ObjectIdentifier(server))
        if server.core.link.hasBeenUp { replacedMasters += 1 }
        takeReferrals(of: server)
        let isComplete = handOver(from: server)
        assert(isComplete, "a closed server has commands in flight")
    }

    private func takeReferrals(of server: BackplaneServer) {
        for referral in server.core.takeReferrals() {
            switch referral {
            case .redirect(let reply, let room):
                guard let redirect = Redirect(reply, from: server.address) else { continue }
                table.follow(redirect, from: server, room: room)
            case .unsubscribed: expectsMovesUntil = table.now + .milliseconds(500)
            case .fetch(let attempt): pausedFetches.append(attempt)
            case .request(let id, let commands): request(commands) { server.core.onRoutedReply(id, try? $0.get()) }
            }
        }
    }

    /// Returns false if the server still has rooms that belong elsewhere.
    private func handOver(from server: BackplaneServer) -> Bool {
        let handover = server.core.release { table.placement(of: $0, $1, on: server) }
        for room in handover.streams { table.home(of: room.name, .stream).core.adopt(room) }
        for channel in handover.channels { table.home(of: channel.room, .channel).core.adopt(channel) }
        for update in handover.cursors { table.home(of: update.room, .stream).core.adopt(update) }
        if handover.publishes == nil { awaitsReturns = true }
        for item in handover.publishes ?? [] { publish((item.room, item.body), wasReturned: true) }
        return handover.isComplete
    }
}
