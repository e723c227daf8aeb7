import BackupEngine
import Broker
import CPosixShims
import Cluster
import ClusterConfiguration
import EventLoops
import Gateway
import Glibc
import Hubs
import Keys
import Locks
import LogFormat
import LogStorage
import Logging
import NIOCore
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import PeerProtocol
import Primitives
import RESPGateway
import RESPServer
import Rooms
import Sessions

/// Runs one shard: gives its broker the clock, the disk, the mesh and the client connections. It makes no decisions.
///
/// Confined to the shard's loop, except for `post` and `release`, which any thread can call. It lives as long as its
/// loop.
final class ShardRuntime: @unchecked Sendable {
    enum Message: Sendable {
        case peerUp(NodeID)
        case peerDown(NodeID)
        case peer(NodeID, PeerMessage)
        case forPeers([FrameBatch])
        case shard(ShardMessage)
        case appended(ticket: UInt64, StorageError?)
        case entriesRead(token: UInt64, [Entry]?)
        /// The size is nil if the snapshot was not saved.
        case snapshotSaved(GroupID, LogIndex, bytes: Int?)
        case stateEncoded(GroupID, LogIndex, [UInt8])
        case stateDigested(GroupID, LogIndex, UInt64)
        case stateDecoded(GroupID, LogIndex, Result<SnapshotState, DecodeError>)
        case slowCommandDone(SlowCommand)
        case snapshotInstalled(GroupID, LogIndex, Bool)
        case discarded(GroupID, Bool)
        case flushed([FlushedGroup])
        case call(@Sendable (ShardRuntime) -> Void)
    }

    let shard: Shard
    let broker: Broker
    let gateway: GatewayShard
    let resp: RESPShard
    let operatorRequests = OperatorRequests()
    let probe: DeliveryProbe
    private let node: NodeRuntime
    private var keysObservedAt = Instant.zero
    private var control = ControlRequests()
    private var forwarders: ShardForwarders?
    var outboxes: [NodeOutbox] = []
    /// Frees large values.
    private let collector = WorkerQueue(name: "collector")

    /// Appends in progress. They are kept so that they can be retried after the disk was full.
    private var appends = AppendQueue<Append>()
    private var retryAt = Instant.zero
    /// Reads that found no descriptor or memory. The broker still waits for them, so its own limits bound their number.
    private var starvedReads: [StorageRequest] = []
    private var rereadAt = Instant.zero
    private let syncPolicy: SyncPolicy
    private let keySyncPolicy: SyncPolicy
    /// A write that takes longer than an election timeout counts as slow: the owners here cannot work meanwhile.
    private let slowDisk: Interval
    private var nextDiskCheck = Instant.zero
    private var nextErasureCheck = Instant.zero
    private var erasureVersion: UInt64 = 0

    private struct Append {
        var sync: SyncPolicy
        var batch: LogBatch
    }

    /// The broker has been given the time since `beginInput`.
    private var isClockCurrent = false
    private var lateness = LoopLateness()
    private var descriptors: DescriptorReserve
    /// The broker's requests that `step` is carrying out. Empty at other times.
    private var output = BrokerOutput()
    private var outgoing: ShardInboxes.Batch

    /// The time between two attempts to write to a full disk, or to read without a descriptor.
    private static let retryInterval = Interval.milliseconds(200)

    /// Can be called on any thread. Everything else happens on the loop, beginning with `start`.
    init(shard: Shard, broker: Broker, node: NodeRuntime) {
        let configuration = node.configuration
        self.shard = shard
        self.broker = broker
        self.node = node
        outgoing = ShardInboxes.Batch(node.inboxes)
        probe = DeliveryProbe(broker, node)
        gateway = GatewayShard(
            configuration: GatewayConfiguration(node.setup, node: node.identity.node, shard: shard.index),
            loop: shard,
            broker: broker.hub
        )
        resp = RESPShard(node: node.respServer.node, loop: shard, broker: broker)
        descriptors = DescriptorReserve(limit: node.setup.descriptorLimit, logger: node.logger)
        gateway.descriptorCeiling = descriptors.ceiling
        gateway.lastDescriptor = descriptors.last
        resp.descriptorCeiling = descriptors.ceiling
        syncPolicy = SyncPolicy(configuration.log.sync)
        keySyncPolicy = SyncPolicy(configuration.keys.sync)
        slowDisk = configuration.raft.election
    }

    /// Called once.
    func start() {
        broker.directLog = self
        broker.hub.inFlight.share(commands: node.inFlight.commands, bytes: node.inFlight.bytes)
        broker.hub.follow(node.takeover.firstRoute)
        gateway.namesSenders = true
        gateway.start()
        resp.start()
        forwarders = ShardForwarders(node.configuration, broker, gateway, node.events, node.logger)
        node.inboxes.open(shard.index) { [self] messages in
            beginInput()
            messages.lendEach { receive($0) }
        }
        shard.atEndOfTurn(.step) { [self] in step() }
        shard.startTicking()
        shard.atEveryTick { [self] now, _ in tick(now) }
        shard.setNeeds(.step)
    }

    /// Applies the settings of a reload.
    func adopt(
        _ shared: SharedSettings,
        _ keyedRooms: KeyedRooms,
        _ webhooks: [WebhookDefinition],
        feeds: [ClusterConfiguration.Feed],
        lifecycleRoom: RoomName?
    ) {
        advanceIfIdle()
        broker.onSettingsReloaded(shared, keyedRooms: keyedRooms)
        if let lifecycleRoom { broker.openLifecycleRoom(lifecycleRoom) }
        forwarders?.adopt(webhooks)
        forwarders?.adopt(feeds)
        shard.resumeTicking()
        shard.setNeeds(.step)
    }

    private func tick(_ now: Instant) {
        broker.advance(now: now, wall: WallClock.ofMachine())
        if broker.needsFullTick || gateway.edge.hasConnections || isTakingOver || lateness.isSaturated {
            tickFully(now)
        } else {
            broker.tickLightly()
        }
        if shard.index == 0 { node.records.tick(now, self) }
        let isIsolated = node.setup.isolation.isOn
        forwarders?.tick(isIsolated: isIsolated)
        if !isIsolated { for outbox in outboxes { outbox.tick(now) } }
        retryReads(now)
        if now >= nextErasureCheck { checkErasures(now) }
        shard.postponeTick(for: idlePause)
        shard.setNeeds(.step)
    }

    private func checkErasures(_ now: Instant) {
        nextErasureCheck = now + .seconds(1)
        let version = broker.erasureVersion
        if exchange(&erasureVersion, with: version) != version { node.newErasures.continuation.yield() }
    }

    private func tickFully(_ now: Instant) {
        broker.tick(lateness: measureLateness(at: now))
        if shard.index == 0 {
            if let lead = broker.timeLead { WallClock.follow(lead: lead) }
            node.mesh?.measureLinks()
            node.takeover.tick(now, self)
            node.storage.heldLog.tick(now, freeBytes: node.disk.free)
        }
        probe.tick(now)
        retryDisk(now)
        checkDisk(now)
        descriptors.check(gateway, resp)
        if now - keysObservedAt >= (idlePause == .zero ? .milliseconds(50) : .seconds(1)) { observeKeys(now) }
    }

    private func measureLateness(at now: Instant) -> Interval {
        guard broker.hub.shedder.isEnabled else {
            lateness = LoopLateness()
            return .zero
        }
        return lateness.measure(busy: shard.pulse.busyTime, late: shard.pulse.lateness.total, at: now)
    }

    private var isTakingOver: Bool { shard.index == 0 && node.takeover.isActive }

    private var idlePause: Interval {
        let pause = broker.idlePause
        // The mesh can saturate a shard whose broker is idle. Reports of overload would expire between slow ticks.
        guard pause > .zero, !isTakingOver, !lateness.isSaturated else { return .zero }
        // HTTP connections have timers, but no sessions.
        return gateway.edge.hasConnections ? min(pause, broker.settings.idleTick) : pause
    }

    /// An idle shard last read the clock when it last woke.
    private func advanceIfIdle() {
        if shard.tickPause > .zero { broker.advance(now: MonotonicClock.now(), wall: WallClock.ofMachine()) }
    }

    private func observeKeys(_ now: Instant) {
        keysObservedAt = now
        let owners = broker.keyOwnerships()
        let respServer = node.respServer
        if !owners.isEmpty { respServer.observe(owners, at: now) }
        respServer.saves.observe(shard: shard.index, changes: broker.keyChanges, isBlocked: appends.isBlocked)
        if let progress = broker.keyProgress(0) { respServer.observe(progress) }
        guard shard.index == 0 else { return }
        respServer.observe(
            node.members.list.nodes,
            seen: node.members.seen,
            peers: broker.peerStatus,
            of: node.storage.directory.record.cluster,
            isStandby: !broker.acceptsWrites
        )
    }

    func post(_ message: Message) { node.inboxes.post(message, to: shard.index) }

    /// Passes a message to this shard at once, or to another one at the end of the turn.
    func deliver(_ message: consuming Message, to index: Int) {
        if index == shard.index {
            beginInput()
            receive(message)
        } else {
            outgoing.add(message, for: index)
            shard.setNeeds(.step)
        }
    }

    /// Call it before passing on inputs that have all arrived by now.
    func beginInput() {
        advanceIfIdle()
        isClockCurrent = false
        shard.setNeeds(.step)
    }

    /// Follows `beginInput`.
    func receive(_ message: PeerMessage, from peer: NodeID) {
        // These are timed or answered on arrival, when the cached time may be from before a pause.
        switch message {
        case .pulse: readClock()
        case .fetch, .publish, .channelQuery: if !isClockCurrent { readClock() }
        default: break
        }
        broker.onPeerMessage(from: peer, message)
    }

    private func readClock() {
        broker.advance(now: MonotonicClock.now(), wall: WallClock.ofMachine())
        isClockCurrent = true
    }

    private func receive(_ message: Message) {
        switch message {
        case .peerUp(let peer): broker.onPeerUp(peer, waiting: node.mesh?.gauges.count(for: peer))
        case .peerDown(let peer): broker.onPeerDown(peer)
        case .peer(let peer, let message): receive(message, from: peer)
        case .forPeers(let batches): node.mesh?.forward(batches)
        case .shard(let message):
            countInTransit(message, -1)
            broker.onShardMessage(message)
        case .appended(let ticket, let error): appended(ticket, error)
        case .entriesRead(let token, let entries): broker.onEntriesRead(token: token, entries)
        case .snapshotSaved(let group, let index, let bytes):
            broker.onSnapshotSaved(group: group, index: index, bytes: bytes)
            node.respServer.saves.ended(group, isGood: bytes != nil)
        case .stateEncoded(let group, let index, let bytes):
            broker.onStateEncoded(group: group, index: index, bytes)
        case .stateDigested(let group, let index, let digest):
            broker.onStateDigested(group: group, index: index, digest)
        case .stateDecoded(let group, let index, let state):
            broker.onStateDecoded(group: group, index: index, state)
        case .slowCommandDone(let command): broker.onSlowCommandDone(command)
        case .snapshotInstalled(let group, let index, let succeeded):
            broker.onSnapshotInstalled(group: group, index: index, succeeded: succeeded)
        case .discarded(let group, let succeeded): broker.onDiscarded(group: group, succeeded: succeeded)
        case .flushed(let groups): for group in groups { broker.onFlushed(group: group.group, upTo: group.upTo) }
        case .call(let body): body(self)
        }
    }

    // MARK: Step

    /// Called at the end of each turn of the loop. Lets the broker process what has arrived, and carries out what it
    /// requests.
    private func step() {
        outgoing.post()
        broker.advance(now: MonotonicClock.now(), wall: WallClock.ofMachine())
        if shard.index == 0, node.mesh?.gauges.isBusy == true { node.mesh?.measureLinks() }
        broker.resumeApplying()
        var rounds = 0
        repeat {
            broker.settle()
            guard broker.takeOutput(into: &output) else { break }
            if !output.peers.isEmpty {
                node.mesh?.send(output.peers, from: shard.index)
                // This thread writes Redis key entries itself, so flush first to let followers write in parallel. A
                // busy loop gains more from sending to all sockets with one call.
                if !shard.loop.isShared, case .append(_, _, isKeysOnly: true)? = output.storage.last {
                    node.mesh?.flush(from: shard.index)
                }
            }
            for request in output.storage { store(request) }
            output.shards.drain { index, message in
                countInTransit(message, 1)
                outgoing.add(.shard(message), for: index)
            }
            outgoing.post()
            if !output.edge.isEmpty {
                gateway.handle(output.edge)
                resp.handle(output.edge)
                forwarders?.handle(output.edge)
                probe.handle(output.edge)
                operatorRequests.handle(output.edge, broker.hub)
            }
            for event in output.events where shard.index == 0 || !event.isSeenByAllShards { node.journal.note(event) }
            if !output.region.isEmpty { node.regionCarrier?.send(output.region) }
            for tail in output.tails { node.tails.save(tail) { [self] in post(.call { $0.broker.onTailSaved(tail) }) } }
            for decision in output.decisions { node.execute(decision, controlVersion: broker.control.version) }
            for (token, reply) in output.controlReplies { control.answered(token, reply) }
            output.removeAll()
            rounds += 1
        } while rounds < 16
        if let work = broker.hub.collectTakeoverWork() { node.takeover.carry(work) }
        // There may be more work. It waits for the next turn, so that sockets are read in between.
        if rounds == 16 || broker.hasPostponed { shard.setNeeds(.step) }
        if shard.tickPause > .zero, idlePause < shard.tickPause { shard.resumeTicking() }
    }

    /// A best-effort publish has already been answered, so only counting it as in flight keeps its client from
    /// filling a busy shard's inbox.
    private func countInTransit(_ message: ShardMessage, _ sign: Int) {
        if case .request(.announce(_, _, let body)) = message { node.inFlight.bytes.add(sign * body.count) }
    }

    /// Asks the control group's leader, on whichever node it is.
    func requestControl(_ request: ControlRequest, _ done: @escaping @Sendable (ControlReply) -> Void) {
        control.begin(request, on: broker, done)
    }

    // MARK: Disk

    private func store(_ request: StorageRequest) {
        let writer = node.writer
        switch request {
        case .append(let ticket, let batch, let isKeysOnly):
            if isKeysOnly, writeInline(batch) { return broker.onDurable(ticket: ticket) }
            let append = Append(sync: isKeysOnly ? keySyncPolicy : syncPolicy, batch: batch)
            if appends.add(ticket, append, at: MonotonicClock.now()) { submit(ticket, append) }
        case .read(let token, let group, let from, let upTo, let maxBytes):
            writer.read(group: group, from: from, upTo: upTo, maxBytes: maxBytes) { [self] result in
                finishRead(request, token: token, result)
            }
        case .readEach(let token, let group, let entries, let maxBytes):
            writer.read(group: group, each: entries, maxBytes: maxBytes) { [self] result in
                finishRead(request, token: token, result)
            }
        case .saveSnapshot(let group, let descriptor, let state): save(state, of: group, descriptor)
        case .encodeState(let group, let index, let state):
            writer.runAtLowPriority(hasSmallStack: true, { state.encoded() }) { [self] bytes in
                release(state)
                post(.stateEncoded(group, index, bytes))
            }
        case .digestState(let group, let index, let state):
            writer.runAtLowPriority(hasSmallStack: true, { state.digest }) { [self] digest in
                release(state)
                post(.stateDigested(group, index, digest))
            }
        case .decodeState(let group, let index, let decode):
            writer.runAtLowPriority(decode) { [self] state in post(.stateDecoded(group, index, state)) }
        case .runSlowCommand(let command):
            WorkerThread.start(name: "slow command") { [self] in
                command.run()
                post(.slowCommandDone(command))
            }
        case .free(let garbage): collector.add { garbage.free() }
        case .appendIncoming(let group, let entries):
            writer.appendIncoming(group: group, entries: entries) { [self] result in
                let succeeded = (try? result.get()) != nil
                post(.call { $0.broker.onIncomingAppended(group: group, succeeded: succeeded) })
            }
        case .dropIncoming(let group): writer.dropIncoming(group: group)
        case .installSnapshot(let group, let descriptor, let state, let entries):
            node.storage.heldLog.forget(group)
            writer.installSnapshot(group: group, descriptor: descriptor, state: state, entries: entries) {
                [self] result in
                post(.snapshotInstalled(group, descriptor.index, (try? result.get()) != nil))
            }
        case .dropLog(let group, let below):
            node.storage.heldLog.drop(group, below: below)
        case .purge(let group, let below):
            node.storage.heldLog.purge(group, below: below) { [self] isComplete in
                post(.call { $0.broker.onPurged(group: group, isComplete: isComplete) })
            }
        case .discard(let group):
            node.storage.heldLog.forget(group)
            writer.discardGroup(group: group) { [self] result in
                switch result {
                // Nothing of the group was ever written here.
                case .success, .failure(.unknownGroup): post(.discarded(group, true))
                case .failure: post(.discarded(group, false))
                }
            }
        }
    }

    private func save(_ state: SnapshotState, of group: GroupID, _ descriptor: SnapshotDescriptor) {
        if case .keys(let keys) = state {
            node.respServer.saves.began(group, changes: keys.keyspace.statistics.changes)
        }
        let bytes = RankedLock(.registry, 0)
        node.writer.saveSnapshot(group: group, descriptor: descriptor) { take in
            state.encode { piece in
                bytes.withLock { $0 += piece.count }
                take(piece)
            }
        } completion: { [self] result in
            if case .failure(let error) = result {
                node.logger.error("\(group) was not saved", metadata: ["reason": "\(error)"])
            }
            release(state)
            post(.snapshotSaved(group, descriptor.index, bytes: try? result.map { bytes.withLock { $0 } }.get()))
        }
    }

    /// The broker takes a failed read for a damaged replica, but neither a shortage nor a shutdown says anything about
    /// the disk. Can be called on any thread.
    private func finishRead(_ request: StorageRequest, token: UInt64, _ result: Result<[Entry], StorageError>) {
        if case .failure(.stopped) = result { return }
        if case .failure(.disk(let error)) = result, [EMFILE, ENFILE, ENOMEM].contains(error.code) {
            post(.call { $0.starvedReads.append(request) })
        } else {
            post(.entriesRead(token: token, try? result.get()))
        }
    }

    private func retryReads(_ now: Instant) {
        guard !starvedReads.isEmpty, now >= rereadAt else { return }
        rereadAt = now + ShardRuntime.retryInterval
        // Their results arrive through the inbox.
        for request in starvedReads { store(request) }
        starvedReads = []
    }

    /// Frees a copy of the state that another thread has finished reading. Once it is gone, the shard writes in place
    /// to the storage that they shared. Passing it through the inbox orders those writes after the reads in a way that
    /// the thread sanitizer can check, unlike reference counts.
    private func release(_ state: SnapshotState) {
        let garbage = Garbage(state)
        post(.call { $0.store(.free(garbage)) })
    }

    /// Writes a single Redis key entry without the lists and completions of `submit`, which take longer than the write.
    /// Returns false if the entry must go through `submit`.
    private func writeInline(_ batch: LogBatch) -> Bool {
        guard batch.parts.count == 1, batch.entries.count == 1, appends.count == 0, !node.disk.isGone else {
            return false
        }
        let part = batch.parts[0]
        return node.writer.writeInline(batch.entries[0], of: part.group, hardState: part.hardState, sync: keySyncPolicy)
    }

    private func submit(_ ticket: UInt64, _ append: Append) {
        node.writer.submit(append.batch, sync: append.sync) { [self] result in
            var error: StorageError?
            if case .failure(let reason) = result { error = reason }
            if shard.loop.inEventLoop {
                // The write completed synchronously, and the current round of `step` continues with it.
                appended(ticket, error)
            } else {
                post(.appended(ticket: ticket, error))
            }
        }
    }

    private func appended(_ ticket: UInt64, _ error: StorageError?) {
        let wasBlocked = appends.isBlocked
        if let error {
            switch error {
            case .full, .notContiguous, .disk:
                appends.failed(ticket)
                retryAt = MonotonicClock.now() + ShardRuntime.retryInterval
                guard appends.isBlocked, !wasBlocked else { return }
                node.logger.error(
                    "guaranteed publishes wait: the log cannot be written",
                    metadata: ["error": "\(error)", "advice": "free space in the data directory"]
                )
            case .stopped: return
            default: node.logger.endProcess("fatal log error: \(error)")
            }
            return
        }
        // Writes to a lost directory are not durable.
        guard !node.disk.isGone else { return }
        if let released = appends.succeeded(ticket) { broker.onDurable(ticket: released) }
        if wasBlocked, !appends.isBlocked { node.logger.notice("the log is writable again") }
    }

    private func retryDisk(_ now: Instant) {
        guard appends.isBlocked, now >= retryAt, !appends.isUnderWay else { return }
        // Appends that arrive in the meantime wait for the next attempt.
        retryAt = now + ShardRuntime.retryInterval
        for (ticket, append) in appends.retry() { submit(ticket, append) }
    }

    /// A disk that accepts a write and does not complete it is treated like a full one.
    private func checkDisk(_ now: Instant) {
        guard now >= nextDiskCheck else { return }
        // The disk may have answered while the loop did something else, such as decoding millions of keys.
        let isBehind = appends.count > 0 && now - nextDiskCheck > .seconds(1)
        nextDiskCheck = now + .milliseconds(50)
        guard !isBehind else { return }
        let waited = appends.oldest.map { now - $0 } ?? .zero
        if waited > .seconds(20), !appends.isBlocked {
            node.logger.endProcess("the disk has not answered for \(Int(waited.seconds)) s")
        }
        let isSlow = waited >= slowDisk
        broker.onDisk(node.disk.note(appends.isBlocked ? .full : isSlow ? .slow : .well, of: shard.index, at: now))
        let use = broker.memoryUse
        broker.onMemory(node.memory.check(at: now, shard: shard.index, use: use, isAsleep: broker.isAsleep))
        broker.onMemory(roomForKeys: node.memory.roomForKeys)
    }

    /// The number of appends in progress, for metrics and status.
    var pendingAppends: Int { appends.count }
}

extension ShardRuntime: DirectLog {
    var now: Instant { MonotonicClock.now() }

    func timeIfFree() -> (now: Instant, wall: Timestamp)? {
        guard !shard.loop.isShared, appends.count == 0, keySyncPolicy != .always, !node.disk.isGone else { return nil }
        return (MonotonicClock.now(), WallClock.ofMachine())
    }

    func write(_ entry: Entry, of group: GroupID) -> Bool {
        node.writer.writeInline(entry, of: group, sync: keySyncPolicy)
    }
}

extension SyncPolicy {
    init(_ setting: ClusterConfiguration.Sync) {
        self =
            switch setting {
            case .always: .always
            case .everysec: .everysecond
            case .never: .never
            }
    }
}
