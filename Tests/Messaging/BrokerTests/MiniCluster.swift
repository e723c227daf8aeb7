import Broker
import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// The log of a `MiniCluster`'s node, as a broker uses it within a call.
final class MiniDirectLog: DirectLog {
    var isBroken = false
    private let time: () -> (now: Instant, wall: Timestamp)
    private let append: (Entry, GroupID) -> Void

    init(time: @escaping () -> (now: Instant, wall: Timestamp), write: @escaping (Entry, GroupID) -> Void) {
        self.time = time
        append = write
    }

    var now: Instant { time().now }

    func timeIfFree() -> (now: Instant, wall: Timestamp)? { time() }

    func write(_ entry: Entry, of group: GroupID) -> Bool {
        if !isBroken { append(entry, group) }
        return !isBroken
    }
}

/// A few brokers on one thread with a perfect network and an instant disk: enough to watch the protocol, without
/// faults.
final class MiniCluster {
    private(set) var ids: [NodeID]
    private(set) var brokers: [NodeID: Broker] = [:]
    private var settings: [NodeID: BrokerSettings] = [:]
    private var now = Instant(nanoseconds: 1_000_000_000)
    private var wall: Timestamp = 1_700_000_000_000
    /// Milliseconds that nodes' clocks are ahead.
    var ahead: [NodeID: Int64] = [:]
    private var logs: [NodeID: [GroupID: [Entry]]] = [:]
    /// The pieces of logs that are arriving with snapshots.
    private(set) var incoming: [NodeID: [GroupID: [Entry]]] = [:]
    /// The nodes that have asked for a sync whatever the setting for keys.
    var syncedNodes: Set<NodeID> = []
    private var inFlight: [(from: NodeID, to: NodeID, message: PeerMessage)] = []
    /// With the room's live sessions as they were when the output was emptied: that is when a shell reads them.
    private(set) var edge: [NodeID: [(directive: EdgeDirective, live: [UInt32])]] = [:]
    private(set) var events: [(NodeID, BrokerEvent)] = []
    private(set) var decisions: [(NodeID, BrokerDecision)] = []
    private var levels: [NodeID: UInt16] = [:]
    var controlReplies: [ControlReply] = []
    /// Snapshots that were saved.
    private(set) var saves: [(node: NodeID, group: GroupID)] = []
    /// Frames that crossed between nodes, per receiver.
    private(set) var publicationFrames: [NodeID: Int] = [:]
    /// A node whose messages wait, to arrive in one turn of its loop.
    private var heldNode: NodeID?
    private var held: [(from: NodeID, message: PeerMessage)] = []
    /// Reads of the log are answered by `releaseReads`.
    var holdsReads = false
    private(set) var readsHeld: [() -> Void] = []
    /// How many reads of the log were asked for.
    private(set) var reads = 0
    private(set) var bytesRead = 0
    /// States are encoded when `encodings` are called.
    var holdsEncodings = false
    private(set) var encodings: [() -> Void] = []
    /// Snapshots are saved when `savesHeld` are called.
    var holdsSaves = false
    private(set) var savesHeld: [() -> Void] = []
    /// Slow commands end with `endSlowCommands`.
    var holdsSlowCommands = false
    private var slowCommands: [() -> Void] = []
    private(set) var garbageFreed = 0
    var skipsIdleTicks = false
    /// Replicas cannot be removed from the disk.
    var failsDiscards = false
    /// Links that are cut, by (from, to).
    var cut: Set<[NodeID]> = []
    /// Messages that do not arrive, though their links are whole.
    var isLost: (_ from: NodeID, _ to: NodeID, PeerMessage) -> Bool = { _, _, _ in false }

    /// Called before a snapshot that a node has received is decoded.
    var willDecode: () -> Void = {}

    /// Called after each turn of a node, with what the turn has produced.
    var onTurn: (Broker, BrokerOutput) -> Void = { _, _ in }

    /// Changes messages on their way.
    var change: (_ to: NodeID, inout PeerMessage) -> Void = { _, _ in }

    static let namespaces = NamespaceTable([
        NamespacePolicy(prefix: Array("be:".utf8), deliveryClass: .bestEffort),
        NamespacePolicy(prefix: Array("few:".utf8), retentionCount: 10),
        NamespacePolicy(prefix: Array("short:".utf8), retentionMilliseconds: 500),
    ])

    /// - Parameter restored: what the first node finds on its disk.
    init(
        nodes: Int = 3,
        partitions: Int = 4,
        restored: [(GroupID, RestoredReplica)] = [],
        adjust: (inout BrokerSettings) -> Void = { _ in }
    ) throws {
        ids = (1...nodes).map { NodeID(UInt64($0)) }
        let list = ids.map { ClusterNode(id: $0, name: "n\($0)") }
        for id in ids {
            var settings = BrokerSettings(
                node: id,
                nodes: list,
                controlVoters: Array(ids.prefix(5)),
                hub: HubSettings(map: PartitionMap(partitions: partitions), namespaces: MiniCluster.namespaces),
                replicationFactor: min(3, nodes),
                seed: id.rawValue
            )
            adjust(&settings)
            self.settings[id] = settings
            let found = id == ids[0] ? restored : []
            brokers[id] = try Broker(settings: settings, restored: found, now: now, wall: wall(of: id))
        }
        for a in ids { for b in ids where a != b { brokers[a]?.onPeerUp(b) } }
    }

    private func wall(of id: NodeID) -> Timestamp { UInt64(Int64(wall) + (ahead[id] ?? 0)) }

    func broker(_ number: Int) -> Broker { brokers[NodeID(UInt64(number))]! }

    /// Lets `milliseconds` pass.
    func run(milliseconds: Int) {
        for _ in 0..<max(1, milliseconds / 10) {
            now = now + .milliseconds(10)
            wall += 10
            gossip()
            for id in ids {
                guard let broker = brokers[id] else { continue }
                broker.advance(now: now, wall: wall(of: id))
                guard broker.isTickDue || !skipsIdleTicks else { continue }
                if broker.needsFullTick || !skipsIdleTicks { broker.tick() } else { broker.tickLightly() }
            }
            settle()
        }
    }

    /// Nodes that ask to join. They stop for good once they are members.
    private var joiners: Set<NodeID> = []

    /// Tells everyone who is alive, and who asks to join.
    private func gossip() {
        let alive = ids.filter { brokers[$0] != nil }
        let nodes = alive.compactMap { id in settings[id]?.nodes.first { $0.id == id } }
        for id in alive where brokers[id]?.control.member(id) != nil { joiners.remove(id) }
        let joining = alive.filter(joiners.contains)
        for id in alive { brokers[id]?.onNodesSeen(nodes, joining: joining, levels: levels) }
    }

    /// Lets everything in progress arrive, without moving the clock.
    func settle() { settle(times: .max) }

    /// Lets messages travel at most this many hops.
    func settle(times: Int) {
        var isBusy = true
        var left = times
        while isBusy, left > 0 {
            isBusy = false
            left -= 1
            for id in ids {
                guard let broker = brokers[id] else { continue }
                broker.resumeApplying()
                broker.settle()
                if drain(id, broker) || broker.hasPostponed { isBusy = true }
            }
            let messages = inFlight
            inFlight.removeAll()
            for (from, to, message) in messages {
                if to == heldNode {
                    held.append((from, message))
                    continue
                }
                isBusy = true
                if case .publications = message { publicationFrames[to, default: 0] += 1 }
                brokers[to]?.onPeerMessage(from: from, message)
            }
        }
    }

    private func drain(_ id: NodeID, _ broker: Broker) -> Bool {
        let output = broker.output
        broker.output = BrokerOutput()
        onTurn(broker, output)
        for (to, message) in output.peers.sent
        where !cut.contains([id, to]) && brokers[to] != nil && !isLost(id, to, message) {
            var frame = ByteWriter(capacity: 256)
            message.encode(into: &frame)
            // A link drops messages that exceed the frame limit.
            guard frame.count <= PeerFrame.defaultLimit else { continue }
            var message = message
            change(to, &message)
            inFlight.append((id, to, message))
        }
        for request in output.storage { store(id, broker, request) }
        edge[id, default: []] += output.edge.map { directive in
            if case .broadcast(let room, _) = directive { return (directive, broker.hub.liveSubscribers(of: room)) }
            return (directive, [])
        }
        events += output.events.map { (id, $0) }
        decisions += output.decisions.map { (id, $0) }
        controlReplies += output.controlReplies.map(\.reply)
        return !output.isEmpty
    }

    private func store(_ id: NodeID, _ broker: Broker, _ request: StorageRequest) {
        func read(_ token: UInt64, of group: GroupID, from: LogIndex, maxBytes: Int, isWanted: (LogIndex) -> Bool) {
            var taken: [Entry] = []
            var bytes = 0
            for entry in logs[id]?[group] ?? [] where entry.index >= from && isWanted(entry.index) {
                if !taken.isEmpty, bytes + entry.data.count > maxBytes { break }
                bytes += entry.data.count
                taken.append(entry)
            }
            let found = taken.first?.index == from ? taken : []
            reads += 1
            bytesRead += bytes
            let answer = { broker.onEntriesRead(token: token, found) }
            if holdsReads { readsHeld.append(answer) } else { answer() }
        }
        switch request {
        case .append(let ticket, let batch, let isKeysOnly):
            if !isKeysOnly { syncedNodes.insert(id) }
            for item in batch.items {
                var log = logs[id]?[item.group] ?? []
                if let first = item.entries.first { log.removeAll { $0.index >= first.index } }
                logs[id, default: [:]][item.group] = log + item.entries
            }
            broker.onDurable(ticket: ticket)
        case .read(let token, let group, let from, let upTo, let maxBytes):
            read(token, of: group, from: from, maxBytes: maxBytes) { $0 <= upTo }
        case .readEach(let token, let group, let entries, let maxBytes):
            read(token, of: group, from: entries[0], maxBytes: maxBytes, isWanted: Set(entries).contains)
        case .saveSnapshot(let group, let descriptor, let state):
            saves.append((id, group))
            let answer = { broker.onSnapshotSaved(group: group, index: descriptor.index, bytes: state.encoded().count) }
            if holdsSaves { savesHeld.append(answer) } else { answer() }
        case .encodeState(let group, let index, let state):
            let answer = { broker.onStateEncoded(group: group, index: index, state.encoded()) }
            if holdsEncodings { encodings.append(answer) } else { answer() }
        case .digestState(let group, let index, let state):
            broker.onStateDigested(group: group, index: index, state.digest)
        case .decodeState(let group, let index, let decode):
            willDecode()
            broker.onStateDecoded(group: group, index: index, decode())
        case .runSlowCommand(let command):
            let answer = {
                command.run()
                broker.onSlowCommandDone(command)
            }
            if holdsSlowCommands { slowCommands.append(answer) } else { answer() }
        case .free(let garbage):
            garbageFreed += 1
            garbage.free()
        case .appendIncoming(let group, let entries):
            incoming[id, default: [:]][group, default: []] += entries
            broker.onIncomingAppended(group: group, succeeded: true)
        case .dropIncoming(let group): incoming[id]?[group] = nil
        case .installSnapshot(let group, let descriptor, _, let entries):
            logs[id, default: [:]][group] = (incoming[id]?.removeValue(forKey: group) ?? []) + entries
            broker.onSnapshotInstalled(group: group, index: descriptor.index, succeeded: true)
        case .dropLog(let group, let below):
            logs[id]?[group]?.removeAll { $0.index < below }
        case .purge(let group, let below):
            logs[id]?[group]?.removeAll { $0.index < below }
            broker.onPurged(group: group, isComplete: true)
        case .discard(let group):
            if !failsDiscards { logs[id]?[group] = nil }
            broker.onDiscarded(group: group, succeeded: !failsDiscards)
        }
    }

    /// Answers the reads that were held. Those that follow are held, too.
    func releaseReads() {
        let answers = readsHeld
        readsHeld = []
        for answer in answers { answer() }
        settle()
    }

    /// Completes the running slow commands. Returns their number.
    @discardableResult
    func endSlowCommands() -> Int {
        let answers = slowCommands
        slowCommands = []
        for answer in answers { answer() }
        settle()
        return answers.count
    }

    /// Keeps what is sent to a node.
    func hold(_ number: Int) { heldNode = NodeID(UInt64(number)) }

    /// Delivers it, all in one turn.
    func release() {
        guard let node = heldNode else { return }
        heldNode = nil
        for (from, message) in held { brokers[node]?.onPeerMessage(from: from, message) }
        held.removeAll()
        settle()
    }

    func kill(_ number: Int) {
        let dead = NodeID(UInt64(number))
        brokers[dead] = nil
        for id in ids where id != dead { brokers[id]?.onPeerDown(dead) }
    }

    private var paused: [NodeID: Broker] = [:]

    /// Freezes a node: the others see it go down, and it notices nothing.
    func pause(_ number: Int) {
        paused[NodeID(UInt64(number))] = brokers[NodeID(UInt64(number))]
        kill(number)
    }

    /// Resumes a frozen node with its old state.
    func resume(_ number: Int) {
        let id = NodeID(UInt64(number))
        brokers[id] = paused.removeValue(forKey: id)
        for other in ids where other != id && brokers[other] != nil {
            brokers[other]?.onPeerUp(id)
            brokers[id]?.onPeerUp(other)
        }
    }

    /// Kills a node and restarts it from `restored`. Returns the messages that were held for it.
    @discardableResult
    func restart(
        _ number: Int,
        restored: [(GroupID, RestoredReplica)] = [],
        hasLostRecords: Bool = false
    ) throws -> [(from: NodeID, message: PeerMessage)] {
        kill(number)
        let id = NodeID(UInt64(number))
        let late = held
        held.removeAll()
        heldNode = nil
        edge[id] = []
        if restored.isEmpty { logs[id] = nil }
        settings[id]!.seed += 1000
        settings[id]!.hasLostRecords = hasLostRecords
        brokers[id] = try Broker(settings: settings[id]!, restored: restored, now: now, wall: wall(of: id))
        for peer in ids where peer != id {
            brokers[peer]?.onPeerUp(id)
            brokers[id]?.onPeerUp(peer)
        }
        return late
    }

    private var directLogs: [MiniDirectLog] = []

    /// Lets a node write within a call.
    func writeDirectly(_ number: Int = 1) -> MiniDirectLog {
        let id = NodeID(UInt64(number))
        let log = MiniDirectLog { [unowned self] in
            (now, wall(of: id))
        } write: { [unowned self] entry, group in
            logs[id, default: [:]][group, default: []].append(entry)
        }
        directLogs.append(log)
        brokers[id]?.directLog = log
        return log
    }

    /// What a node's disk holds of a group's log.
    func log(_ number: Int, _ group: GroupID) -> [Entry] { logs[NodeID(UInt64(number))]?[group] ?? [] }

    /// Corrupts a byte of the newest command in a node's log, as faulty memory would before a write.
    func changeByte(_ number: Int, _ group: GroupID) {
        let id = NodeID(UInt64(number))
        guard let row = logs[id]?[group]?.lastIndex(where: { $0.kind == .command && !$0.data.isEmpty }) else { return }
        let last = logs[id]![group]![row].data.count - 1
        logs[id]![group]![row].data[last] ^= 1
    }

    /// What a restart would find on a node's disk. Only valid for logs that were never compacted.
    func disk(_ number: Int) -> [(GroupID, RestoredReplica)] {
        let id = NodeID(UInt64(number))
        return (logs[id] ?? [:]).sorted { $0.key < $1.key }.compactMap { group, entries in
            guard let raft = brokers[id]?.raftNode(group) else { return nil }
            let state = HardState(term: raft.term, vote: raft.status().vote, commit: raft.commitIndex)
            var starts = [TermStart(index: 0, term: 0)]
            for entry in entries where starts.last?.term != entry.term {
                starts.append(TermStart(index: entry.index, term: entry.term))
            }
            let last = entries.last?.index ?? 0
            return (group, RestoredReplica(hardState: state, lastIndex: last, termStarts: starts, entries: entries))
        }
    }

    /// Restarts a node from the given disk contents.
    func revive(
        _ number: Int,
        _ disk: [(GroupID, RestoredReplica)],
        adjust: (inout BrokerSettings) -> Void = { _ in }
    ) throws {
        let id = NodeID(UInt64(number))
        adjust(&settings[id]!)
        logs[id] = Dictionary(uniqueKeysWithValues: disk.map { ($0, $1.entries) })
        settings[id]!.seed += 1000
        brokers[id] = try Broker(settings: settings[id]!, restored: disk, now: now, wall: wall(of: id))
        for peer in ids where peer != id && brokers[peer] != nil {
            brokers[peer]?.onPeerUp(id)
            brokers[id]?.onPeerUp(peer)
        }
    }

    /// Starts a node that belongs to no cluster yet, and lets gossip find it.
    func join(_ number: Int, as name: String? = nil, like other: Int = 1) throws {
        let id = NodeID(UInt64(number))
        var joining = settings[NodeID(UInt64(other))]!
        joining.node = id
        joining.nodes = [ClusterNode(id: id, name: name ?? "n\(number)")]
        joining.controlVoters = []
        joining.isJoining = true
        joining.seed = UInt64(number)
        settings[id] = joining
        ids.append(id)
        joiners.insert(id)
        if levels[id] == nil { levels[id] = joining.featureLevel }
        brokers[id] = try Broker(settings: joining, restored: [], now: now, wall: wall(of: id))
        for peer in ids where peer != id && brokers[peer] != nil {
            brokers[peer]?.onPeerUp(id)
            brokers[id]?.onPeerUp(peer)
        }
    }

    /// Gossips the feature levels of the given nodes. The levels of all others are not reported.
    func announceLevels(_ told: [Int: UInt16]) {
        levels = [:]
        for (number, level) in told { levels[NodeID(UInt64(number))] = level }
        gossip()
    }

    /// Asks the control leader by way of a node.
    func request(_ number: Int, _ request: ControlRequest) -> ControlReply? {
        controlReplies = []
        broker(number).requestControl(1, request)
        settle()
        return controlReplies.first
    }

    /// The table names the node, as the node itself knows.
    func hasPlaced(_ number: Int) -> Bool {
        brokers[NodeID(UInt64(number))]?.placement?.nodes.contains(NodeID(UInt64(number))) == true
    }

    /// Every partition has the voters that the table names, and an owner.
    func isPlaced(on numbers: [Int]) -> Bool {
        guard let table = brokers[NodeID(UInt64(numbers[0]))]?.placement else { return false }
        return table.replicas.indices.allSatisfy { row in
            let group = GroupID(partition: PartitionID(UInt32(row)))
            let owner = numbers.compactMap { brokers[NodeID(UInt64($0))] }
                .first { $0.isServing(PartitionID(UInt32(row))) }
            let membership = owner?.raftNode(group)?.membership
            return membership == Membership(voters: table.replicas[row])
        }
    }

    /// Isolates a node silently: its links stay up, but drop everything.
    func blackhole(_ number: Int) {
        let node = NodeID(UInt64(number))
        for id in ids where id != node {
            cut.insert([node, id])
            cut.insert([id, node])
        }
    }

    func heal() {
        cut.removeAll()
        isLost = { _, _, _ in false }
    }

    /// Breaks the link between two nodes, and both notice. `connect` restores it.
    func disconnect(_ one: Int, _ other: Int) {
        for (a, b) in [(one, other), (other, one)] {
            cut.insert([NodeID(UInt64(a)), NodeID(UInt64(b))])
            broker(a).onPeerDown(NodeID(UInt64(b)))
        }
    }

    func connect(_ one: Int, _ other: Int) {
        for (a, b) in [(one, other), (other, one)] {
            cut.remove([NodeID(UInt64(a)), NodeID(UInt64(b))])
            broker(a).onPeerUp(NodeID(UInt64(b)))
        }
    }

    /// Replaces all links of a node, as happens after a long pause.
    func reconnect(_ number: Int) {
        for other in ids.map({ Int($0.rawValue) }) where other != number {
            disconnect(number, other)
            connect(number, other)
        }
    }

    func takeEdge(_ number: Int) -> [(directive: EdgeDirective, live: [UInt32])] {
        let id = NodeID(UInt64(number))
        defer { edge[id] = [] }
        return edge[id] ?? []
    }

    func owner(of room: String) -> Int? {
        let partition = brokers.values.first!.partition(of: RoomName(room))
        return ids.first { brokers[$0]?.isServing(partition) == true }.map { Int($0.rawValue) }
    }

    var controlLeader: Int? {
        ids.first { brokers[$0]?.raftNode(.control)?.role == .leader }.map { Int($0.rawValue) }
    }

    /// The owner of the first key partition.
    func keyOwner() -> Int? {
        let partition = PartitionID(UInt32(settings.values.first!.partitions))
        return ids.first { brokers[$0]?.isServing(partition) == true }.map { Int($0.rawValue) }
    }
}
