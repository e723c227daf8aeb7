import DequeModule
import Locks
import Primitives

/// What all shards of a node's RESP server share: settings, the topology, client ids, SLOWLOG, and the number of
/// subscribers of each channel. It is behind a lock and seldom used. Shards keep copies of what they need for every
/// command.
package final class RESPNode: Sendable {
    struct State {
        var settings: RESPSettings
        var topology: RESPTopology?
        /// The last known master.
        var master: RESPTopology.Node?
        var replication = RESPReplication()
        var shards: [RESPEdge] = []
        var lastClient: UInt64 = 0
        var clients = 0
        var pause: Pause?
        var slowlog: Deque<SlowCommand> = []
        var slowlogID: UInt64 = 0
        var bigKeys = BigKeys()
        var users: UserRegistry
        var accessLog = AccessLog()
        /// The number of subscribers of each name, by `Subscriptions.Kind`.
        var subscribers: [[[UInt8]: Int]] = [[:], [:], [:]]
        var monitors = 0
    }

    /// A CLIENT PAUSE.
    package struct Pause: Sendable {
        package var until: Instant
        /// True if all commands wait, false if only writes do.
        package var isAll: Bool
    }

    struct SlowCommand: Sendable {
        enum Shown: Sendable {
            case arguments([[UInt8]])
            /// Formatted only when it is read. One slow sync can make a whole pipeline of publishes slow.
            case publish(PublishExcerpt)

            var arguments: [[UInt8]] {
                switch self {
                case .arguments(let arguments): arguments
                case .publish(let excerpt): excerpt.arguments
                }
            }
        }

        var id: UInt64
        var time: Timestamp
        var microseconds: UInt64
        var shown: Shown
        var address: String
        var name: [UInt8]
    }

    enum ChannelKind: Sendable {
        case channel
        case shard
    }

    private let state: RankedLock<State>
    let actions: RESPActions
    let started: Instant
    let patterns = PatternUsage()

    package init(settings: RESPSettings, actions: RESPActions, now: Instant) {
        self.actions = actions
        started = now
        let initial = RedisUser(defaultUserOf: settings, digest: actions.digest)
        state = RankedLock(.registry, State(settings: settings, users: UserRegistry(initial: initial)))
    }

    // MARK: Shards

    func join(_ shard: RESPEdge) { state.withLock { $0.shards.append(shard) } }

    var shards: [RESPEdge] { state.withLock { $0.shards } }

    /// Runs `query` on the loop of every shard, and passes the answers to `done` on the loop of `origin`.
    func gather<Answer: Sendable>(
        from origin: RESPEdge,
        _ query: @escaping @Sendable (RESPEdge) -> Answer,
        _ done: @escaping ([Answer]) -> Void
    ) {
        let shards = self.shards
        let answers = Answers(count: shards.count, done)
        for (index, shard) in shards.enumerated() {
            if shard === origin {
                answers.add(index, query(shard))
            } else {
                shard.loop.execute {
                    let answer = query(shard)
                    origin.loop.execute { answers.add(index, answer) }
                }
            }
        }
    }

    /// Like `gather`, but every shard, including `origin`, first applies the changes already queued for it.
    func gatherAfterChanges<Answer: Sendable>(
        from origin: RESPEdge,
        _ query: @escaping @Sendable (RESPEdge) -> Answer,
        _ done: @escaping ([Answer]) -> Void
    ) {
        let own = Answers<Void>(count: 1) { _ in self.gather(from: origin, query, done) }
        origin.loop.execute { own.add(0, ()) }
    }

    /// Confined to the loop of the shard that asks.
    private final class Answers<Answer>: @unchecked Sendable {
        private var answers: [Answer?]
        private var missing: Int
        private let done: ([Answer]) -> Void

        init(count: Int, _ done: @escaping ([Answer]) -> Void) {
            answers = Array(repeating: nil, count: count)
            missing = count
            self.done = done
        }

        func add(_ index: Int, _ answer: Answer) {
            answers[index] = answer
            missing -= 1
            if missing == 0 { done(answers.compactMap { $0 }) }
        }
    }

    // MARK: Settings

    package var settings: RESPSettings { state.withLock { $0.settings } }

    /// Changes the settings. They apply to `origin` immediately, and to the other shards soon after.
    func change(from origin: RESPEdge, _ body: (inout RESPSettings) -> Void) {
        let (settings, shards) = state.withLock { state in
            body(&state.settings)
            while state.slowlog.count > state.settings.slowlogLength { state.slowlog.removeFirst() }
            state.accessLog.trim(to: state.settings.accessLogLength)
            return (state.settings, state.shards)
        }
        for shard in shards {
            if shard === origin {
                shard.settings = settings
            } else {
                // Two shards may change the settings at the same time, so each takes the newest ones.
                shard.loop.execute { shard.settings = self.settings }
            }
        }
    }

    /// Applies what a reload can change, and ignores the other settings.
    package func adopt(_ limits: MessageLimits, restrictsDefaultUser: Bool) {
        let (shards, initial) = state.withLock { state -> ([RESPEdge], RedisUser) in
            state.settings.messageLimits = limits
            if exchange(&state.settings.restrictsDefaultUser, with: restrictsDefaultUser) != restrictsDefaultUser {
                state.users.initial = RedisUser(defaultUserOf: state.settings, digest: actions.digest)
            }
            return (state.shards, state.users.initial)
        }
        for shard in shards {
            shard.loop.execute {
                shard.adoptMessageLimits()
                shard.adopt(initialUser: initial)
            }
        }
    }

    func resetStatistics() { state.withLock { $0.bigKeys = BigKeys() } }

    // MARK: Topology

    package var topology: RESPTopology? { state.withLock { $0.topology } }

    /// The owner of the first key partition, or the last known one.
    var lastMaster: RESPTopology.Node? { state.withLock { $0.master } }

    /// Called by the node, on any thread, when ownership or membership has changed. Sentinel clients are notified if
    /// the owner of the first key partition is not the last known one, even if there was no owner in between.
    package func setTopology(_ topology: RESPTopology) {
        let (old, shards) = state.withLock { state in
            state.topology = topology
            let old = state.master
            if let master = topology.master { state.master = master }
            return (old, state.shards)
        }
        guard let old, let new = topology.master, old.host != new.host || old.port != new.port else { return }
        for shard in shards { shard.loop.execute { shard.masterChanged(from: old, to: new) } }
    }

    package func setReplication(_ replication: RESPReplication) {
        state.withLock { $0.replication = replication }
    }

    var replication: RESPReplication { state.withLock { $0.replication } }

    // MARK: Saving

    /// Saves this node's replicas of the key partitions; `done` is called on the loop of `origin`.
    func save(from origin: RESPEdge, waitsForEnd: Bool, _ done: @escaping (RESPSaveOutcome) -> Void) {
        let answer = Answers<RESPSaveOutcome>(count: 1) { done($0[0]) }
        actions.save(waitsForEnd) { outcome in origin.loop.execute { answer.add(0, outcome) } }
    }

    // MARK: Clients

    /// Returns an id for a new client, or nil if there are already `maxclients`.
    func admitClient() -> UInt64? {
        state.withLock { state in
            guard state.clients < state.settings.maxClients else { return nil }
            state.clients += 1
            state.lastClient += 1
            return state.lastClient
        }
    }

    func clientLeft() { state.withLock { $0.clients -= 1 } }

    package var pause: Pause? { state.withLock { $0.pause } }

    /// If a pause is already active, the later end and the stricter mode win, as in Redis.
    func pause(_ pause: Pause?, at now: Instant) {
        let shards = state.withLock { state in
            if let pause, let known = state.pause, known.until > now {
                state.pause = Pause(until: max(known.until, pause.until), isAll: known.isAll || pause.isAll)
            } else {
                state.pause = pause
            }
            return state.shards
        }
        for shard in shards { shard.loop.execute { shard.pauseChanged(self.pause) } }
    }

    /// Notifies the shards whether any monitor exists, so that commands pay nothing for MONITOR otherwise.
    func monitorsChanged(by change: Int) {
        let shards = state.withLock { state in
            state.monitors += change
            return state.shards
        }
        for shard in shards { shard.loop.execute { shard.isMonitored = self.state.withLock { $0.monitors > 0 } } }
    }

    // MARK: Users

    var users: UserRegistry { state.withLock { $0.users } }

    /// Whether the default user has rules of its own, instead of those of the settings.
    package var hasEditedDefaultUser: Bool { state.withLock { $0.users.defaultUser !== $0.users.initial } }

    /// Applies changes to the cluster's users. Always called on the same thread.
    package func setUsers(_ changes: [RESPUserChange], revision: UInt64, overrules: Bool = false) {
        guard overrules || revision > users.revision else { return }
        let changes = parsed(changes)
        // Each shard has its own registry, so that a change need not copy all users.
        let shards = state.withLock { state in
            state.users.apply(changes, revision: revision)
            return state.shards
        }
        for shard in shards { shard.loop.execute { shard.usersChanged(changes, revision: revision) } }
    }

    /// A user whose rules are unchanged keeps its identity, because shards detect changes with `===`.
    private func parsed(_ changes: [RESPUserChange]) -> [UserRegistry.Change] {
        let users = users
        return changes.map { change in
            guard let rules = change.rules else { return (change.name, nil) }
            let known = users[change.name]
            return (change.name, known?.text == rules ? known : RedisUser(change.name, text: rules))
        }
    }

    /// `done` is called on the loop of `origin`, which then knows the changed users.
    func changeUsers(
        from origin: RESPEdge,
        _ changes: [RESPUserChange],
        revision: UInt64,
        _ done: @escaping (RESPUserOutcome) -> Void
    ) {
        let answer = Answers<RESPUserOutcome>(count: 1) { done($0[0]) }
        if let change = actions.changeUsers {
            return change(changes, revision) { outcome in origin.loop.execute { answer.add(0, outcome) } }
        }
        setUsers(changes, revision: revision + 1)
        origin.loop.execute { answer.add(0, .done) }
    }

    var accessLog: [AccessLog.Entry] { state.withLock { $0.accessLog.entries } }
    func resetAccessLog() { state.withLock { $0.accessLog.removeAll() } }
    func noteRefusal(_ entry: AccessLog.Entry) {
        state.withLock { $0.accessLog.add(entry, limit: $0.settings.accessLogLength) }
    }

    // MARK: SLOWLOG

    func addSlow(_ command: SlowCommand) {
        state.withLock { state in
            guard state.settings.slowlogLength > 0 else { return }
            var command = command
            command.id = state.slowlogID
            state.slowlogID += 1
            if state.slowlog.count >= state.settings.slowlogLength { state.slowlog.removeFirst() }
            state.slowlog.append(command)
        }
    }

    var slowlog: [SlowCommand] { Array(state.withLock { $0.slowlog }) }
    package var slowlogLength: Int { state.withLock { $0.slowlog.count } }

    func resetSlowlog() { state.withLock { $0.slowlog = [] } }

    // MARK: Big keys

    func noteBigKey(_ entry: BigKeys.Entry) { state.withLock { $0.bigKeys.add(entry) } }

    var bigKeys: [BigKeys.Entry] { state.withLock { $0.bigKeys.entries } }

    // MARK: Subscriptions of this node

    func subscribed(_ kind: Subscriptions.Kind, _ name: [UInt8]) {
        state.withLock { $0.subscribers[kind.rawValue][name, default: 0] += 1 }
    }

    func unsubscribed(_ kind: Subscriptions.Kind, _ name: [UInt8]) {
        state.withLock { state in
            guard let count = state.subscribers[kind.rawValue][name] else { return }
            state.subscribers[kind.rawValue][name] = count > 1 ? count - 1 : nil
        }
    }

    /// Names with at least one subscriber on this node, in byte order.
    func names(_ kind: ChannelKind, matching pattern: Glob?) -> [[UInt8]] {
        let all = state.withLock { $0.subscribers[Subscriptions.Kind(kind).rawValue] }
        return all.keys.filter { pattern?.matches($0) ?? true }.sorted { $0.lexicographicallyPrecedes($1) }
    }

    func count(_ kind: ChannelKind, _ name: [UInt8]) -> Int {
        state.withLock { $0.subscribers[Subscriptions.Kind(kind).rawValue][name] ?? 0 }
    }

    /// The number of distinct names with a subscriber on this node.
    func nameCount(_ kind: Subscriptions.Kind) -> Int { state.withLock { $0.subscribers[kind.rawValue].count } }
    package var channelCount: Int { nameCount(.channel) }
    package var patternCount: Int { nameCount(.pattern) }
}
