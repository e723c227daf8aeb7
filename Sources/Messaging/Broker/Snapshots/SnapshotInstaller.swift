import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Replaces replicas with the snapshots that they have received, and paces the *fills*: the snapshots that new and
/// damaged replicas request.
final class SnapshotInstaller {
    /// From this size on, old keys are dropped before their replacement is decoded.
    private static let droppedKeyBytes = 16 << 20

    /// The number of replicas that are being filled.
    private var fills: ShardCount
    /// When the next fill may start.
    private var nextFill = Instant.zero

    private let context: ShardContext
    private let controlFollower: ControlFollower

    init(_ context: ShardContext, controlFollower: ControlFollower) {
        self.context = context
        self.controlFollower = controlFollower
        fills = ShardCount(partOf: context.settings.nodeSyncs)
    }

    // MARK: Pacing

    func recountFills(among replicas: [Replica]) { fills.set(to: replicas.count { $0.receiver.isFilling }) }

    /// Requests a snapshot for a new or damaged replica, if the limits of the shard and the node allow it.
    func fillIfNeeded(_ replica: Replica) {
        // The control group needs no free slot: its state is small, and the node is not ready without it.
        guard replica.group != .control else {
            _ = replica.receiver.ask()
            return
        }
        guard replica.isFaulty, nextFill <= context.now, fills.ofShard < context.settings.parallelSyncs,
            fills.increment(upTo: context.settings.parallelSyncsPerNode)
        else { return }
        if replica.receiver.ask() { nextFill = context.now + context.settings.syncInterval } else { fills.decrement() }
    }

    /// A replica has been filled with `bytes`. A small one has cost little, so the next one need not wait for long.
    private func filled(bytes: Int) {
        let part = max(context.settings.syncBytes / 10, min(bytes, context.settings.syncBytes))
        let pause = context.settings.syncInterval.nanoseconds / UInt64(context.settings.syncBytes) * UInt64(part)
        nextFill = min(nextFill, context.now + Interval(nanoseconds: pause))
    }

    // MARK: Installing

    /// Storage has replaced the replica on disk, or failed to. The state is decoded next.
    func stored(group: GroupID, index: LogIndex, succeeded: Bool) {
        guard let replica = context.replicas[group],
            let bytes = replica.receiver.installed(index, succeeded: succeeded)
        else { return }
        guard let partition = group.partition else {
            do throws(DecodeError) {
                return adopt(.control(try ControlState(snapshot: bytes)), for: replica, at: index)
            } catch {
                return replica.fail(at: index, "snapshot: \(error)")
            }
        }
        replica.saver.incomingBytes = bytes.count
        dropOldKeys(of: replica, partition)
        let settings = context.settings
        context.output.storage.append(
            .decodeState(group: group, index: index) {
                Result { () throws(DecodeError) in try settings.stateMachine(of: partition, snapshot: bytes) }
            }
        )
    }

    /// A node has memory for its keys and their snapshot, but not for the keys that these replace as well. The disk no
    /// longer has the old keys, and the replica takes no messages until it has the new ones.
    private func dropOldKeys(of replica: Replica, _ partition: PartitionID) {
        guard let owner = replica.keyOwner, replica.saver.keyFootprint >= SnapshotInstaller.droppedKeyBytes,
            !owner.slow.isBusy, replica.isFaulty || replica.withRaft({ $0.appliedIndex == $0.commitIndex }),
            let empty = try? context.settings.stateMachine(of: partition, snapshot: nil)
        else { return }
        replica.replaceState(empty)
        replica.awaitsState = true
    }

    func decoded(group: GroupID, index: LogIndex, _ state: Result<SnapshotState, DecodeError>) {
        guard let replica = context.replicas[group] else { return }
        switch state {
        case .success(let state): adopt(.partition(state), for: replica, at: index)
        case .failure(let error): replica.fail(at: index, "snapshot: \(error)")
        }
    }

    private func adopt(_ state: Replica.Installed, for replica: Replica, at index: LogIndex) {
        guard let transfer = replica.receiver.decoded(index) else { return }
        var starts = transfer.termStarts
        if starts.isEmpty { starts = [TermStart(index: index, term: transfer.descriptor.term)] }
        replica.installed = state
        if replica.isFaulty {
            rebuild(replica, from: transfer, termStarts: starts)
        } else if !replica.raft.restoreSnapshot(
            transfer.descriptor,
            firstRetained: transfer.firstEntry,
            termStarts: starts
        ) {
            replica.installed = nil
            if replica.awaitsState { replica.fail(at: index, "a snapshot was installed that the log does not need") }
        }
        replica.scheduleWork()
    }

    /// A damaged replica drops its whole log. It keeps only its term and vote, which are intact.
    private func rebuild(_ replica: Replica, from transfer: SnapshotReceiver.Transfer, termStarts starts: [TermStart]) {
        invariant(
            transfer.firstEntry <= transfer.descriptor.index + 1,
            "no gap follows a complete snapshot",
            "group \(replica.group), first entry \(transfer.firstEntry), snapshot \(transfer.descriptor.index)"
        )
        var restored = RestoredReplica()
        let status = replica.raft.status()
        restored.hardState = HardState(term: status.term, vote: status.vote, commit: transfer.descriptor.index)
        restored.snapshot = transfer.descriptor
        restored.firstIndex = transfer.firstEntry
        restored.lastIndex = transfer.descriptor.index
        restored.termStarts = starts
        replica.raft = RaftNode(
            id: context.settings.node,
            group: replica.group,
            membership: transfer.descriptor.membership,
            restored: restored,
            // See `SnapshotSender.mayRepair`.
            mayLackEnd: context.doubt == .all && transfer.descriptor.term < status.term,
            settings: context.settings.raft(of: replica.group),
            seed: context.random.next()
        )
        replaceState(replica, transfer.descriptor)
        if replica.group == .control, status.anomalies.refusedTruncations > 0 {
            context.output.decisions.append(.records(context.control.records, overrules: true))
        }
        filled(bytes: transfer.byteCount)
    }

    /// Switches to the decoded state once Raft has accepted its snapshot.
    func replaceState(_ replica: Replica, _ descriptor: SnapshotDescriptor) {
        guard let state = replica.installed else {
            return replica.fail(at: descriptor.index, "a snapshot was accepted that was never installed")
        }
        replica.installed = nil
        switch state {
        case .partition(let state): replica.replaceState(state)
        case .control(let state): controlFollower.replaceState(with: state)
        }
        assert(replica.applied ?? descriptor.index == descriptor.index, "a snapshot has the state at its index")
        replica.saver.noteReplaced(at: descriptor.index)
        replica.digestIndex = nil
        replica.isFaulty = false
        context.counters.snapshotsInstalled += 1
        context.output.events.append(.snapshotInstalled(replica.group, index: descriptor.index))
    }
}
