import EventLoops
import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms
import Synchronization

/// The shell of Redis mode. It gives the router its clocks, and a `RedisLink` for each server.
///
/// Confined to the shard's loop, except for `init` and `isCutOff`.
package final class RedisAdapter: @unchecked Sendable {
    private let settings: RedisAdapterSettings
    private let shard: Shard
    private let hub: (Int, HubMessage) -> Void
    private let note: (BackplaneEvent) -> Void
    /// Handles other nodes' requests about client connections.
    package var onCall: (([UInt8], _ isScoped: Bool) -> Void)?

    private let router: BackplaneRouter
    private var flushers: RedisFlush!
    private var dialer: RedisDialer!
    private var links: [(server: BackplaneServer, link: RedisLink)] = []
    /// The totals of servers that are no longer used.
    private var retired = RedisAdapterStatus()
    /// The last event about the links said that all of them are up.
    private var isReportedUp = false
    private var isStopped = false
    private let lacksMaster = Atomic(false)

    /// - Parameters:
    ///   - hub: passes a message to a shard's hub.
    ///   - note: reports an event.
    package init(
        shard: Shard,
        settings: RedisAdapterSettings,
        hub: @escaping (Int, HubMessage) -> Void,
        note: @escaping (BackplaneEvent) -> Void
    ) {
        self.shard = shard
        self.settings = settings
        self.hub = hub
        self.note = note
        router = BackplaneRouter(
            [settings.server] + settings.otherServers,
            settings: settings.backplane,
            now: MonotonicClock.now(),
            wall: WallClock.now()
        )
    }

    private var isSingle: Bool { settings.backplane.topology == .single }

    /// `BackplaneRouter.isCutOff` at the last tick.
    package var isCutOff: Bool { lacksMaster.load(ordering: .relaxed) }

    /// Starts the adapter. Call it once, on the loop. The shard must be ticking.
    package func start() {
        flushers = RedisFlush(shard: shard)
        dialer = RedisDialer(settings: settings, flushers: flushers)
        runRouter()
        shard.atEndOfTurn(.step) { [unowned self] in step() }
        shard.atEveryTick { [unowned self] now, wall in
            guard !isStopped else { return }
            advance(now: now, wall: wall)
            for (_, link) in links { link.tick(now) }
            dialer.tick(now)
            router.tick()
            runRouter()
            lacksMaster.store(settings.isPubSubEnabled && router.isCutOff, ordering: .relaxed)
            shard.setNeeds(.step)
        }
        shard.setNeeds(.step)
    }

    /// Stops the adapter. Call it on the loop. There are no more events afterwards.
    package func stop() {
        guard !isStopped else { return }
        isStopped = true
        for (_, link) in links { link.stop("this node is stopping") }
        dialer.stop("this node is stopping")
        router.stop()
    }

    /// Handles requests of hubs. Call it on the loop. The resulting commands are sent in the same turn.
    package func receive(_ requests: [RoomRequest]) {
        for request in requests { router.receive(request) }
        step()
    }

    /// Call it on the loop.
    package func follow(_ namespaces: NamespaceTable) { router.follow(namespaces) }

    /// See `Backplane.settleStreams`. Call it on the loop.
    package func settleStreams() -> Bool {
        shard.setNeeds(.step)
        return router.settleStreams()
    }

    // MARK: Step

    private func advance(now: Instant, wall: Timestamp) {
        router.advance(now: now, wall: wall)
        for (_, link) in links { link.advance(now: now, wall: wall) }
    }

    private func step() {
        advance(now: MonotonicClock.now(), wall: WallClock.now())
        for _ in 0..<64 {
            runRouter()
            var isBusy = false
            for (_, link) in links where link.step() { isBusy = true }
            guard isBusy else { return }
        }
        shard.setNeeds(.step)
    }

    private func runRouter() {
        router.settle()
        while !router.output.isEmpty {
            var directives: [BackplaneRouter.Directive] = []
            swap(&directives, &router.output)
            for directive in directives { perform(directive) }
        }
    }

    private func perform(_ directive: BackplaneRouter.Directive) {
        switch directive {
        case .open(let server): if !isStopped { open(server) }
        case .close(let server):
            guard let link = link(of: server) else { return }
            link.retire()
            router.onClosed(server)
            retired.add(link.status)
            links.removeAll { $0.server === server }
        case .request(let server, let commands, let completion):
            guard let link = link(of: server) else { return completion(.failure(.closed("the master has changed"))) }
            link.request(commands, completion)
        case .query(let address, let commands, let completion): dialer.query(address, commands, completion)
        }
    }

    private func link(of server: BackplaneServer) -> RedisLink? { links.first { $0.server === server }?.link }

    private func open(_ server: BackplaneServer) {
        let listener = RedisLink.Listener(hub: hub) { [unowned self] event in
            report(event, from: server)
        } call: { [unowned self] question, isScoped in
            if router.acceptsCalls(from: server) { onCall?(question, isScoped) }
        }
        let link = RedisLink(server, settings: settings, flushers: flushers, listener: listener)
        links.append((server, link))
    }

    private func report(_ event: BackplaneEvent, from server: BackplaneServer) {
        guard !isSingle else { return note(event) }
        switch event {
        case .lost(let reason):
            // A master that gives away its last slot becomes a replica.
            guard server.slotCount > 0 else { return }
            isReportedUp = false
            note(.lost(attribute(reason, to: server)))
        case .fallback(let reason):
            guard server.slotCount > 0 else { return }
            isReportedUp = false
            note(.fallback(attribute(reason, to: server)))
        case .refused(let reason): note(.refused(attribute(reason, to: server)))
        case .up:
            guard !isReportedUp, router.masters.allSatisfy({ $0.core.link.phase == .up }) else { return }
            isReportedUp = true
            note(event)
        case .recovered: if isReportedUp { note(event) }
        default: note(event)
        }
    }

    private func attribute(_ text: String, to server: BackplaneServer) -> String {
        isSingle || server.isStandIn ? text : "\(server.address): \(text)"
    }

    // MARK: Requests

    /// The servers that have rooms.
    package var masters: [RedisAddress] { router.masters.map(\.address) }

    /// Sends a request through the pools. Call it on the loop. The completion runs there, too.
    ///
    /// - Parameter master: one of `masters`, or nil to send each command to the server of its key.
    package func request(
        _ commands: [RESPCommand],
        at master: RedisAddress? = nil,
        _ completion: @escaping (RedisResult) -> Void
    ) {
        shard.setNeeds(.step)
        guard let master = isSingle ? settings.server : master else { return router.request(commands, completion) }
        guard let link = router.masters.first(where: { $0.address == master }).flatMap(link) else {
            return completion(.failure(.closed("\(master) is no longer a master")))
        }
        link.request(commands, completion)
    }

    /// Asks all masters at once, and returns the answers that are not nil.
    private func gather<Answer>(
        _ ask: (BackplaneServer, RedisLink, @escaping (Answer?) -> Void) -> Void,
        then completion: @escaping ([Answer]) -> Void
    ) {
        runRouter()
        let masters = links.filter { $0.server.slotCount > 0 }
        var answers = [Answer?](repeating: nil, count: masters.count)
        var missing = masters.count
        if masters.isEmpty { completion([]) }
        for (index, (server, link)) in masters.enumerated() {
            ask(server, link) { answer in
                answers[index] = answer
                missing -= 1
                if missing == 0 { completion(answers.compactMap { $0 }) }
            }
        }
    }

    /// Checks every master and the topology. The result describes the problems, and is nil if there are none.
    package func health(_ completion: @escaping (String?) -> Void) {
        gather { [self] server, link, answer in
            link.health { [self] problem in answer(problem.map { attribute($0, to: server) }) }
        } then: { [self] (problems: [String]) in
            completion(problems.isEmpty ? router.problem : problems.joined(separator: "; "))
        }
    }

    /// Returns the fields of INFO, for `get_redis_stats`. Numbers are summed over the masters that answer.
    package func info(_ completion: @escaping ([String: String]?) -> Void) {
        gather { _, link, answer in
            link.info(answer)
        } then: { (all: [[String: String]]) in
            guard all.count > 1 else { return completion(all.first) }
            var sums: [String: Int] = [:]
            for fields in all { sums.merge(fields.compactMapValues { Int($0) }, uniquingKeysWith: &+) }
            var fields = sums.mapValues { String($0) }
            fields["used_memory_human"] = sums["used_memory"].map { "\((Double($0) / 10_485.76).rounded() / 100)M" }
            completion(fields)
        }
    }

    package var status: RedisAdapterStatus {
        guard !isSingle else { return links[0].link.status }
        runRouter()
        var total = retired
        for (server, link) in links {
            let status = link.status
            total.add(status)
            if server.slotCount > 0 { total.masters.append((server.slotCount, status)) }
        }
        total.summarizeMasters()
        // Without a slot map, no master is known.
        if router.masters.allSatisfy(\.isStandIn) {
            total.reason = router.masters[0].core.link.reason
            total.masters = []
        }
        total.switches = router.replacedMasters
        return total
    }
}
