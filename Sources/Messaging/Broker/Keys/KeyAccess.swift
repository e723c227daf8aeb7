import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft

/// The shim's access to key partitions: commands, reads and status.
extension Broker {
    private func partition(ofKeys number: Int) -> PartitionID { PartitionID(UInt32(settings.partitions + number)) }

    package var keyPartitions: Int { settings.keyPartitions }

    /// Runs a unit in a key partition. The answer arrives as `.keys`.
    package func execute(_ token: RequestToken, keyPartition: Int, batch: [UInt8], isReadOnly: Bool) {
        guard keyPartition >= 0, keyPartition < settings.keyPartitions else {
            hub.receive(.keys(token, .failure(.noQuorum)))
            return
        }
        guard batch.count <= KeyBatch.byteLimit else {
            hub.receive(.keys(token, .failure(.tooLong)))
            return
        }
        let partition = partition(ofKeys: keyPartition)
        let (hub, home) = (settings.shard, shard(of: partition))
        let deadline = now + settings.requestTimeout
        switch (isReadOnly, home == hub) {
        case (true, true): readKeys(partition, batch[...], hub: hub, token: token)
        case (true, false): context.post(.keyRead(hub: hub, token, partition, batch: batch[...]), to: home)
        case (false, true):
            context.relays[keys: partition]?.execute(batch[...], hub: hub, token: token, deadline: deadline)
        case (false, false):
            context.post(.keyBatch(hub: hub, token, partition, batch: batch[...], deadline: deadline), to: home)
        }
    }

    /// If the owner is on this node, the read goes straight to it. It cannot get lost, so the relay need not keep it.
    func readKeys(_ partition: PartitionID, _ batch: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        guard let relay = context.relays[keys: partition] else {
            return assertionFailure("another shard has this partition, or none")
        }
        guard relay.owner == settings.node, let owner = keyOwner(partition) else {
            return relay.read(batch, hub: hub, token: token)
        }
        let deadline = now + settings.requestTimeout
        owner.take(KeyOwner.Read(asker: .hub(hub, token), deadline: deadline, relay: relay.id, batch: batch))
    }

    /// Runs a read-only unit at once if this shard owns the keys and no other node can have taken them over. Returns
    /// nil otherwise; the caller then uses `execute`.
    package func read(keyPartition: Int, batch: [UInt8]) -> KeyOutcome? {
        let partition = partition(ofKeys: keyPartition)
        guard keyPartition < settings.keyPartitions, let relay = context.relays[keys: partition],
            relay.owner == settings.node, let owner = keyOwner(partition)
        else { return nil }
        return owner.readAtOnce(batch, from: relay.id, clock: directLog)
    }

    /// Writes and runs a unit at once if this shard owns the keys, no other node has a copy of them, and nothing else
    /// is under way. Returns nil otherwise; the caller then uses `execute`.
    package func write(keyPartition: Int, batch: [UInt8]) -> KeyOutcome? {
        guard let log = directLog, let time = log.timeIfFree() else { return nil }
        let partition = partition(ofKeys: keyPartition)
        guard keyPartition < settings.keyPartitions, batch.count <= KeyBatch.byteLimit,
            let relay = context.relays[keys: partition], relay.owner == settings.node,
            let owner = keyOwner(partition), relay.refusal(ofBatch: batch[...]) == nil
        else { return nil }
        advance(now: time.now, wall: time.wall)
        return owner.writeAlone(batch, from: relay, to: log)
    }

    /// Returns a ticket for a unit whose last command may block. It is unique in the node and identifies the hub.
    package func nextTicket() -> UInt64 {
        lastTicket += 1
        return lastTicket * UInt64(ShardSet.capacity) + UInt64(settings.shard)
    }

    /// Begins or ends to report changed keys to this shard's clients (`keysChanged`). Reads that follow see at least
    /// the state from which on changes are reported. Only used from feature level 2 on.
    package func trackKeys(_ isOn: Bool) {
        for number in 0..<settings.keyPartitions {
            let partition = partition(ofKeys: number)
            let home = shard(of: partition)
            if home == settings.shard {
                context.relays[keys: partition]?.track(hub: settings.shard, isOn)
            } else {
                context.post(.trackKeys(hub: settings.shard, partition, isOn: isOn), to: home)
            }
        }
    }

    package func cancel(ticket: UInt64, keyPartition: Int) {
        let partition = partition(ofKeys: keyPartition)
        // Takes the same way as units, so that no later push overtakes it.
        if let relay = context.relays[keys: partition] { return relay.cancel(ticket: ticket) }
        context.post(.cancelWait(partition, ticket: ticket), to: shard(of: partition))
    }

    package func unblock(_ token: RequestToken, ticket: UInt64, keyPartition: Int, error: [UInt8]) {
        var batch = KeyBatch(kind: .unblock, tickets: [ticket])
        batch.error = error
        execute(token, keyPartition: keyPartition, batch: batch.encoded(), isReadOnly: false)
    }

    // MARK: Status

    /// The feature level that the cluster has agreed on. It never falls, so the last known one counts until the control
    /// group's log has been read again. Otherwise a node that has just started would refuse scripts for a moment.
    package var featureLevel: UInt16 { max(context.control.featureLevel, context.settings.agreedFeatureLevel) }

    /// Entries that this node has answered before a majority confirmed them.
    package var keyEntriesAhead: UInt64 { context.replicas.all.reduce(0) { $0 + ($1.keyOwner?.unconfirmed ?? 0) } }

    /// Saves the key partitions of this shard even if no snapshot is due. Returns the groups that are being saved.
    package func saveKeys() -> [GroupID] {
        let copies = context.replicas.all.filter { $0.keyOwner != nil }
        for replica in copies where !replica.saver.isSaving && !replica.isFaulty { replica.saver.save() }
        return copies.filter(\.saver.isSaving).map(\.group)
    }

    /// The owners of this shard's key partitions, as far as this node knows.
    package func keyOwnerships() -> [KeyOwnership] {
        (0..<settings.keyPartitions).compactMap { number in
            let partition = partition(ofKeys: number)
            guard let relay = context.relays[keys: partition] else { return nil }
            return KeyOwnership(
                partition: number,
                owner: relay.owner,
                term: relay.ownerTerm,
                replicas: placement?.replicas[Int(partition.rawValue)] ?? []
            )
        }
    }

    /// The number of changes that each local replica of a key partition has applied since this node started.
    package var keyChanges: [(group: GroupID, changes: UInt64)] {
        context.replicas.all.compactMap { replica in
            replica.keyOwner.map { (replica.group, $0.state.keyspace.statistics.changes) }
        }
    }

    /// Returns how far the replicas of a key partition have got, as far as this node knows.
    package func keyProgress(_ number: Int) -> KeyProgress? {
        guard number < settings.keyPartitions,
            let replica = context.replicas[GroupID(partition: partition(ofKeys: number))]
        else { return nil }
        var progress = KeyProgress(index: replica.raft.appliedIndex)
        guard replica.isServing, replica.raft.role == .leader else { return progress }
        for peer in replica.raft.status().peers where peer.id != settings.node {
            let heard = peers.first { $0.id == peer.id }?.lastHeard ?? .zero
            progress.others.append(KeyProgress.Copy(node: peer.id, index: peer.match, silence: now - heard))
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
