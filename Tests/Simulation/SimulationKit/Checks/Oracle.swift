import Broker
import Keys
import LogStorage
import Placement
import Primitives
import Raft
import Rooms

/// Observes all nodes, and checks the consensus invariants that need no client history.
///
/// An index and a term identify the same entry everywhere. A term has one leader. Committed entries never change, and
/// are the same on all replicas. A leader commits only by counting entries of its own term. Durable writes survive a
/// restart. Equal applied indices mean equal states.
final class Oracle {
    struct EntryKey: Hashable {
        var index: LogIndex
        var term: Term
    }
    struct Leadership: Hashable {
        var group: GroupID
        var term: Term
    }

    /// A group's committed log, and the state that results from applying it.
    struct Reference {
        var log: [Entry] = []
        /// After each entry: the state's time, and whether the partition writes its own log.
        var moments: [(time: Timestamp, isActive: Bool)] = []
        var state: PartitionState?
        var keys: KeyPartition?

        var copy: CopyState { state?.copy ?? keys?.copy ?? CopyState() }

        init(group: Int, partitions: Int) {
            guard group > 0 else { return }
            let partition = PartitionID(UInt32(group - 1))
            if group > partitions {
                keys = KeyPartition(partition: partition)
            } else {
                state = PartitionState(partition: partition)
            }
        }

        /// Returns the entry's effects on rooms.
        mutating func append(_ entry: Entry) throws -> [PartitionState.Effect] {
            log.append(entry)
            var (effects, keyEffects): ([PartitionState.Effect], [KeyPartition.Effect]) = ([], [])
            if case .command = entry.kind {
                try state?.apply(index: entry.index, data: entry.data, into: &effects)
                try keys?.apply(index: entry.index, data: entry.data, into: &keyEffects)
            } else {
                state?.skip(to: entry.index)
                keys?.skip(to: entry.index)
            }
            moments.append((state?.now ?? keys?.now ?? 0, copy.mode == .active))
            return effects
        }
    }

    /// What a node's disk has reported as durable for one group.
    struct Promise {
        var term: Term = 0
        var vote: NodeID?
        /// Terms of entries from 1 on; 0 for those that a snapshot covers.
        var terms: [Term] = []
        /// The first index of each write that was handed out and is not durable yet, oldest first; `.max` for none.
        var pending: [LogIndex] = []
    }

    private unowned let cluster: SimulatedCluster
    private var known: [[EntryKey: Entry]]
    private(set) var references: [Reference]
    private var leaders: [Leadership: NodeID] = [:]
    private var leaderTerms: [Term]
    /// By node and group.
    private var promises: [[Promise]]
    private var examined: [[LogIndex]]
    private var digests: [[LogIndex: UInt64]]
    private(set) var owners: [NodeID?]
    /// How often each partition changed its owner.
    private(set) var ownerChanges: [Int]
    /// A majority was restored, so a group may replace the end of its committed log.
    private(set) var mayRewind = false
    /// Not with a second region, which relies on terms to tell whether its copy is still valid.
    private var mayReuseTerms: Bool { mayRewind && !cluster.scenario.has(.standby) }

    init(_ cluster: SimulatedCluster) {
        self.cluster = cluster
        let (all, nodes) = (cluster.swarm.allPartitions, cluster.nodes.count)
        let groups = all + 1
        known = Array(repeating: [:], count: groups)
        references = (0..<groups).map { Reference(group: $0, partitions: cluster.swarm.partitions) }
        leaderTerms = Array(repeating: 0, count: groups)
        promises = Array(repeating: Array(repeating: Promise(), count: groups), count: nodes)
        examined = Array(repeating: Array(repeating: 0, count: groups), count: nodes)
        digests = Array(repeating: [:], count: groups)
        owners = Array(repeating: nil, count: all)
        ownerChanges = Array(repeating: 0, count: all)
    }

    // MARK: Entries

    /// Log matching: an index and a term name one entry.
    func handedOut(_ item: LogItem, _ node: SimulatedNode) {
        let group = Int(item.group.rawValue)
        for entry in item.entries {
            let key = EntryKey(index: entry.index, term: entry.term)
            if let same = known[group].updateValue(entry, forKey: key), same != entry {
                guard mayReuseTerms else {
                    return cluster.fail("group \(item.group): two entries \(entry.index) of term \(entry.term)")
                }
                if references[group].log.dropFirst(Int(entry.index) - 1).first == same {
                    rewind(group, to: entry.index)
                }
            }
            // A deposed leader may write at an index that others have committed, but never at one that it knows to be
            // committed.
            if entry.index <= examined[node.index][group] {
                cluster.fail(
                    "node \(node.id) writes entry \(entry.index) of \(item.group), which it knows to be committed"
                )
            }
        }
        promises[node.index][group].pending.append(item.entries.first?.index ?? .max)
        // From here on either the old or the new entries may be found after a crash.
        if let first = item.entries.first?.index, LogIndex(promises[node.index][group].terms.count) >= first {
            promises[node.index][group].terms.removeLast(promises[node.index][group].terms.count - Int(first) + 1)
        }
    }

    /// Checks that entries read from disk match what was written.
    func check(_ entries: [Entry], of group: GroupID, at node: SimulatedNode) {
        for entry in entries {
            let key = EntryKey(index: entry.index, term: entry.term)
            if known[Int(group.rawValue)][key] != entry {
                cluster.fail(
                    "node \(node.id), \(group): entry \(entry.index) of term \(entry.term) differs from the original"
                )
            }
        }
    }

    // MARK: Disks

    func becameDurable(_ item: LogItem, _ node: SimulatedNode) {
        let group = Int(item.group.rawValue)
        if let state = item.hardState {
            promises[node.index][group].term = state.term
            promises[node.index][group].vote = state.vote
        }
        if !promises[node.index][group].pending.isEmpty { promises[node.index][group].pending.removeFirst() }
        // A later write, handed out already, may replace some of these.
        let limit = promises[node.index][group].pending.min() ?? .max
        for entry in item.entries where entry.index < limit {
            let count = promises[node.index][group].terms.count
            if Int(entry.index) == count + 1 { promises[node.index][group].terms.append(entry.term) }
        }
    }

    func installed(_ group: GroupID, _ index: LogIndex, _ node: SimulatedNode) {
        promises[node.index][Int(group.rawValue)].terms = Array(repeating: 0, count: Int(index))
        examined[node.index][Int(group.rawValue)] = 0
    }

    func discarded(_ group: GroupID, _ node: SimulatedNode) {
        promises[node.index][Int(group.rawValue)].terms = []
        promises[node.index][Int(group.rawValue)].pending = []
        examined[node.index][Int(group.rawValue)] = 0
    }

    func checkRecovery(_ node: SimulatedNode, _ recovery: Recovery) {
        for group in promises[node.index].indices {
            let promise = promises[node.index][group]
            examined[node.index][group] = 0
            promises[node.index][group].pending = []
            let id = GroupID(rawValue: UInt32(group))
            let restored = recovery.replicas.first { $0.group == id }?.replica ?? RestoredReplica()
            if !restored.isFaulty { check(restored.entries, of: id, at: node) }
            if restored.isFaulty || node.wasTampered {
                promises[node.index][group] = Promise()
                continue
            }
            let state = restored.hardState
            if state.term < promise.term
                || (state.term == promise.term && promise.vote != nil && state.vote != promise.vote)
            {
                cluster.fail(
                    """
                    node \(node.id), \(id): restarted in term \(state.term) \
                    with vote \(String(describing: state.vote)), \
                    durable were term \(promise.term) and vote \(String(describing: promise.vote))
                    """
                )
            }
            let raft = RaftNode(
                id: node.id,
                group: id,
                membership: Membership(voters: [node.id]),
                restored: restored,
                settings: RaftSettings(),
                seed: 0
            )
            for (row, term) in promise.terms.enumerated() where term != 0 {
                let index = LogIndex(row + 1)
                if index < raft.firstIndex { continue }
                if raft.term(at: index) != term {
                    cluster.fail(
                        """
                        node \(node.id), \(id): entry \(index) of term \(term) was durable and is not there after the \
                        restart (\(raft.firstIndex)...\(raft.lastIndex))
                        """
                    )
                    break
                }
            }
        }
    }

    // MARK: Leaders and commitment

    func observe(_ message: RaftMessage, of group: GroupID, from node: SimulatedNode) {
        switch message.body {
        case .append, .heartbeat, .snapshot: break
        default: return
        }
        let key = Leadership(group: group, term: message.term)
        if let leader = leaders[key] {
            if leader != node.id {
                cluster.fail("group \(group), term \(message.term): \(leader) and \(node.id) both lead")
            }
        } else {
            leaders[key] = node.id
            let row = Int(group.rawValue)
            leaderTerms[row] = max(leaderTerms[row], message.term)
        }
        if case .append(let request) = message.body,
            request.commit > LogIndex(references[Int(group.rawValue)].log.count)
        {
            examine(node, group)
        }
    }

    /// Every voter set in which the group's next leader may need a majority: the current one, the previous one (some
    /// nodes may not know that the change is complete), and those of uncommitted changes.
    func voters(of id: GroupID, from genesis: [NodeID]) -> [[NodeID]] {
        let group = Int(id.rawValue)
        var before = Membership(voters: genesis)
        var current = before
        for entry in references[group].log {
            guard let next = change(entry)?.applied(to: current) else { continue }
            before = current
            current = next
        }
        var lists = [before.voters, before.outgoing, current.voters, current.outgoing]
        for (key, entry) in known[group] where key.index > LogIndex(references[group].log.count) {
            if case .enterJoint(let voters, _)? = change(entry) { lists.append(voters) }
        }
        return lists.filter { !$0.isEmpty }
    }

    private func change(_ entry: Entry) -> MembershipChange? {
        guard entry.kind == .membership else { return nil }
        return try? MembershipChange(decoding: entry.data)
    }

    func leadsStaleGroup(_ node: SimulatedNode) -> Bool {
        for group in leaderTerms.indices {
            let id = GroupID(rawValue: UInt32(group))
            if let raft = node.broker(of: id).raftNode(id), raft.role == .leader, raft.term < leaderTerms[group] {
                return true
            }
        }
        return false
    }

    /// Records and checks the entries that the node's replicas consider committed.
    func examine(_ node: SimulatedNode) {
        guard node.isRunning else { return }
        for group in references.indices { examine(node, GroupID(rawValue: UInt32(group))) }
    }

    func examine(_ node: SimulatedNode, _ id: GroupID) {
        let group = Int(id.rawValue)
        // Ignore a damaged replica until it is replaced.
        guard let raft = node.broker(of: id).raftNode(id), !raft.isFaulty else { return }
        let commit = raft.commitIndex
        guard commit > examined[node.index][group] else { return }
        var index = max(examined[node.index][group] + 1, raft.firstIndex)
        examined[node.index][group] = commit
        let count = LogIndex(references[group].log.count)
        if raft.role == .leader, commit > count, raft.term(at: commit) != raft.term {
            cluster.fail(
                """
                group \(id): \(node.id) leads term \(raft.term) and commits up to \(commit), an entry of term \
                \(raft.term(at: commit) ?? 0): entries of earlier terms must not be counted
                """
            )
        }
        while index <= commit {
            defer { index += 1 }
            let term = raft.term(at: index) ?? 0
            if mayRewind, references[group].log.dropFirst(Int(index) - 1).first?.term != term {
                rewind(group, to: index)
            }
            let length = LogIndex(references[group].log.count)
            if index <= length {
                if references[group].log[Int(index) - 1].term != term {
                    cluster.fail(
                        """
                        group \(id): entry \(index) was committed in term \
                        \(references[group].log[Int(index) - 1].term), \
                        for \(node.id) it is of term \(term)
                        """
                    )
                    return
                }
            } else if index == length + 1, let entry = known[group][EntryKey(index: index, term: term)] {
                commitReference(entry, group)
            } else {
                cluster.fail("group \(id): \(node.id) has committed \(index) of term \(term), which nobody wrote")
                return
            }
        }
    }

    private func commitReference(_ entry: Entry, _ group: Int) {
        let copy = references[group].copy
        let edits = cluster.simulation.edits
        let before = edits.status(of: references[group].state)
        do {
            let effects = try references[group].append(entry)
            for effect in effects {
                cluster.simulation.messages.take(effect)
                cluster.simulation.sidebar.take(effect)
            }
            if let before, let after = edits.status(of: references[group].state) {
                edits.take(effects, from: before, to: after)
            }
        } catch {
            cluster.fail("group \(group), entry \(entry.index): \(error)")
        }
        cluster.simulation.regions?.committed(entry, to: group, after: copy, in: cluster)
    }

    func allowRewind() {
        mayRewind = true
        if mayReuseTerms { leaders = [:] }
    }

    /// Forgets the committed entries from `index` on.
    private func rewind(_ group: Int, to index: LogIndex) {
        guard index <= references[group].log.count else { return }
        cluster.log { "group \(group) has lost its entries from \(index) on" }
        let kept = references[group].log.prefix(Int(index) - 1)
        references[group] = Reference(group: group, partitions: cluster.swarm.partitions)
        for entry in kept { _ = try? references[group].append(entry) }
        digests[group] = digests[group].filter { $0.key < index }
    }

    // MARK: States

    func becameOwner(_ node: SimulatedNode, _ partition: PartitionID, _ term: Term) {
        let row = Int(partition.rawValue)
        if let before = owners[row], before != node.id {
            ownerChanges[row] += 1
            cluster.sometimes.note(.ownerChanged)
            if cluster.simulation.clients.contains(where: { ($0 as? Publisher)?.isWaiting(for: partition) == true }) {
                cluster.sometimes.note(.ownerChangedInFlight)
            }
            let preferred = node.brokers[0].placement?.replicas[row].first
            if preferred == node.id { cluster.sometimes.note(.leadershipReturned) }
        }
        owners[row] = node.id
        if row == cluster.swarm.partitions, !mayRewind { checkLeasesHaveEnded(in: partition, before: term) }
    }

    /// A client would rarely ask at the right moment, so this asks every earlier leader of the keys.
    private func checkLeasesHaveEnded(in partition: PartitionID, before term: Term) {
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [Array("GET".utf8), Array("probe".utf8)])]
        for node in cluster.nodes where node.isRunning {
            guard let raft = node.raft(of: partition), raft.role == .leader, raft.term < term,
                node.broker(of: GroupID(partition: partition)).read(keyPartition: 0, batch: batch.encoded()) != nil
            else { continue }
            cluster.fail("node \(node.id) answers reads in term \(raft.term), although term \(term) has an owner")
        }
    }

    /// Now and then compares a replica's state with the others' at the same index.
    func sample(_ node: SimulatedNode) {
        guard cluster.sampleRandom.chance(1, in: 8) else { return }
        let partition = PartitionID(UInt32(cluster.sampleRandom.below(UInt64(owners.count))))
        // A faulty replica is not examined, so it may have applied a new history that the reference still lacks.
        if !mayRewind || node.raft(of: partition)?.isFaulty != true { compare(node, partition) }
    }

    func compare(_ node: SimulatedNode, _ partition: PartitionID) {
        let id = GroupID(partition: partition)
        let group = Int(id.rawValue)
        let applied: LogIndex
        let digest: UInt64
        var reference: UInt64?
        if let state = node.broker(of: id).partitionState(partition), state.applied > 0 {
            applied = state.applied
            digest = state.digest
            if references[group].state?.applied == applied { reference = references[group].state?.digest }
        } else if let keys = node.broker(of: id).keyPartition(partition), keys.applied > 0 {
            applied = keys.applied
            digest = UInt64(CRC32C.checksum(keys.encodeSnapshot()))
            if references[group].keys?.applied == applied {
                reference = references[group].keys.map { UInt64(CRC32C.checksum($0.encodeSnapshot())) }
            }
        } else {
            return
        }
        if let other = digests[group][applied] {
            if other != digest {
                cluster.fail("group \(id): \(node.id)'s state at \(applied) differs from another replica's")
            }
        } else {
            digests[group][applied] = digest
        }
        if let reference, reference != digest {
            cluster.fail("group \(id): \(node.id)'s state at \(applied) does not match the log")
        }
    }
}
