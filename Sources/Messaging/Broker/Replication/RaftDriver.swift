import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Drives the Raft groups: puts the work of each `Ready` into the outbox, and applies committed entries.
extension Broker {
    func pump(_ replica: Replica) {
        replica.raft.advance(to: now)
        if replica.raft.role == .leader, let owner = replica.owner {
            replica.raft.throttle(context.congestedPeers(of: replica))
            owner.propose()
        }
        if replica.raft.postponeApplying(ofAtLeast: settings.longApplyBytes) { postponedReplicas.append(replica) }
        if pauseIfOverBudget(replica) { context.skippedReplicas.append(replica) }
        while replica.raft.takeReadyIfAny(into: &replica.ready) {
            process(replica)
            if pauseIfOverBudget(replica) { postponedReplicas.append(replica) }
            // A commit makes room for the commands gathered in the meantime.
            if replica.raft.role == .leader { replica.owner?.propose() }
        }
        if replica.group != .control, !replica.isFaulty { replica.saver.consider() }
    }

    /// Returns true if the replica has entries to apply, which now wait for a later turn.
    private func pauseIfOverBudget(_ replica: Replica) -> Bool {
        !hub.budget.allows(.applying) && replica.group != .control && replica.raft.pauseApplying()
    }

    /// True if work waits for `resumeApplying`, which should be called as soon as the outbox has been sent.
    package var hasPostponed: Bool {
        !postponedReplicas.isEmpty || !context.skippedReplicas.isEmpty || !tableBacklogs.isEmpty || hub.budget.needsTurn
    }

    /// Lets the next `settle` apply the entries that have given way to the writes of the last one, and enters a few
    /// changes into a table: not all, because an acknowledgement or a new command should not wait for them.
    /// Call it once per turn, because it renews the budget.
    package func resumeApplying() {
        hub.budget.renewForTurn()
        if !context.skippedReplicas.isEmpty {
            // They go first, so that a busy partition cannot use up every turn's budget.
            for replica in context.skippedReplicas { replica.raft.resumeApplying() }
            context.markedReplicas.insert(contentsOf: context.skippedReplicas, at: 0)
            context.skippedReplicas.removeAll(keepingCapacity: true)
        }
        if let owner = tableBacklogs.popFirst() {
            owner.withState { $0.reduceTableBacklog() }
            if owner.withState({ $0.hasTableBacklog }) { tableBacklogs.append(owner) }
        }
        while let replica = postponedReplicas.popLast() {
            replica.raft.resumeApplying()
            replica.mark()
        }
    }

    private func process(_ replica: Replica) {
        replica.owner?.closeReads()
        if let soft = replica.ready.softState { roleChanged(replica, soft) }
        for message in replica.ready.messages { context.send(.raft(replica.group, message), to: message.to) }

        if replica.ready.mustSync {
            write(replica)
        } else if !replica.ready.messagesAfterAppend.isEmpty {
            deliver(replica.ready.messagesAfterAppend, replica)
        }

        if let descriptor = replica.ready.snapshot {
            replaceState(replica, descriptor)
            replica.raft.onApplied(descriptor.index)
        }
        // A damaged replica applies nothing: the start of its log may be missing, and a snapshot will replace all of
        // it.
        if !replica.ready.committed.isEmpty, !replica.isFaulty { apply(replica.ready.committed, to: replica) }
        replica.owner?.serveReads(replica.ready.readStates)
        for read in replica.ready.logReads { readLog(replica, read) }
        for node in replica.ready.snapshotNeeded { sendSnapshot(of: replica, to: node) }
    }

    // MARK: Appends

    /// Adds the replica's entries and hard state to this turn's write.
    private func write(_ replica: Replica) {
        replica.pendingAppends += 1
        let vote = Replica.Vote(term: replica.raft.term, vote: replica.raft.vote)
        if replica.keyOwner == nil || replica.syncedVote != vote { isAppendKeysOnly = false }
        replica.syncedVote = vote
        items.append(
            StorageRequest.Item(
                group: replica.group,
                hardState: replica.ready.hardState,
                entries: replica.ready.entries
            )
        )
        parts.append(
            PendingAppend.Part(
                replica: replica,
                term: replica.raft.term,
                index: replica.ready.entries.last?.index ?? replica.raft.lastIndex,
                messages: replica.ready.messagesAfterAppend
            )
        )
    }

    /// Sends messages of a group. Messages to this node itself, such as a candidate's own vote, are stepped at once.
    private func deliver(_ messages: [RaftMessage], _ replica: Replica) {
        for message in messages {
            if message.to == settings.node {
                replica.raft.step(message)
                replica.mark()
            } else {
                outbox.peers.append(Envelope(message.to, .raft(replica.group, message)))
            }
        }
    }

    /// Everything that was appended up to `ticket` is as durable as the log's sync policy demands.
    package func onDurable(ticket: UInt64) {
        while let first = pendingAppends.first, first.ticket <= ticket {
            pendingAppends.removeFirst()
            for part in first.parts {
                part.replica.pendingAppends -= 1
                part.replica.raft.onAppended(term: part.term, index: part.index)
                part.replica.keyOwner?.runAhead(written: part.index)
                deliver(part.messages, part.replica)
                part.replica.receiver.installWhenQuiet()
                part.replica.mark()
            }
        }
    }

    // MARK: Leadership

    private func roleChanged(_ replica: Replica, _ soft: SoftState) {
        if replica.group == .control {
            outbox.events.append(.controlLeader(soft.leader, term: soft.term))
            controlRoleChanged(replica)
        }
        if soft.leader != nil { replica.hasHadLeader = true }
        if soft.leader == nil, replica.leaderLostAt == nil { replica.leaderLostAt = now }
        if let leader = soft.leader, leader != settings.node, replica.raft.role != .leader {
            replica.leaderLostAt = nil
        }
        if soft.role == .leader { memberships.beganToLead(replica) } else { replica.sender.endAll() }
        guard let owner = replica.owner else { return }
        if soft.role == .leader, settings.planted == .serveBeforeNoop { beginServing(replica, owner) }
        guard owner.isServing, soft.role != .leader || soft.term != owner.term else { return }
        // The relay goes first, so that it keeps the commands that this owner can no longer answer for the next owner.
        context.relays[owner.partition]?.endOwnership()
        owner.end()
        outbox.events.append(.lostOwnership(owner.partition, term: owner.term, newOwner: soft.leader))
    }

    /// Starts to serve a partition. Called when the leader has applied the first entry of its own term.
    private func beginServing(_ replica: Replica, _ owner: Owner) {
        guard knowsTime(for: owner) else {
            replica.awaitsTimeIn = replica.raft.term
            return
        }
        replica.awaitsTimeIn = 0
        guard owner.begin() else { return }
        let relay = context.relays[owner.partition]
        memberships.beganToServe(replica)
        leaderships.gained(replica, isNew: replica.leaderLostAt == nil || relay?.claimant != settings.node)
        let silence = replica.leaderLostAt.map { now - $0 }
        replica.campaignAt = nil
        replica.leaderLostAt = nil
        if replica.raft.leadsInDoubt { takenInDoubt.append((owner.partition, now)) }
        counters.ownershipsWon += 1
        outbox.events.append(.becameOwner(owner.partition, term: owner.term, silence: silence))
        context.broadcast(.owners([.init(partition: owner.partition, term: owner.term)]))
        copies.beganToServe(replica)
        relay?.note(settings.node, term: owner.term)
    }

    /// Runs on every tick, about every 10 ms.
    func housekeep(_ replica: Replica) {
        replica.sender.tick()
        replica.receiver.tick()
        guard let owner = replica.owner else { return }
        replica.watchReplay()
        if replica.awaitsTimeIn == replica.raft.term, replica.raft.role == .leader, knowsTime(for: owner) {
            beginServing(replica, owner)
        }
        owner.housekeep()
        if owner.hasQueued || replica.raft.isThrottled { replica.mark() }
        if let rooms = replica.roomOwner, rooms.withState({ $0.hasTableBacklog }),
            !tableBacklogs.contains(where: { $0 === rooms })
        {
            tableBacklogs.append(rooms)
        }
    }

    // MARK: Apply

    /// Applies committed entries, up to one that is slow. Raft hands out no more until all of them are applied.
    private func apply(_ entries: [Entry], to replica: Replica) {
        let keys = replica.keyOwner
        var count = 0
        for entry in entries {
            if let keys, !keys.admit(entry) { break }
            do throws(DecodeError) {
                try apply(entry, to: replica)
            } catch {
                return replica.fail(at: entry.index, "\(entry.kind): \(error)")
            }
            replica.saver.noteApplied(bytes: entry.data.count)
            count += 1
        }
        if count > 0 { applied(upTo: entries[count - 1], replica) }
        guard let keys, count < entries.count else { return }
        keys.slow.entries = Array(entries[count...])
        if !keys.slow.isBusy { keys.begin(slow: .committed(keys.slow.entries.removeFirst())) }
    }

    private func applied(upTo last: Entry, _ replica: Replica) {
        replica.raft.onApplied(last.index)
        guard let owner = replica.owner else { return }
        let isAnswered = owner.answersEarly
        if !owner.isServing, last.term == replica.raft.term, replica.raft.role == .leader {
            beginServing(replica, owner)
        }
        if owner.isServing, !isAnswered { owner.tellEffects() }
        replica.roomOwner?.effects.removeAll(keepingCapacity: true)
        replica.keyOwner?.effects.removeAll(keepingCapacity: true)
    }

    /// The answer to `.runSlowCommand`. Quick reads go next, and slow reads and entries take turns, so that whoever
    /// repeats a slow command does not keep the partition for itself.
    package func onSlowCommandDone(_ command: SlowCommand) {
        guard let replica = context.replicas[command.group], let keys = replica.keyOwner, keys.slow.running === command
        else { return outbox.storage.append(.free(Garbage(command.takeState()))) }
        if keys.adopt(command) {
            if let failure = command.failure {
                return replica.fail(at: keys.withKeys { $0.applied }, "command: \(failure)")
            }
            keys.answer(command)
            if case .committed(let entry) = command.work {
                replica.saver.noteApplied(bytes: entry.data.count)
                applied(upTo: entry, replica)
            }
        }
        keys.serveQuickReads()
        var entries: [Entry] = []
        swap(&entries, &keys.slow.entries)
        if !replica.isFaulty { apply(entries, to: replica) }
        keys.runAhead()
        keys.beginSlowRead()
        replica.mark()
    }

    private func apply(_ entry: Entry, to replica: Replica) throws(DecodeError) {
        switch entry.kind {
        case .noop:
            replica.skip(to: entry.index)
            if !entry.data.isEmpty { passMark(entry, replica) }
        case .membership:
            replica.skip(to: entry.index)
            _ = try replica.raft.applyMembership(entry.data)
            memberships.applied(replica)
        case .command:
            switch replica.kind {
            case .control: try applyControl(entry)
            case .rooms(let owner):
                let before = owner.effects.count + owner.withState { $0.roomVisits }
                try owner.state.apply(index: entry.index, data: entry.data, into: &owner.effects)
                let steps = owner.effects.count + owner.withState { $0.roomVisits } - before
                hub.budget.spend(steps + WorkBudget.units(bytes: entry.data.count), on: .applying)
            case .keys(let owner):
                let before = owner.withState { $0.keyspace.version }
                try owner.apply(entry)
                // The version counts changes, expired keys among them. It jumps when a new owner takes over.
                let changes = UInt16(clamping: owner.withState { $0.keyspace.version } &- before)
                hub.budget.spend(Int(changes) / 4, on: .applying)
            }
        }
    }

    // MARK: Log reads

    private func readLog(_ replica: Replica, _ read: LogRead) {
        context.read(replica, from: read.from, upTo: replica.raft.lastIndex, maxBytes: read.maxBytes) { entries in
            replica.raft.onEntriesRead(read, entries: entries ?? [])
            replica.mark()
        }
    }

    /// The answer to `.read`. `entries` is empty if the log no longer reaches back that far, and nil if the disk
    /// failed.
    package func onEntriesRead(token: UInt64, _ entries: [Entry]?) {
        guard let reading = context.takeRead(token) else { return assertionFailure("nobody asked for these entries") }
        if entries == nil { becameDamaged(reading.replica) }
        reading.then(entries)
    }

    /// Part of the replica's log is unreadable on disk, or the replica differs from a majority. Another one takes over
    /// the leadership and replaces this one with a snapshot. With one or two voters, a majority needs this replica, so
    /// it carries on with what it has.
    func becameDamaged(_ replica: Replica) {
        guard !replica.isFaulty, replica.raft.membership.voters.count > 2 else { return }
        replica.isFaulty = true
        replica.raft.markFaulty()
        outbox.events.append(.replicaFaulty(replica.group))
        replica.mark()
    }

    /// Entries up to `upTo` are in segments and may be evicted from memory.
    package func onFlushed(group: GroupID, upTo: LogIndex) {
        guard let replica = context.replicas[group] else { return }
        replica.raft.evictEntries(upTo: min(upTo, replica.raft.appliedIndex))
    }

    // MARK: Comparing replicas

    /// The leader compares the replicas at this entry.
    private func passMark(_ entry: Entry, _ replica: Replica) {
        // After a start, marks are passed again that nobody waits for. The leader is not known yet then.
        guard let leader = replica.raft.leader, entry.term == replica.raft.term else { return }
        let from = entry.data.withUnsafeBytes { bytes in
            var reader = ByteReader(bytes)
            return try? reader.readVarint()
        }
        if let from { digests.begin(replica, at: entry.index, from: from, for: leader) }
    }

    func answerDigestRequest(_ group: GroupID, at index: LogIndex, from: LogIndex, for leader: NodeID) {
        guard let replica = context.replicas[group], !replica.isFaulty else { return }
        if replica.raft.appliedIndex == index { return digests.begin(replica, at: index, from: from, for: leader) }
        let nothing = ReplicaDigest(group: group, index: 0, state: 0, first: 0, log: LogDigest(firstBlock: 0))
        context.send(.digest(nothing), to: leader)
    }

    package func onStateDigested(group: GroupID, index: LogIndex, _ digest: UInt64) {
        digests.digested(group, at: index, digest)
    }

    // MARK: Snapshots

    /// - Parameter bytes: the size of the encoded state, or nil if it was not saved.
    package func onSnapshotSaved(group: GroupID, index: LogIndex, bytes: Int?) {
        context.replicas[group]?.saver.saved(index, bytes: bytes)
    }

    func sendSnapshot(of replica: Replica, to node: NodeID) {
        replica.sender.begin(to: node) {
            guard let state = replica.snapshot, let applied = replica.applied else {
                return (.encoded(control.encodeSnapshot()), replica.raft.appliedIndex)
            }
            return (.state(state), applied)
        }
    }

    package func onStateEncoded(group: GroupID, index: LogIndex, _ bytes: [UInt8]) {
        context.replicas[group]?.sender.encoded(bytes, at: index)
    }

    /// A damaged replica asks for a snapshot. It will lose the entries that it has acknowledged, so these
    /// acknowledgements no longer count, and the snapshot must include everything that was committed with their help.
    func receiveSnapshotRequest(_ group: GroupID, from node: NodeID) {
        guard let replica = context.replicas[group], replica.raft.role == .leader,
            replica.raft.membership.members.contains(node)
        else { return }
        if !replica.sender.isSending(to: node) { replica.raft.onPeerDamaged(node) }
        guard replica.sender.mayRepair(node) else { return }
        sendSnapshot(of: replica, to: node)
    }

    package func onSnapshotInstalled(group: GroupID, index: LogIndex, succeeded: Bool) {
        guard let replica = context.replicas[group],
            let bytes = replica.receiver.installed(index, succeeded: succeeded)
        else { return }
        guard let partition = group.partition else {
            do throws(DecodeError) {
                return adopt(.control(try ControlState(snapshot: bytes)), replica, index)
            } catch {
                return replica.fail(at: index, "snapshot: \(error)")
            }
        }
        replica.saver.incomingBytes = bytes.count
        let settings = settings
        outbox.storage.append(
            .decodeState(group: group, index: index) {
                Result { () throws(DecodeError) in try settings.stateMachine(of: partition, snapshot: bytes) }
            }
        )
    }

    package func onStateDecoded(group: GroupID, index: LogIndex, _ state: Result<SnapshotState, DecodeError>) {
        guard let replica = context.replicas[group] else { return }
        switch state {
        case .success(let state): adopt(.partition(state), replica, index)
        case .failure(let error): replica.fail(at: index, "snapshot: \(error)")
        }
    }

    private func adopt(_ state: Replica.Installed, _ replica: Replica, _ index: LogIndex) {
        guard let transfer = replica.receiver.decoded(index) else { return }
        var starts: [TermStart] = []
        for entry in transfer.entries where starts.last?.term != entry.term {
            starts.append(TermStart(index: entry.index, term: entry.term))
        }
        if starts.isEmpty { starts = [TermStart(index: index, term: transfer.descriptor.term)] }
        replica.installed = state
        if replica.isFaulty {
            rebuild(replica, transfer, starts)
        } else if !replica.raft.restoreSnapshot(
            transfer.descriptor,
            firstRetained: transfer.firstEntry,
            termStarts: starts
        ) {
            replica.installed = nil
        }
        replica.mark()
    }

    /// A damaged replica drops its whole log. It keeps only its term and vote, which are intact.
    private func rebuild(_ replica: Replica, _ transfer: SnapshotReceiver.Transfer, _ starts: [TermStart]) {
        var restored = RestoredReplica()
        let status = replica.raft.status()
        restored.hardState = HardState(term: status.term, vote: status.vote, commit: transfer.descriptor.index)
        restored.snapshot = transfer.descriptor
        restored.firstIndex = transfer.firstEntry
        restored.lastIndex = transfer.descriptor.index
        restored.termStarts = starts
        replica.raft = RaftNode(
            id: settings.node,
            group: replica.group,
            membership: transfer.descriptor.membership,
            restored: restored,
            // See `SnapshotSender.mayRepair`.
            mayLackEnd: context.doubt == .all && transfer.descriptor.term < status.term,
            settings: settings.raft(of: replica.group),
            seed: context.random.next()
        )
        replaceState(replica, transfer.descriptor)
        filled(bytes: transfer.byteCount)
    }

    private func replaceState(_ replica: Replica, _ descriptor: SnapshotDescriptor) {
        guard let state = replica.installed else {
            return replica.fail(at: descriptor.index, "a snapshot was accepted that was never installed")
        }
        replica.installed = nil
        switch state {
        case .partition(let state): replica.replaceState(state)
        case .control(let state):
            control = state
            controlChanged()
        }
        replica.saver.noteReplaced(at: descriptor.index)
        replica.digestIndex = nil
        replica.isFaulty = false
        counters.snapshotsInstalled += 1
        outbox.events.append(.snapshotInstalled(replica.group, index: descriptor.index))
    }
}
