import Primitives

// Log replication: both sides of AppendEntries and heartbeats.
extension RaftNode {
    // MARK: - Follower

    mutating func handleAppend(_ request: AppendRequest, from sender: NodeID) {
        // The log is about to be replaced by a snapshot. The leader will ask again.
        guard installing == nil else { return }
        guard isWellFormed(request) else {
            anomalies.malformedMessages += 1
            return
        }
        if isFaulty, repairTerm != term {
            // The leader may count on entries that this replica has lost. Acknowledge nothing until the leader has
            // restarted from the actual end of this log.
            guard request.previousIndex <= log.lastIndex else {
                sendRepairRequest(to: sender)
                return
            }
            repairTerm = term
            repairCommit = request.commit
        }
        if request.previousIndex < log.commit {
            sendAfterAppend(.appendReply(AppendReply(index: log.commit)), to: sender)
            return
        }
        guard log.term(at: request.previousIndex) == request.previousTerm else {
            rejectAppend(request, from: sender)
            return
        }
        let lastNew = request.previousIndex + LogIndex(request.entries.count)
        // Truncate only for a real conflict. Duplicated and late messages must not shorten the log.
        if let conflict = request.entries.firstIndex(where: { log.term(at: $0.index) != $0.term }) {
            let index = request.entries[conflict].index
            guard index > log.commit else {
                anomalies.refusedTruncations += 1
                return
            }
            if index <= log.lastIndex {
                log.truncate(after: index - 1)
                writes.truncate(after: index - 1)
            }
            log.append(request.entries[conflict...])
            for entry in request.entries[conflict...] where entry.kind != .command || entry.footprint > 512 {
                urgentThrough = entry.index
            }
        }
        log.commitTo(min(request.commit, lastNew))
        sendAfterAppend(.appendReply(AppendReply(index: lastNew)), to: sender)
    }

    private func isWellFormed(_ request: AppendRequest) -> Bool {
        guard request.previousIndex <= LogIndex.max / 2 else { return false }
        var index = request.previousIndex
        var last = request.previousTerm
        for entry in request.entries {
            index += 1
            guard entry.index == index, entry.term >= last else { return false }
            last = entry.term
        }
        return last <= term
    }

    private mutating func rejectAppend(_ request: AppendRequest, from sender: NodeID) {
        let hint = log.lastPossibleMatch(index: request.previousIndex, term: request.previousTerm)
        let reply = AppendReply(
            index: request.previousIndex,
            rejected: true,
            hintIndex: hint.index,
            hintTerm: hint.term
        )
        // This reply promises nothing, so it need not wait for the disk.
        send(.appendReply(reply), to: sender)
    }

    private mutating func sendRepairRequest(to leader: NodeID) {
        let reply = AppendReply(index: 0, rejected: true, hintIndex: log.lastIndex, hintTerm: log.lastTerm)
        send(.appendReply(reply), to: leader)
    }

    mutating func handleHeartbeat(commit: LogIndex, context: UInt64, from sender: NodeID) {
        // The leader sends at most the index that it believes to be on this replica. After damage, that may be too
        // high.
        if isFaulty {
            if installing == nil, repairTerm != term { sendRepairRequest(to: sender) }
        } else if installing == nil {
            if commit > log.lastIndex { anomalies.commitsBeyondLog += 1 } else { log.commitTo(commit) }
        }
        if context != 0, settings.leasePromise > .zero, !settings.breaksPromises { promise.give() }
        send(.heartbeatReply(context: context), to: sender)
    }

    // MARK: - Leader: answers

    mutating func handleAppendReply(_ reply: AppendReply, from peer: NodeID) {
        guard role == .leader, let position = progressPosition(peer) else { return }
        progress[position].isRecentlyActive = true
        if reply.rejected {
            handleRejection(reply, position)
            return
        }
        guard reply.index <= log.lastIndex else {
            anomalies.malformedMessages += 1
            return
        }
        let isNews = progress[position].acceptedThrough(reply.index)
        let confirmsProbe = progress[position].state == .probe && progress[position].match == reply.index
        guard isNews || confirmsProbe else { return }
        switch progress[position].state {
        case .probe:
            progress[position].becomeReplicate()
        case .snapshot where progress[position].match + 1 >= log.firstIndex:
            progress[position].becomeReplicate()
        case .snapshot:
            break
        case .replicate:
            progress[position].inflights.free(through: reply.index)
        }
        isReplicationDue = true
        if isNews { advanceCommit() }
        if transferTarget == peer, progress[position].match == log.lastIndex { send(.timeoutNow, to: peer) }
    }

    private mutating func handleRejection(_ reply: AppendReply, _ position: Int) {
        isReplicationDue = true
        if reply.index == 0 {
            progress[position].forgetAcknowledged(last: min(reply.hintIndex, log.lastIndex))
            return
        }
        var hint = min(reply.hintIndex, log.lastIndex)
        if reply.hintTerm > 0 { hint = log.lastPossibleMatch(index: hint, term: reply.hintTerm).index }
        if progress[position].refused(reply.index, hint: hint), progress[position].state == .replicate {
            progress[position].becomeProbe()
        }
    }

    mutating func handleHeartbeatReply(context: UInt64, from peer: NodeID) {
        guard role == .leader, let position = progressPosition(peer) else { return }
        progress[position].isRecentlyActive = true
        progress[position].isProbeSent = false
        if progress[position].match < log.lastIndex || progress[position].state == .probe {
            // Messages in flight may be lost. An append, even without entries, will tell.
            progress[position].isAppendForced = true
            isReplicationDue = true
        }
        if context <= reads.round, context > progress[position].confirmedRead {
            progress[position].confirmedRead = context
            releaseReads()
        }
    }

    /// Only entries of the current term are committed by counting replicas (Raft, 5.4.2). Earlier entries are committed
    /// with them.
    mutating func advanceCommit() {
        let reached = min(Quorum.jointValue(progress) { $0.match }, log.lastIndex)
        guard reached > log.commit, log.term(at: reached) == term || settings.countsOldTerms else { return }
        let first = log.commit + 1
        log.commitTo(reached)
        uncommittedBytes -= log.footprint(from: first, through: reached, term: term)
        uncommittedBytes = max(uncommittedBytes, 0)
        for position in progress.indices { progress[position].isPrompt = progress[position].match >= reached }
        hasPromptQuorum = true
        isReplicationDue = true
    }

    // MARK: - Leader: sending

    /// Lets the next Ready send or apply what was held back under `RaftSettings.deferral`. Returns true if there is
    /// anything. Call it every few milliseconds.
    ///
    /// The next entry goes to all followers, and the first that answer are the prompt ones until the next call. A
    /// follower that stalls therefore delays one entry until then, and sparse entries are not delayed at all.
    package mutating func releaseDeferred() -> Bool {
        hasPromptQuorum = false
        urgentThrough = max(urgentThrough, log.commit)
        if hasDeferred { sendAll() }
        return hasDeferred || role == .follower && log.applying < log.appliableEnd
    }

    /// Sends these followers no entries until the next call, because their links are full. Heartbeats go on.
    package mutating func throttle(_ followers: [NodeID]) {
        guard followers != throttled else { return }
        throttled = followers
        isReplicationDue = true
    }

    package func hasEntriesInFlight(to follower: NodeID) -> Bool {
        progressPosition(follower).map { progress[$0].inflights.count > 0 } ?? false
    }

    package var isThrottled: Bool { role == .leader && !throttled.isEmpty }

    mutating func sendAll() {
        sendsAll = true
        isReplicationDue = true
    }

    /// Sends each follower everything that it may receive now, except for what can wait.
    mutating func replicate() {
        isReplicationDue = false
        hasDeferred = false
        var shared = SharedEntries()
        for position in progress.indices where progress[position].id != id {
            if mayDefer(position) { hasDeferred = true } else { replicate(to: position, &shared) }
        }
        sendsAll = false
    }

    /// True if there is something for the follower that no commit waits for.
    private func mayDefer(_ position: Int) -> Bool {
        // A follower acts on the first entry of a term and on changes of members as soon as it applies them.
        guard settings.deferral != .nothing, !sendsAll, transferTarget == nil, progress[position].state == .replicate,
            !progress[position].isAppendForced,
            progress[position].sentCommit >= max(termStartIndex, pendingMembershipIndex)
        else { return false }
        let unsent = log.lastIndex + 1 - progress[position].next
        guard unsent > 0 else { return log.commit > progress[position].sentCommit }
        return settings.deferral == .entries && hasPromptQuorum && !progress[position].isPrompt
            && unsent < RaftNode.deferredEntriesMax
    }

    /// A follower that gets more at once would be busy with them when the next entry goes to all.
    private static let deferredEntriesMax: LogIndex = 32

    /// Caches the entries of the last message, because followers with the same `next` get the same ones.
    private struct SharedEntries {
        var from: LogIndex = 0
        var entries: [Entry] = []
    }

    private mutating func replicate(to position: Int, _ shared: inout SharedEntries) {
        while true {
            let next = progress[position].next
            switch progress[position].state {
            case .snapshot:
                return
            case .probe where progress[position].isProbeSent:
                return
            case .probe, .replicate:
                guard log.term(at: next - 1) != nil else {
                    progress[position].becomeSnapshot()
                    snapshotNeeded.append(progress[position].id)
                    return
                }
            }
            let isProbe = progress[position].state == .probe
            let hasRoom =
                (isProbe || !progress[position].inflights.isFull) && !throttled.contains(progress[position].id)
            // A repeated probe contains no entries, because those of the first one may still be on their way.
            let isRepeated = isProbe && progress[position].isAppendForced
            if next <= log.lastIndex, hasRoom, next >= log.memoryFirst, !isRepeated {
                if shared.from != next {
                    shared = SharedEntries(
                        from: next,
                        entries: log.entries(from: next, maxBytes: settings.maxEntriesBytesPerMessage)
                    )
                }
                sendAppend(shared.entries, to: position)
                continue
            }
            if !isProbe, next <= log.lastIndex, hasRoom, !progress[position].isReadPending {
                progress[position].isReadPending = true
                logReads.append(
                    LogRead(peer: progress[position].id, from: next, maxBytes: settings.maxEntriesBytesPerMessage)
                )
            }
            // There are no entries to send, but perhaps a new commit index or a probe.
            let knowable = min(log.commit, next - 1)
            if isProbe || progress[position].isAppendForced || knowable > progress[position].sentCommit {
                sendAppend([], to: position)
            }
            return
        }
    }

    private mutating func sendAppend(_ entries: [Entry], to position: Int) {
        let previous = progress[position].next - 1
        guard let previousTerm = log.term(at: previous) else { return }
        var bytes = 0
        for entry in entries { bytes += entry.footprint }
        let request = AppendRequest(
            previousIndex: previous,
            previousTerm: previousTerm,
            commit: log.commit,
            entries: entries
        )
        send(.append(request), to: progress[position].id)
        progress[position].sent(count: entries.count, bytes: bytes, commit: log.commit)
    }

    /// Takes the answer to a `LogRead`: consecutive entries from `read.from` on, or none if they are no longer
    /// retained. Every `LogRead` must be answered, or its follower waits forever. A late answer is harmless.
    package mutating func onEntriesRead(_ read: LogRead, entries: [Entry]) {
        if read.peer == id {
            onApplyEntriesRead(read, entries)
            return
        }
        guard role == .leader, let position = progressPosition(read.peer), progress[position].isReadPending
        else { return }
        progress[position].isReadPending = false
        isReplicationDue = true
        guard progress[position].state == .replicate, progress[position].next == read.from else { return }
        if entries.isEmpty {
            progress[position].becomeSnapshot()
            snapshotNeeded.append(read.peer)
            return
        }
        // From `memoryFirst` on, the disk may still contain entries that were replaced in the log.
        let known = entries.prefix { $0.index < log.memoryFirst }
        guard !known.isEmpty, isOfLog(known, from: read.from) else {
            anomalies.mismatchedReads += 1
            return
        }
        sendAppend(known.count == entries.count ? entries : Array(known), to: position)
    }

    /// Whether the entries are consecutive from `from` on, and have the same terms as in the log.
    func isOfLog(_ entries: ArraySlice<Entry>, from: LogIndex) -> Bool {
        var index = from
        for entry in entries {
            guard entry.index == index, log.term(at: index) == entry.term else { return false }
            index += 1
        }
        return true
    }

    mutating func broadcastHeartbeat(context: UInt64) {
        for position in progress.indices where progress[position].id != id {
            let commit = min(progress[position].match, log.commit)
            send(.heartbeat(commit: commit, context: context), to: progress[position].id)
        }
    }

    // MARK: - Progress

    /// The position of a member in `progress`. Searches by index, because a closure over the elements would copy each
    /// of them.
    func progressPosition(_ id: NodeID) -> Int? { progress.indices.first { progress[$0].id == id } }

    /// Updates `progress` to the current membership. Keeps the state of members that stay.
    mutating func installProgress() {
        var updated: [Progress] = []
        for member in membership.members {
            var entry: Progress
            if let position = progressPosition(member) {
                entry = progress[position]
            } else {
                entry = Progress(id: member, next: log.lastIndex + 1, settings: settings)
                // Do not let CheckQuorum count a new member as silent before it could answer.
                entry.isRecentlyActive = role == .leader && !progress.isEmpty
                if member == id { entry.match = log.stable }
            }
            entry.isVoter = membership.voters.contains(member)
            entry.isOutgoingVoter = membership.outgoing.contains(member)
            updated.append(entry)
        }
        progress = updated
    }
}
