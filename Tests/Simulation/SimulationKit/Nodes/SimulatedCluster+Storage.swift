import BackupFormat
import Broker
import DequeModule
import DiskSimulation
import LogFormat
import LogStorage
import Primitives
import Rooms

/// The shell around the real log: a writer that commits in groups, and a queue for everything that may take long.
extension SimulatedCluster {
    func store(_ request: StorageRequest, shard: Int, at node: SimulatedNode) {
        switch request {
        case .append(let ticket, let batch, _):
            let items = batch.items
            for item in items {
                oracle.handedOut(item, node)
                log { "node \(node.id) ticket \(ticket): \(SimulatedCluster.summary(item))" }
            }
            node.appends.append(SimulatedNode.Append(shard: shard, ticket: ticket, items: items))
        case .free(let garbage): garbage.free()
        case .runSlowCommand where scenario.has(.locks):
            // It has a thread of its own, so other jobs do not wait for it.
            let job = SimulatedNode.Job(shard: shard, request: request)
            schedule(node, .edge(shard: shard) { [unowned self] _ in execute(job, node) }, after: LockClient.slowTime)
        case .read, .readEach, .saveSnapshot, .encodeState, .digestState, .decodeState, .runSlowCommand,
            .appendIncoming, .dropIncoming, .installSnapshot, .dropLog, .purge, .discard:
            node.jobs.append(SimulatedNode.Job(shard: shard, request: request))
            if !node.isWorking {
                node.isWorking = true
                schedule(node, .work, after: diskDelay(node))
            }
        }
    }

    private func diskDelay(_ node: SimulatedNode) -> Interval {
        let delay = diskRandom.around(swarm.syncTime) + .microseconds(10)
        return node.stalledUntil > now ? (node.stalledUntil - now) + delay : delay
    }

    private static func summary(_ item: LogItem) -> String {
        var text = "\(item.group)"
        if let state = item.hardState {
            text += " term \(state.term) vote \(state.vote.map { "\($0)" } ?? "none") commit \(state.commit)"
        }
        if let first = item.entries.first, let last = item.entries.last {
            text += " entries \(first.index)...\(last.index) of term \(last.term)"
        }
        return text
    }

    // MARK: The writer

    /// Writes the appends that queued up during the last sync.
    func pumpWriter(_ node: SimulatedNode) {
        guard node.isRunning, !node.isWriting, !node.appends.isEmpty, let store = node.store else { return }
        var batch: [SimulatedNode.Append] = []
        var items: [LogItem] = []
        let most = diskRandom.chance(1, in: 4) ? 1 : 64
        while batch.count < most, batch.count < node.appends.count {
            let append = node.appends[batch.count]
            batch.append(append)
            items += append.items
        }
        do throws(StorageError) {
            try store.append(items)
        } catch {
            guard case .full = error else { return storageFailed(error, node, "append") }
            return diskIsFull(node)
        }
        if node.isDiskFull {
            node.isDiskFull = false
            sometimes.note(.diskRecovered)
            for broker in node.brokers { broker.onDisk(.well) }
        }
        node.appends.removeFirst(batch.count)
        node.writing = batch
        node.isWriting = true
        schedule(node, .synced, after: diskDelay(node))
    }

    /// Retries the queued appends until there is space.
    private func diskIsFull(_ node: SimulatedNode) {
        sometimes.note(.diskFull)
        log { "node \(node.id): disk full" }
        if !node.isDiskFull {
            node.isDiskFull = true
            for broker in node.brokers { broker.onDisk(.full) }
        }
        node.isWriting = true
        schedule(node, .retryAppend, after: .milliseconds(20))
    }

    func finishWrite(_ node: SimulatedNode) {
        guard let store = node.store else { return }
        do throws(StorageError) {
            try store.sync()
        } catch {
            guard case .full = error else { return storageFailed(error, node, "sync") }
            sometimes.note(.syncFoundDiskFull)
            node.appends.prepend(contentsOf: node.writing)
            node.writing = []
            return diskIsFull(node)
        }
        trace.note(6, now.nanoseconds, UInt64(node.index))
        let batch = node.writing
        node.writing = []
        node.isWriting = false
        for append in batch {
            for item in append.items { oracle.becameDurable(item, node) }
            log { "node \(node.id) ticket \(append.ticket) durable" }
            node.brokers[append.shard].onDurable(ticket: append.ticket)
        }
        if node.appends.isEmpty {
            do throws(StorageError) { try store.noteDurable() } catch {
                if case .full = error { return }
                storageFailed(error, node, "mark")
            }
        }
    }

    /// After a fatal storage error, the process exits, as a real one does.
    func storageFailed(_ error: StorageError, _ node: SimulatedNode, _ doing: String) {
        log { "node \(node.id): \(doing): \(error)" }
        switch error {
        case .poisoned, .disk, .full:
            guard node.disk.faults.powerOffAt != nil || node.disk.faults.failSyncAfter != nil || node.isSyncBroken
            else {
                return fail("node \(node.id), \(doing): \(error), but no disk fault was injected")
            }
            sometimes.note(.diedInStorage)
            // Defer the crash until the node's current event has been handled.
            let life = node.life
            node.isPaused = true
            after(.microseconds(1)) { [unowned self] in
                guard node.life == life else { return }
                crash(node, .powerCut)
                restart(node, after: faultRandom.milliseconds(50...800))
            }
        default: fail("node \(node.id), \(doing): \(error)")
        }
    }

    func restart(_ node: SimulatedNode, after delay: Interval) {
        let life = node.life
        after(delay) { [unowned self] in
            if node.life == life { start(node) }
        }
    }

    // MARK: Slower jobs

    func work(_ node: SimulatedNode) {
        guard let job = node.jobs.popFirst() else { return }
        trace.note(7, now.nanoseconds, UInt64(node.index))
        log { "node \(node.id) job \(job.request.summary)" }
        execute(job, node)
        if node.jobs.isEmpty {
            node.isWorking = false
        } else {
            schedule(node, .work, after: diskDelay(node))
        }
    }

    private func execute(_ job: SimulatedNode.Job, _ node: SimulatedNode) {
        guard let store = node.store else { return }
        let broker = node.brokers[job.shard]
        func answer(_ token: UInt64, of group: GroupID, read: () throws(StorageError) -> [Entry]) {
            do throws(StorageError) {
                let entries = try read()
                sometimes.note(.readFromDisk)
                oracle.check(entries, of: group, at: node)
                func cachedBytes() -> Int { group.partition.flatMap(broker.partitionState)?.tailBytes ?? 0 }
                let before = cachedBytes()
                broker.onEntriesRead(token: token, asChanged(entries, of: group, at: node))
                if cachedBytes() > before { sometimes.note(.cacheRefilled) }
            } catch {
                if case .corrupt = error {
                    sometimes.note(.readFailed)
                    if !node.wasTampered { fail("node \(node.id), read: \(error), but no damage was injected") }
                    // The oracle ignores a faulty replica, which may be the only one that knows the newest commit.
                    oracle.examine(node, group)
                    broker.onEntriesRead(token: token, nil)
                } else {
                    storageFailed(error, node, "read")
                }
            }
        }
        switch job.request {
        case .append, .free: break
        case .runSlowCommand(let command):
            sometimes.note(.slowCommand)
            command.run()
            broker.onSlowCommandDone(command)
        case .read(let token, let group, let from, let upTo, let maxBytes):
            answer(token, of: group) { () throws(StorageError) in
                try store.read(group: group, from: from, upTo: upTo, maxBytes: maxBytes)
            }
        case .readEach(let token, let group, let entries, let maxBytes):
            answer(token, of: group) { () throws(StorageError) in
                try store.read(group: group, each: entries, maxBytes: maxBytes)
            }
        case .saveSnapshot(let group, let descriptor, let state):
            do throws(StorageError) {
                var bytes = 0
                try store.saveSnapshot(group: group, descriptor: descriptor) { take in
                    state.encode { piece in
                        bytes += piece.count
                        take(piece)
                    }
                }
                sometimes.note(.snapshotSaved)
                // Its entries may be dropped now: the last chance to see them.
                oracle.examine(node)
                broker.onSnapshotSaved(group: group, index: descriptor.index, bytes: bytes)
            } catch {
                guard case .full = error else { return storageFailed(error, node, "snapshot") }
                broker.onSnapshotSaved(group: group, index: descriptor.index, bytes: nil)
            }
        case .encodeState(let group, let index, let state):
            broker.onStateEncoded(group: group, index: index, state.encoded())
        case .digestState(let group, let index, let state):
            beginDigest(of: group, at: node)
            broker.onStateDigested(group: group, index: index, state.digest)
        case .decodeState(let group, let index, let decode):
            broker.onStateDecoded(group: group, index: index, decode())
        case .appendIncoming(let group, let entries):
            do throws(StorageError) {
                oracle.check(entries, of: group, at: node)
                try store.appendIncoming(group: group, entries: entries)
                sometimes.note(.incomingLogWritten)
                broker.onIncomingAppended(group: group, succeeded: true)
            } catch {
                guard case .full = error else { return storageFailed(error, node, "receive") }
                broker.onIncomingAppended(group: group, succeeded: false)
            }
        case .dropIncoming(let group):
            do throws(StorageError) {
                try store.dropIncoming(group: group)
            } catch {
                if case .full = error { return }
                storageFailed(error, node, "drop")
            }
        case .installSnapshot(let group, let descriptor, let state, let entries):
            node.logHold.forget(group)
            do throws(StorageError) {
                oracle.check(entries, of: group, at: node)
                try store.installSnapshot(group: group, descriptor: descriptor, state: state, entries: entries)
                oracle.installed(group, descriptor.index, node)
                logWasReplaced(group, at: node)
                broker.onSnapshotInstalled(group: group, index: descriptor.index, succeeded: true)
            } catch {
                guard case .full = error else { return storageFailed(error, node, "install") }
                broker.onSnapshotInstalled(group: group, index: descriptor.index, succeeded: false)
            }
        case .dropLog(let group, let wanted):
            guard let below = node.logHold.request(group, below: wanted, at: node.trueWall)?.below else { return }
            do throws(StorageError) {
                let before = store.retained(group: group).firstIndex
                if try store.dropLog(group: group, below: below) > before { sometimes.note(.logDropped) }
            } catch {
                if case .full = error { return }
                storageFailed(error, node, "drop")
            }
        case .purge(let group, let below):
            let isReleased = node.logHold.release(group, below: below, at: node.trueWall)
            broker.onPurged(group: group, isComplete: isReleased && purge(group, below: below, at: node))
        case .discard(let group):
            node.logHold.forget(group)
            do throws(StorageError) {
                try store.discardGroup(group: group)
                oracle.discarded(group, node)
                broker.onDiscarded(group: group, succeeded: true)
            } catch {
                switch error {
                // The group was never written to this disk.
                case .unknownGroup: broker.onDiscarded(group: group, succeeded: true)
                case .full: broker.onDiscarded(group: group, succeeded: false)
                default: storageFailed(error, node, "discard")
                }
            }
        }
    }

    /// Returns true once the purge is complete.
    func purge(_ group: GroupID, below: LogIndex, at node: SimulatedNode) -> Bool {
        guard let store = node.store else { return false }
        do throws(StorageError) {
            return try store.purge(group: group, below: below)
        } catch {
            if case .full = error { return false }
            storageFailed(error, node, "purge")
            return false
        }
    }

    func flush(_ node: SimulatedNode) {
        defer { if node.isRunning { schedule(node, .flush, after: diskRandom.milliseconds(5...60)) } }
        guard let store = node.store, store.needsFlush, node.stalledUntil <= now else { return }
        do throws(StorageError) {
            if !node.isWriting, diskRandom.chance(1, in: 20) { try store.clean() }
            for flushed in try store.flushStep() {
                sometimes.note(.segmentsWritten)
                node.broker(of: flushed.group).onFlushed(group: flushed.group, upTo: flushed.upTo)
            }
        } catch {
            switch error {
            case .full: break
            case .corrupt where node.wasTampered: break
            default: storageFailed(error, node, "flush")
            }
        }
    }
}

extension StorageRequest {
    /// Leaves out entries and states, which take long to print.
    var summary: String {
        guard let (name, value) = Mirror(reflecting: self).children.first else { return "" }
        let parts = Mirror(reflecting: value).children.filter { $0.value is GroupID || $0.value is UInt64 }
        return "\(name ?? "") \(parts.map { "\($0.label ?? "") \($0.value)" }.joined(separator: ", "))"
    }
}
