import Primitives

/// The transport of a gossip message.
package enum GossipTransport: Equatable, Sendable {
    /// One encrypted UDP datagram. It may be lost, duplicated or reordered.
    case datagram
    /// One frame on its own TCP connection.
    case stream
}

/// An instruction for the shell.
package enum SWIMDirective: Equatable, Sendable {
    /// With `.datagram`, send the bytes. With `.stream`, open a connection, send the bytes as one frame, and wait for a
    /// frame in return. Pass that to `receive(over: .stream)`, with `to` as `from` and without `replyTo`, and close the
    /// connection. If there is no connection or no answer, call `streamFailed(to:)`.
    case send([UInt8], to: GossipAddress, over: GossipTransport)
    /// Send the bytes as one frame on the connection of the request with this `replyTo`.
    case reply([UInt8], to: UInt64)
    case event(MemberEvent)
}

/// One node's view of a SWIM group with Lifeguard's extensions: a pure state machine.
///
/// Inputs are `tick`, `receive`, `streamFailed` and a few commands. All output is appended to `directives`, which the
/// shell takes and empties after each call. There is no I/O, clock or thread, and all randomness comes from the seed.
///
/// Sources: Das, Gupta and Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership
/// Protocol" (2002); Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness for More Accurate Failure
/// Detection" (2017); hashicorp/memberlist for separate gossip packets, push-pull and the ping over a stream.
///
/// Choices and differences from these sources:
/// - A member is identified by its `NodeID`. Its address can only change while it is down or has left; see
///   `MemberEvent.conflict`.
/// - Within one incarnation, the order is alive < suspect < down < left, and the greater state wins. A higher
///   incarnation always wins.
/// - A node learns of accusations from every member that it talks to: in pings (Lifeguard's buddy system) and in acks.
/// - `downAfter` is the minimum time before a member is declared down, whatever the number of confirmations, so that a
///   pause is not mistaken for a failure.
/// - Partitions merge after they have healed, because nodes keep trying to reach silent seeds, and down members as long
///   as they are listed, by push-pull (Serf's reconnect).
/// - Pings and acks contain a digest of the list of members, and a node whose list differs requests the other list.
///   Gossip sometimes misses a member, above all in a small cluster: if each of 9 nodes sends a message 4 times, one of
///   the 72 pairs is left out every other time.
/// - A push-pull contains down and left members with their age, so that all nodes list and forget the same ones.
/// - A late tick shows that this process was not running. That time does not count against anyone: the current probe
///   starts again, suspicions are extended, and this node's local health gets worse.
/// - It only determines who is there, never who owns what.
package struct SWIMNode: Sendable {
    package let id: NodeID
    package let settings: SWIMSettings
    /// Output of all calls. The shell takes these and empties the array.
    package var directives: [SWIMDirective] = []
    package internal(set) var counters = SWIMCounters()
    /// Lifeguard's local health multiplier minus one: 0 if this node is healthy, at most `maxHealthMultiplier - 1`.
    package internal(set) var healthScore = 0
    package internal(set) var isLeaving = false
    /// The departure was announced often enough, and the shell may close its sockets.
    package internal(set) var isLeft = false

    struct Record: Sendable {
        var member: Member
        /// When to forget the member. Only set for members that are down or have left.
        var forgetAt = Instant.distantFuture
    }

    /// Sorted by id, including this node.
    var records: [Record]
    /// The number of alive and suspect members, including this node.
    var liveCount = 1
    /// The sum of all members' state hashes.
    var digest: UInt64
    var random: Xoshiro256
    var queue: BroadcastQueue
    var suspicions: [Suspicion] = []
    var reportedConflicts: [ReportedConflict] = []
    var leaveBy = Instant.distantFuture

    // Probing.
    /// The other live members. Those from `probePosition` on have not been probed in this round.
    var probeOrder: [NodeID] = []
    var probePosition = 0
    var probe: Probe?
    var nextProbeAt: Instant
    var relays: [Relay] = []
    var nextSequence: UInt32

    // Gossip and push-pull.
    var nextGossipAt: Instant
    var nextPushPullAt: Instant
    var nextReconnectAt: Instant
    /// Since when the lists of all members that were heard from have differed from this one.
    var differsSince: Instant?
    var lastRepairAt: Instant?
    var repairPause: Interval
    var seeds: [Seed] = []
    var nextJoinAt = Instant.zero
    var joinAttempts = 0

    /// `incarnation` should be higher than in the last run, if that is known. Otherwise, the node finds out and
    /// increases it.
    package init(
        metadata: MemberMetadata,
        address: GossipAddress,
        incarnation: UInt64,
        settings: SWIMSettings = SWIMSettings(),
        seed: UInt64,
        now: Instant
    ) {
        settings.check()
        self.settings = settings
        id = metadata.node
        random = Xoshiro256(seed: seed)
        queue = BroadcastQueue(capacity: settings.maxMembers + settings.maxDeadMembers)
        let me = Member(metadata: metadata, address: address, incarnation: incarnation, state: .alive, since: now)
        records = [Record(member: me)]
        digest = me.stateHash
        repairPause = settings.repairInterval
        nextSequence = UInt32(truncatingIfNeeded: random.next())
        // Random delays, so that nodes that start together do not act together.
        nextProbeAt = now + Interval(nanoseconds: random.below(settings.probeInterval.nanoseconds))
        nextGossipAt = now + Interval(nanoseconds: random.below(settings.gossipInterval.nanoseconds))
        nextPushPullAt = now + Interval(nanoseconds: random.below(settings.pushPullInterval.nanoseconds))
        nextReconnectAt = now + Interval(nanoseconds: random.below(settings.reconnectInterval.nanoseconds))
        queue.queue(.alive(AliveClaim(me)), about: id)
    }

    // MARK: - Queries

    /// All members, sorted by id, including this node. Members that are down or have left are included until they are
    /// forgotten.
    package var members: [Member] { records.map(\.member) }

    package func member(_ node: NodeID) -> Member? { find(node).map { records[$0].member } }

    /// This node, as others see it.
    package var me: Member { records[myIndex].member }

    // `id` is always in `records`.
    var myIndex: Int { find(id) ?? 0 }

    func find(_ node: NodeID) -> Int? {
        let index = insertionIndex(node)
        return index < records.count && records[index].member.node == node ? index : nil
    }

    func insertionIndex(_ node: NodeID) -> Int {
        var low = 0
        var high = records.count
        while low < high {
            let middle = (low + high) / 2
            if records[middle].member.node < node { low = middle + 1 } else { high = middle }
        }
        return low
    }

    // MARK: - Commands

    /// Exchanges the state with all `addresses`. Repeats this with backoff until another member is known.
    /// After that, keeps trying addresses that have not answered, at longer intervals. They replace the earlier seeds.
    package mutating func join(_ addresses: [GossipAddress], now: Instant) {
        noticePause(now)
        let earlier = seeds
        seeds = []
        for address in addresses where address != me.address && !seeds.contains(where: { $0.address == address }) {
            guard seeds.count < settings.maxSeeds else {
                counters.droppedForBounds += 1
                continue
            }
            seeds.append(earlier.first { $0.address == address } ?? Seed(address: address))
        }
        joinAttempts = 0
        nextJoinAt = now
        joinIfAlone(now)
    }

    /// Announces that this node is leaving. The shell must continue to run it until `isLeft` is true.
    package mutating func leave(now: Instant) {
        noticePause(now)
        guard !isLeaving else { return }
        isLeaving = true
        probe = nil
        leaveBy = now + settings.leaveTimeout
        change(myIndex, to: .left, incarnation: me.incarnation, now)
        queue.queue(.left(node: id, incarnation: me.incarnation), about: id)
        nextGossipAt = now
        finishLeaving(now)
    }

    /// Changes the metadata of this node.
    package mutating func update(_ metadata: MemberMetadata, now: Instant) {
        precondition(metadata.node == id, "a node keeps its identity")
        noticePause(now)
        guard !isLeaving else { return }
        let isNews = !metadata.equalsIgnoringHints(to: me.metadata)
        records[myIndex].member.metadata = metadata
        if isNews { raiseIncarnation(above: me.incarnation) }
    }

    /// Changes the address of this node. Other members adopt it once they have declared the old one down.
    package mutating func move(to address: GossipAddress, now: Instant) {
        noticePause(now)
        guard !isLeaving, address != me.address else { return }
        records[myIndex].member.address = address
        raiseIncarnation(above: me.incarnation)
    }

    var status: SWIMMessage { .status(me.metadata.hints, digest: digest) }

    // MARK: - Time

    /// The latest time for the next call of `tick`.
    package var nextDeadline: Instant {
        guard !isLeft else { return .distantFuture }
        if isLeaving { return min(nextGossipAt, leaveBy) }
        var deadline = min(nextGossipAt, nextPushPullAt, nextReconnectAt)
        if let probe, !probe.isIndirect { deadline = min(deadline, probe.timeoutAt) }
        deadline = min(deadline, nextProbeAt)
        for relay in relays { deadline = min(deadline, relay.deadline) }
        for suspicion in suspicions { deadline = min(deadline, suspicion.deadline) }
        if isAlone && !seeds.isEmpty { deadline = min(deadline, nextJoinAt) }
        return deadline
    }

    package mutating func tick(now: Instant) {
        guard !isLeft else { return }
        noticePause(now)
        if !isLeaving {
            expireRelays(now)
            advanceProbe(now)
            expireSuspicions(now)
            joinIfAlone(now)
            pushPull(now)
            reconnect(now)
            forgetDead(now)
        }
        gossip(now)
        finishLeaving(now)
    }

    /// Detects that this process was not running. Called with every input, because a process that wakes up may read its
    /// sockets before its timers. Uses the gossip timer, the shortest one that is always active.
    mutating func noticePause(_ now: Instant) {
        let delay = now - nextGossipAt
        guard !isLeft, delay > settings.maxTickDelay else { return }
        counters.pauses += 1
        changeHealth(by: 1)
        for index in suspicions.indices { suspicions[index].shift(by: delay) }
        for index in relays.indices { relays[index].shift(by: delay) }
        nextProbeAt = nextProbeAt + delay
        nextGossipAt = nextGossipAt + delay
        nextPushPullAt = nextPushPullAt + delay
        nextReconnectAt = nextReconnectAt + delay
        nextJoinAt = nextJoinAt + delay
        leaveBy = leaveBy + delay
        if let probe { startProbe(of: probe.target, now) }
    }

    mutating func changeHealth(by delta: Int) {
        healthScore = min(max(healthScore + delta, 0), settings.maxHealthMultiplier - 1)
    }

    // MARK: - Input

    /// Handles a decrypted datagram or a stream frame. `replyTo` is the shell's token for a connection that the other
    /// side has opened, and is repeated in `.reply`. It is nil for datagrams and for answers on connections that this
    /// node has opened. `from` is the sender of a datagram, or the address to which this node has opened the
    /// connection.
    package mutating func receive(
        _ bytes: UnsafeRawBufferPointer,
        from: GossipAddress,
        over transport: GossipTransport,
        replyTo: UInt64? = nil,
        now: Instant
    ) {
        guard !isLeft else { return }
        noticePause(now)
        switch transport {
        case .datagram:
            counters.packetsIn += 1
            counters.packetBytesIn += UInt64(bytes.count)
        case .stream:
            counters.framesIn += 1
            counters.frameBytesIn += UInt64(bytes.count)
        }
        // Other nodes may be configured with larger packets, but no datagram can exceed this size.
        guard bytes.count <= (transport == .datagram ? 65_535 : settings.maxFrameBytes) else {
            counters.droppedForBounds += 1
            return
        }
        let packet: SWIMPacket
        do {
            packet = try SWIMPacket.read(bytes, maxMembers: settings.maxMembers + settings.maxDeadMembers)
        } catch .unknown(field: "gossip version", value: _) {
            counters.unknownVersions += 1
            return
        } catch {
            counters.decodeErrors += 1
            return
        }
        for message in packet.messages {
            step(message, sender: packet.sender, from: from, over: transport, replyTo: replyTo, now: now)
        }
    }

    private mutating func step(
        _ message: SWIMMessage,
        sender: NodeID,
        from: GossipAddress,
        over transport: GossipTransport,
        replyTo: UInt64?,
        now: Instant
    ) {
        switch message {
        case .ping(let sequence, let target):
            guard target == id else { return counters.misdirected += 1 }
            switch transport {
            case .datagram: send([.ack(sequence: sequence), status] + accusations(of: sender), to: from)
            case .stream: reply([.ack(sequence: sequence)] + accusations(of: sender), to: replyTo)
            }
        case .pingRequest(let sequence, let target, let address):
            relayPing(sequence: sequence, target: target, at: address, for: from, now)
        case .ack(let sequence): onAck(sequence, over: transport, now)
        case .nack(let sequence): onNack(sequence, from: sender)
        case .alive(let claim): onAlive(claim, now)
        case .suspect(let accusation): onSuspect(accusation, firstMissed: now, now)
        case .down(let accusation): onDown(accusation, now)
        case .left(let node, let incarnation): onLeft(node, incarnation: incarnation, now)
        case .status(let hints, let digest):
            guard sender != id, let index = find(sender) else { return }
            records[index].member.metadata.hints = hints
            compare(digest, with: records[index].member, now)
        case .pushPull(let isReply, let snapshots):
            guard transport == .stream else { return counters.misdirected += 1 }
            for snapshot in snapshots { merge(snapshot, from: sender, now) }
            if isReply {
                seedAnswered(from)
            } else {
                // Reply after merging, so that the reply already contains refutations of the other side's accusations.
                reply([pushPullMessage(isReply: true, now)], to: replyTo)
            }
        }
    }

    /// A connection to `address` could not be opened, or there was no answer. No further action is needed, because
    /// every use of streams has its own timer.
    package mutating func streamFailed(to address: GossipAddress, now: Instant) {
        noticePause(now)
        counters.streamFailures += 1
    }
}
