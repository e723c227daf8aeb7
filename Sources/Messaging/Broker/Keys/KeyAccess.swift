import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft

/// Routes the batches of this shard's Redis clients to their key partitions, by the shortest path that is safe.
/// It also answers the node's questions about those partitions.
final class KeyAccess {
    /// The last ticket given to a blocking command of this shard's connections.
    private var lastTicket: UInt64 = 0
    unowned(unsafe) var directLog: (any DirectLog)?

    private let context: ShardContext
    private let timekeeper: Timekeeper

    init(_ context: ShardContext, timekeeper: Timekeeper) {
        self.context = context
        self.timekeeper = timekeeper
    }

    private func partition(ofKeys number: Int) -> PartitionID {
        PartitionID(UInt32(context.settings.partitions + number))
    }

    /// Runs a batch in a key partition. The answer arrives as `.keys`.
    func execute(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>, isReadOnly: Bool) {
        guard keyPartition >= 0, keyPartition < context.settings.keyPartitions else {
            context.hub.receive(.keys(token, .failure(.noQuorum)))
            return
        }
        guard batch.count <= KeyBatch.byteLimit else {
            context.hub.receive(.keys(token, .failure(.tooLong)))
            return
        }
        let partition = partition(ofKeys: keyPartition)
        let (hub, home) = (context.settings.shard, context.settings.hub.map.shard(of: partition))
        let deadline = context.now + context.settings.requestTimeout
        switch (isReadOnly, home == hub) {
        case (true, true): readKeys(partition, batch, hub: hub, token: token)
        case (true, false): context.post(.keyRead(hub: hub, token, partition, batch: batch), to: home)
        case (false, true):
            context.relays[keys: partition]?.execute(batch, hub: hub, token: token, deadline: deadline)
        case (false, false):
            context.post(.keyBatch(hub: hub, token, partition, batch: batch, deadline: deadline), to: home)
        }
    }

    /// If the owner is on this node, the read goes straight to it. It cannot get lost, so the relay need not keep it.
    func readKeys(_ partition: PartitionID, _ batch: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        guard let relay = context.relays[keys: partition] else {
            return assertionFailure("another shard has this partition, or none")
        }
        guard relay.owner == context.settings.node, let owner = context.replicas.keyOwner(serving: partition) else {
            return relay.read(batch, hub: hub, token: token)
        }
        let deadline = context.now + context.settings.requestTimeout
        owner.reads.take(KeyOwner.Read(requester: .hub(hub, token), deadline: deadline, relay: relay.id, batch: batch))
    }

    /// Like `execute` for a read-only batch, but this node's replica may answer. See `ReplicaReads`.
    func readNearby(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>) {
        guard (0..<context.settings.keyPartitions).contains(keyPartition), batch.count <= KeyBatch.byteLimit else {
            return execute(token, keyPartition: keyPartition, batch: batch, isReadOnly: true)
        }
        let partition = partition(ofKeys: keyPartition)
        let (hub, home) = (context.settings.shard, context.settings.hub.map.shard(of: partition))
        guard home != hub else { return readNearby(partition, batch, hub: hub, token: token) }
        context.post(.nearbyKeyRead(hub: hub, token, partition, batch: batch), to: home)
    }

    func readNearby(_ partition: PartitionID, _ batch: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        guard let reads = replicaReads(of: partition) else { return readKeys(partition, batch, hub: hub, token: token) }
        reads.take(batch, hub: hub, token: token)
    }

    /// Like `read`, but this shard's replica may answer.
    func readNearby(keyPartition: Int, batch: UnsafeRawBufferPointer, into replies: inout OutputBuffer) -> Bool {
        guard keyPartition < context.settings.keyPartitions,
            let reads = replicaReads(of: partition(ofKeys: keyPartition))
        else { return read(keyPartition: keyPartition, batch: batch, into: &replies) }
        return reads.runInline(batch, into: &replies)
    }

    /// Reads the clock too, because the process may have been paused since this turn began.
    private func replicaReads(of partition: PartitionID) -> ReplicaReads? {
        guard let relay = context.relays[keys: partition], relay.owner != context.settings.node else { return nil }
        if let present = directLog?.now { timekeeper.catchUp(to: present) }
        return relay.replicaReads
    }

    /// Runs a read-only batch synchronously if this shard owns the keys and no other node can have taken them over.
    /// Returns false otherwise; the caller then uses `execute`.
    func read(keyPartition: Int, batch: UnsafeRawBufferPointer, into replies: inout OutputBuffer) -> Bool {
        let partition = partition(ofKeys: keyPartition)
        guard keyPartition < context.settings.keyPartitions, let owner = context.replicas.keyOwner(serving: partition),
            context.relays[keys: partition]?.owner == context.settings.node
        else { return false }
        let instant = directLog?.now
        if let instant { timekeeper.catchUp(to: instant) }
        return owner.reads.runInline(batch, at: instant, into: &replies)
    }

    /// Writes and runs a batch synchronously if this shard owns the keys, no other node has a replica of them, and
    /// nothing else is in flight. Returns nil otherwise; the caller then uses `execute`.
    func write(keyPartition: Int, batch: ArraySlice<UInt8>) -> KeyOutcome? {
        guard let log = directLog, let time = log.timeIfFree() else { return nil }
        let partition = partition(ofKeys: keyPartition)
        guard keyPartition < context.settings.keyPartitions, batch.count <= KeyBatch.byteLimit,
            let relay = context.relays[keys: partition], relay.owner == context.settings.node,
            let owner = context.replicas.keyOwner(serving: partition), relay.refusal(ofBatch: batch) == nil
        else { return nil }
        timekeeper.advance(to: time.now, wall: time.wall)
        return owner.writeAlone(batch, from: relay, to: log)
    }

    /// Returns a ticket for a batch whose last command may block. It is unique in the node and identifies the hub.
    func nextTicket() -> UInt64 {
        lastTicket += 1
        return lastTicket * UInt64(ShardSet.capacity) + UInt64(context.settings.shard)
    }

    /// Starts or stops reporting changed keys to this shard's clients (`keysChanged`). No change that happens after a
    /// subsequent read is missed.
    func trackKeys(_ isOn: Bool) {
        for number in 0..<context.settings.keyPartitions {
            let partition = partition(ofKeys: number)
            let home = context.settings.hub.map.shard(of: partition)
            if home == context.settings.shard {
                context.relays[keys: partition]?.track(hub: context.settings.shard, isOn)
            } else {
                context.post(.trackKeys(hub: context.settings.shard, partition, isOn: isOn), to: home)
            }
        }
    }

    func cancel(ticket: UInt64, keyPartition: Int) {
        let partition = partition(ofKeys: keyPartition)
        // Uses the same path as batches, so that no later push overtakes it.
        if let relay = context.relays[keys: partition] { return relay.cancel(ticket: ticket) }
        context.post(.cancelWait(partition, ticket: ticket), to: context.settings.hub.map.shard(of: partition))
    }

    func unblock(_ token: RequestToken, ticket: UInt64, keyPartition: Int, error: [UInt8]) {
        var batch = KeyBatch(kind: .unblock, tickets: [ticket])
        batch.error = error
        execute(token, keyPartition: keyPartition, batch: batch.encoded()[...], isReadOnly: false)
    }

    // MARK: Status

    /// Starts saving each intact local replica. Returns the groups that are being saved.
    func save() -> [GroupID] {
        let replicas = context.replicas.all.filter { $0.keyOwner != nil }
        for replica in replicas where !replica.saver.isSaving && !replica.isFaulty { replica.saver.save() }
        return replicas.filter(\.saver.isSaving).map(\.group)
    }

    /// Entries that local owners have answered before a majority confirmed them.
    var entriesAhead: UInt64 { context.replicas.all.reduce(0) { $0 + ($1.keyOwner?.unconfirmed ?? 0) } }

    /// The number of changes that each local replica has applied.
    var changes: [(group: GroupID, changes: UInt64)] {
        context.replicas.all.compactMap { replica in
            replica.keyOwner.map { (replica.group, $0.state.keyspace.statistics.changes) }
        }
    }

    func ownerships() -> [KeyOwnership] {
        (0..<context.settings.keyPartitions).compactMap { number in
            let partition = partition(ofKeys: number)
            guard let relay = context.relays[keys: partition] else { return nil }
            return KeyOwnership(
                partition: number,
                owner: relay.owner,
                term: relay.ownerTerm,
                replicas: context.control.placement?.replicas[Int(partition.rawValue)] ?? []
            )
        }
    }

    func progress(of number: Int) -> KeyProgress? {
        guard number < context.settings.keyPartitions,
            let replica = context.replicas[GroupID(partition: partition(ofKeys: number))]
        else { return nil }
        var progress = KeyProgress(index: replica.raft.appliedIndex)
        guard replica.isServing, replica.raft.role == .leader else { return progress }
        for peer in replica.raft.status().peers where peer.id != context.settings.node {
            let heard = context.peers.first { $0.id == peer.id }?.lastHeard ?? .zero
            progress.others.append(KeyProgress.Copy(node: peer.id, index: peer.match, silence: context.now - heard))
        }
        return progress
    }
}

/// The owner and replicas of a key partition.
package struct KeyOwnership: Equatable, Sendable {
    /// Counted from 0.
    package var partition: Int
    package var owner: NodeID?
    package var term: Term
    package var replicas: [NodeID]

    package init(partition: Int, owner: NodeID?, term: Term, replicas: [NodeID]) {
        self.partition = partition
        self.owner = owner
        self.term = term
        self.replicas = replicas
    }
}

/// How far the replicas of a key partition are in its log.
package struct KeyProgress: Equatable, Sendable {
    package struct Copy: Equatable, Sendable {
        package var node: NodeID
        package var index: LogIndex
        /// The time since the last message from the node.
        package var silence: Interval
    }

    /// The last entry that this node has applied.
    package var index: LogIndex
    /// The other replicas. Empty unless this node is the owner.
    package var others: [Copy] = []
}
