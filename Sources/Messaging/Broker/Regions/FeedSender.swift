import DequeModule
import PeerProtocol
import Primitives
import Raft

/// Sends a `LogFeed` to the leader of the standby's partition in numbered batches, without waiting for replies, and
/// repeats lost ones (go-back-N).
final class FeedSender {
    let feed: LogFeed
    let stream: UInt64
    let id: UInt64
    /// The term of the standby's leader.
    let term: Term
    private(set) var lastHeard: Instant
    private(set) var bytesInFlight = 0

    private unowned let owner: Owner
    private let peer: RegionPeer
    private let node: NodeID
    private var unacknowledged: Deque<RegionMessage.Batch> = []
    private var sequence: UInt64 = 0
    private var attempt: UInt64 = 0
    private var nextHeartbeat = Instant.zero

    init(_ owner: Owner, for pull: RegionMessage.Pull, in message: RegionMessage, from node: NodeID, peer: RegionPeer) {
        self.owner = owner
        self.peer = peer
        self.node = node
        feed = LogFeed(owner, for: pull, generation: message.generation)
        stream = pull.stream
        id = owner.context.random.next() | 1
        term = message.term
        lastHeard = owner.now
    }

    var isHeard: Bool { owner.now - lastHeard <= owner.context.settings.region.silenceLimit }

    func receive(_ pull: RegionMessage.Pull) {
        if feed.hasConflict { peer.send(.conflict, from: owner.replica) }
        lastHeard = owner.now
        while let first = unacknowledged.first, first.sequence <= pull.acknowledged {
            bytesInFlight -= unacknowledged.removeFirst().byteCount
        }
        guard pull.attempt > attempt else { return }
        attempt = pull.attempt
        for var batch in unacknowledged {
            batch.attempt = attempt
            peer.send(.batch(batch), from: owner.replica, to: node)
        }
    }

    /// - Parameters:
    ///   - isDue: even a small batch is sent now.
    ///   - window: the bytes that the shard may still send.
    func send(isDue: Bool, window: inout Int, meter: LogMeter) {
        while isDue || feed.hasFullBatch, window > 0 || unacknowledged.isEmpty {
            let entries = feed.take()
            guard !entries.isEmpty else { break }
            sequence += 1
            let batch = send(entries, meter)
            let bytes = batch.byteCount
            unacknowledged.append(batch)
            bytesInFlight += bytes
            window -= bytes
        }
        if isDue, owner.now >= nextHeartbeat { _ = send([], meter) }
    }

    func bytesLeft(_ meter: LogMeter) -> Int {
        feed.stateBytesLeft + meter.bytes(after: (feed.firstNeeded ?? owner.replica.raft.firstIndex) - 1)
    }

    private func send(_ entries: [[UInt8]], _ meter: LogMeter) -> RegionMessage.Batch {
        let isAtEnd = feed.isAtEnd
        let batch = RegionMessage.Batch(
            stream: stream,
            feed: id,
            attempt: attempt,
            sequence: sequence,
            completeUntil: isAtEnd ? owner.context.wall : feed.isLive ? feed.time : 0,
            bytesLeft: UInt64(bytesLeft(meter)),
            fingerprint: isAtEnd ? owner.fingerprint : 0,
            entries: entries,
            recordsRevision: entries.isEmpty ? 0 : owner.context.control.records.revision
        )
        nextHeartbeat = owner.now + owner.context.settings.region.heartbeat
        peer.send(.batch(batch), from: owner.replica, to: node)
        return batch
    }
}
