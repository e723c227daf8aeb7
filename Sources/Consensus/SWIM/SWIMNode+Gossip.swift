import Primitives

/// An address that this node joins through.
struct Seed: Equatable, Sendable {
    let address: GossipAddress
    /// The node at this address has answered, and is known as a member.
    var hasAnswered = false
}

extension SWIMNode {
    var retransmits: Int { settings.retransmits(members: liveCount) }

    /// Whether no other live member is known.
    var isAlone: Bool { liveCount == (isLeaving ? 0 : 1) }

    // MARK: - Datagrams

    /// Sends a datagram, and adds as much queued gossip as fits.
    mutating func send(_ messages: [SWIMMessage], to address: GossipAddress) {
        var writer = ByteWriter(capacity: 256)
        SWIMPacket.writeHeader(sender: id, to: &writer)
        for message in messages { message.write(to: &writer) }
        queue.write(to: &writer, maxBytes: settings.maxPacketBytes, limit: retransmits)
        counters.packetsOut += 1
        counters.packetBytesOut += UInt64(writer.count)
        directives.append(.send(writer.bytes, to: address, over: .datagram))
    }

    /// Sends new gossip to a few random members, if there is any. Members that went down a short while ago may be among
    /// them, so that they can refute it.
    mutating func gossip(_ now: Instant) {
        guard now >= nextGossipAt else { return }
        nextGossipAt = now + settings.gossipInterval
        guard !queue.isEmpty else { return }
        var targets = records.indices.filter {
            guard records[$0].member.node != id else { return false }
            let isFresh = now - records[$0].member.since < settings.gossipToTheDead
            return records[$0].member.state.isLive || (records[$0].member.state == .down && isFresh)
        }
        random.choose(settings.gossipNodes, of: &targets)
        for target in targets where !queue.isEmpty { send([], to: records[target].member.address) }
    }

    /// Completes the departure once no member is left to notify, enough have been notified, or the timeout has expired.
    mutating func finishLeaving(_ now: Instant) {
        guard isLeaving, !isLeft else { return }
        if isAlone || !queue.contains(id) || now >= leaveBy { isLeft = true }
    }

    // MARK: - Streams

    mutating func sendFrame(_ messages: [SWIMMessage], to address: GossipAddress) {
        directives.append(.send(frame(messages), to: address, over: .stream))
    }

    /// Sends an answer on the connection of the request. If there is none, the request is only counted.
    mutating func reply(_ messages: [SWIMMessage], to stream: UInt64?) {
        guard let stream else { return counters.misdirected += 1 }
        directives.append(.reply(frame(messages), to: stream))
    }

    private mutating func frame(_ messages: [SWIMMessage]) -> [UInt8] {
        var writer = ByteWriter(capacity: 256)
        SWIMPacket.writeHeader(sender: id, to: &writer)
        for message in messages { message.write(to: &writer) }
        counters.framesOut += 1
        counters.frameBytesOut += UInt64(writer.count)
        return writer.bytes
    }

    // MARK: - Push-pull

    func pushPullMessage(isReply: Bool, _ now: Instant) -> SWIMMessage {
        .pushPull(isReply: isReply, snapshots(now))
    }

    mutating func pushPull(with address: GossipAddress, _ now: Instant) {
        counters.pushPulls += 1
        sendFrame([pushPullMessage(isReply: false, now)], to: address)
    }

    /// Exchanges the state with a random member from time to time, which repairs everything that gossip has missed.
    mutating func pushPull(_ now: Instant) {
        guard now >= nextPushPullAt else { return }
        nextPushPullAt = now + settings.pushPullInterval(members: liveCount)
        var targets = records.indices.filter { records[$0].member.state == .alive && records[$0].member.node != id }
        random.choose(1, of: &targets)
        for target in targets { pushPull(with: records[target].member.address, now) }
    }

    /// Exchanges the state with all seeds as long as no other member is known.
    mutating func joinIfAlone(_ now: Instant) {
        guard isAlone, !isLeaving else { return joinAttempts = 0 }
        guard !seeds.isEmpty, now >= nextJoinAt else { return }
        for seed in seeds { pushPull(with: seed.address, now) }
        let backoff = Backoff(first: settings.joinBackoff, longest: settings.reconnectInterval)
        nextJoinAt = now + backoff.pause(doubled: joinAttempts, jitter: &random)
        joinAttempts += 1
    }

    mutating func seedAnswered(_ address: GossipAddress) {
        for index in seeds.indices where seeds[index].address == address { seeds[index].hasAnswered = true }
    }

    /// Tries a random address of the down members and of the seeds that have not answered yet. On average, each of them
    /// is tried by one node of the cluster per interval.
    mutating func reconnect(_ now: Instant) {
        guard now >= nextReconnectAt else { return }
        nextReconnectAt = now + settings.reconnectInterval
        var addresses = records.filter { $0.member.state == .down }.map(\.member.address)
        for seed in seeds where !seed.hasAnswered && !isAlone {
            if !records.contains(where: { $0.member.address == seed.address }) { addresses.append(seed.address) }
        }
        guard !addresses.isEmpty else { return }
        let others = UInt64(max(1, liveCount - 1))
        guard random.chance(UInt64(addresses.count), in: others) else { return }
        random.choose(1, of: &addresses)
        pushPull(with: addresses[0], now)
    }
}
