import Primitives

/// The leader's side of log replication: tracks each member's `Progress`, decides what to send to whom, and finds what
/// a quorum has reached.
///
/// It has no members unless the replica leads, so late replies and callbacks have no effect. Methods on the hot path
/// take the log `inout` even if they only read it, because passing it by value would retain its buffers.
struct Replicator: Sendable {
    /// A follower that got a larger batch would still be busy with it when the next entry goes to all followers.
    private static let maxDeferredEntries: LogIndex = 32

    private let id: NodeID
    private let settings: RaftSettings
    private var term: Term = 0
    /// One element per member, including the leader, sorted by id.
    private var progress: [Progress] = []
    /// Followers that get no entries for now.
    private var throttled: [NodeID] = []
    /// There may be something to send to followers.
    private(set) var isDue = false
    /// Something was held back from a follower.
    private(set) var hasDeferred = false
    /// Nothing is held back in the next round of appends.
    private var sendsAll = false
    /// An entry was committed since the last `releaseDeferred`, so `Progress.isPrompt` is current.
    private var hasPromptQuorum = false
    /// The same for earlier calls of `releaseDeferred`: one bit each, with the latest in bit 0.
    private var recentCommits: UInt32 = 0

    init(id: NodeID, settings: RaftSettings) {
        self.id = id
        self.settings = settings
    }

    // MARK: - Members

    mutating func start(term: Term, membership: Membership, log: RaftLog) {
        precondition(progress.isEmpty, "progress never carries over from an earlier leadership")
        invariant(term > self.term, "a replica leads each term at most once", "term \(term) after \(self.term)")
        self.term = term
        track(membership, log: log)
        isDue = true
    }

    mutating func reset() {
        progress.removeAll()
        hasDeferred = false
        hasPromptQuorum = false
        isDue = false
    }

    /// Switches to this membership. Keeps the progress of members that stay.
    mutating func track(_ membership: Membership, log: RaftLog) {
        var updated: [Progress] = []
        for member in membership.members {
            var entry: Progress
            if let position = progressPosition(member) {
                entry = progress[position]
            } else {
                entry = Progress(id: member, next: log.lastIndex + 1, settings: settings)
                // Do not let CheckQuorum count a new member as silent before it could answer.
                entry.isRecentlyActive = !progress.isEmpty
                if member == id { entry.match = log.stable }
            }
            entry.isVoter = membership.voters.contains(member)
            entry.isOutgoingVoter = membership.outgoing.contains(member)
            updated.append(entry)
        }
        progress = updated
    }

    /// The position of a member in `progress`. Searches by index, because a closure over the elements would copy each
    /// of them.
    @inline(__always)
    private func progressPosition(_ id: NodeID) -> Int? {
        for position in 0..<progress.count where progress[position].id == id { return position }
        return nil
    }

    var memberCount: Int { progress.count }
    var isThrottled: Bool { !throttled.isEmpty }
    var peers: [RaftStatus.Peer] { progress.map { RaftStatus.Peer($0) } }
    var mostCompleteVoter: NodeID? { progress.filter(\.isVoter).max { $0.match < $1.match }?.id }

    @inline(__always)
    func isMember(_ node: NodeID) -> Bool { progressPosition(node) != nil }

    private func match(of member: NodeID) -> LogIndex? { progressPosition(member).map { progress[$0].match } }

    func isDamaged(_ member: NodeID) -> Bool { progressPosition(member).map { progress[$0].isDamaged } ?? false }

    /// Whether some follower has not been sent the whole log.
    @inline(__always)
    func hasUnsent(lastIndex: LogIndex) -> Bool {
        for position in 0..<progress.count where progress[position].next <= lastIndex && progress[position].id != id {
            return true
        }
        return false
    }

    func hasEntriesInFlight(to follower: NodeID) -> Bool {
        progressPosition(follower).map { progress[$0].inflights.count > 0 } ?? false
    }

    func upToDateVoters(within slack: LogIndex, of lastIndex: LogIndex, isInReach: (NodeID) -> Bool) -> Int {
        progress.indices.count { row in
            guard progress[row].isVoter else { return false }
            if progress[row].id == id { return true }
            // A replica that is still waiting for its snapshot is not up to date, however short the log is.
            return progress[row].state == .replicate && progress[row].match + slack >= lastIndex
                && isInReach(progress[row].id)
        }
    }

    // MARK: - Quorums

    /// Returns whether a quorum has answered since the last call (CheckQuorum).
    mutating func checkQuorum() -> Bool {
        let active = Quorum.jointValue(progress) { $0.isRecentlyActive || $0.id == id ? 1 : 0 }
        for position in progress.indices { progress[position].isRecentlyActive = false }
        return active != 0
    }

    /// Commits what a quorum has on disk, and returns the bytes of this term's entries among it.
    ///
    /// Only entries of the current term are committed by counting replicas (Raft, 5.4.2). Earlier entries are committed
    /// with them.
    mutating func advanceCommit(of log: inout RaftLog) -> Int {
        assert(!progress.isEmpty, "only a leader counts replicas")
        assert(match(of: id) ?? 0 <= log.stable, "the leader counts itself only for durable entries")
        let reached = min(Quorum.jointValue(progress) { $0.match }, log.lastIndex)
        guard reached > log.commit, log.term(at: reached) == term else { return 0 }
        let first = log.commit + 1
        log.commitTo(reached)
        for position in progress.indices { progress[position].isPrompt = progress[position].match >= reached }
        hasPromptQuorum = true
        schedule()
        return log.footprint(from: first, through: reached, term: term)
    }

    /// Records a member's answer to a ReadIndex round. Returns the newest round that a quorum has answered, or nil if
    /// the answer is stale.
    mutating func confirmRead(round: UInt64, by member: NodeID) -> UInt64? {
        guard let position = progressPosition(member), round > progress[position].confirmedRead else { return nil }
        progress[position].confirmedRead = round
        return Quorum.jointValue(progress) { $0.confirmedRead }
    }

    /// Whether every quorum includes this leader, or a voter that has answered the round. Then no later term had a
    /// leader when the round began. Of an even number of voters, half are enough.
    func rulesOutElection(before round: UInt64) -> Bool {
        func isBlocked(_ voters: [Progress]) -> Bool {
            2 * voters.count { $0.id == id || $0.confirmedRead >= round } >= voters.count
        }
        return isBlocked(progress.filter(\.isVoter)) && isBlocked(progress.filter(\.isOutgoingVoter))
    }

    // MARK: - Replies

    /// The leader's own log is durable up to `index`. Returns false if that was already known.
    mutating func noteDurable(through index: LogIndex) -> Bool {
        guard let position = progressPosition(id) else { return false }
        return progress[position].acceptedThrough(index)
    }

    /// What an append reply says about the follower's `Progress.match`.
    enum Match {
        /// The reply is a rejection, stale or malformed.
        case unconfirmed
        /// A probe has found the follower where it was known to be.
        case confirmed
        case advanced
    }

    mutating func handle(_ reply: AppendReply, from peer: NodeID, log: inout RaftLog, anomalies: inout RaftAnomalies)
        -> Match
    {
        guard let position = progressPosition(peer) else { return .unconfirmed }
        progress[position].isRecentlyActive = true
        if reply.rejected {
            handleRejection(reply, at: position, log: log)
            return .unconfirmed
        }
        guard reply.index <= log.lastIndex else {
            anomalies.malformedMessages += 1
            return .unconfirmed
        }
        // A follower that has been sent everything gains nothing from a free window.
        let mayHaveMore = progress[position].state != .replicate || progress[position].next <= log.lastIndex
        let hasAdvanced = progress[position].acceptedThrough(reply.index)
        let confirmsProbe = progress[position].state == .probe && progress[position].match == reply.index
        guard hasAdvanced || confirmsProbe else { return .unconfirmed }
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
        if mayHaveMore { isDue = true }
        return hasAdvanced ? .advanced : .confirmed
    }

    private mutating func handleRejection(_ reply: AppendReply, at position: Int, log: RaftLog) {
        isDue = true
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

    mutating func handleHeartbeatReply(from peer: NodeID, lastIndex: LogIndex) {
        guard let position = progressPosition(peer) else { return }
        progress[position].isRecentlyActive = true
        progress[position].isProbeSent = false
        if progress[position].match < lastIndex || progress[position].state == .probe {
            // Messages in flight may be lost. An append, even without entries, will tell.
            progress[position].isAppendForced = true
            isDue = true
        }
    }

    mutating func noteDamaged(_ peer: NodeID, lastIndex: LogIndex) {
        guard peer != id, let position = progressPosition(peer) else { return }
        progress[position].forgetAcknowledged(last: lastIndex)
        progress[position].becomeSnapshot()
    }

    mutating func noteSnapshotSent(to peer: NodeID, through index: LogIndex?) {
        guard let position = progressPosition(peer), progress[position].state == .snapshot else { return }
        // Do not probe from the first entry of the log. If the log was itself copied from a snapshot, the term before
        // that entry is unknown, and the leader would send one snapshot after another.
        progress[position].becomeProbe(next: index.map { $0 + 1 })
        // Wait for a heartbeat reply first. The follower may be busy with the snapshot, or gone.
        progress[position].isProbeSent = true
    }

    // MARK: - Sending

    /// Schedules a round of appends, if there are followers.
    mutating func schedule() { if progress.count > 1 { isDue = true } }

    /// Schedules a round of appends in which nothing is deferred.
    mutating func scheduleAll() {
        sendsAll = true
        isDue = true
    }

    /// Returns true if anything was deferred.
    ///
    /// The next entry goes to all followers, and the first to answer are the prompt ones until the next call. A
    /// follower that stalls therefore delays one entry until then, and infrequent entries are not delayed at all.
    mutating func releaseDeferred() -> Bool {
        recentCommits = recentCommits << 1 | (hasPromptQuorum ? 1 : 0)
        hasPromptQuorum = false
        if settings.deferral == .commits, expectsEntry { return false }
        if hasDeferred { scheduleAll() }
        return hasDeferred
    }

    /// A group with steady traffic waits up to ten periods for its next entry, which will carry the commit index.
    private var expectsEntry: Bool { recentCommits.nonzeroBitCount > 3 && recentCommits.trailingZeroBitCount < 10 }

    mutating func throttle(_ followers: [NodeID]) {
        guard followers != throttled else { return }
        throttled = followers
        isDue = true
    }

    /// Sends each follower everything that it may receive now, except for what can wait. Nothing is deferred for a
    /// follower that has not been sent the commit index `urgentCommit`.
    mutating func replicate(newest: [Entry], log: inout RaftLog, urgentCommit: LogIndex, output: inout RaftOutput) {
        isDue = false
        guard !progress.isEmpty else { return }
        hasDeferred = false
        var shared = SharedEntries()
        if !newest.isEmpty, newest.count == 1 || Entry.footprint(of: newest) <= settings.maxEntriesBytesPerMessage {
            shared = SharedEntries(from: newest[0].index, entries: newest)
        }
        for position in progress.indices where progress[position].id != id {
            if progress[position].sentCommit >= urgentCommit, mayDefer(position, log: &log) {
                hasDeferred = true
            } else {
                replicate(to: position, shared: &shared, log: &log, output: &output)
            }
        }
        sendsAll = false
    }

    /// Whether there is something for the follower, but no commit waits for it.
    @inline(__always)
    private func mayDefer(_ position: Int, log: inout RaftLog) -> Bool {
        guard settings.deferral != .nothing, !sendsAll, progress[position].state == .replicate,
            !progress[position].isAppendForced
        else { return false }
        let unsent = log.lastIndex + 1 - progress[position].next
        guard unsent > 0 else { return log.commit > progress[position].sentCommit }
        return settings.deferral == .entries && hasPromptQuorum && !progress[position].isPrompt
            && unsent < Self.maxDeferredEntries
    }

    /// Caches the entries of the last message, because followers with the same `next` get the same ones. Those that
    /// keep up get the array that storage gets, so most appends allocate nothing.
    private struct SharedEntries {
        var from: LogIndex = 0
        var entries: [Entry] = []
    }

    private mutating func replicate(
        to position: Int,
        shared: inout SharedEntries,
        log: inout RaftLog,
        output: inout RaftOutput
    ) {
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
                    output.requestSnapshot(for: progress[position].id)
                    return
                }
            }
            let isProbe = progress[position].state == .probe
            let hasCapacity =
                (isProbe || !progress[position].inflights.isFull) && !throttled.contains(progress[position].id)
            // A repeated probe contains no entries, because those of the first one may still be on their way.
            let isRepeated = isProbe && progress[position].isAppendForced
            if next <= log.lastIndex, hasCapacity, next >= log.memoryFirst, !isRepeated {
                if shared.from != next {
                    shared = SharedEntries(
                        from: next,
                        entries: log.entries(from: next, maxBytes: settings.maxEntriesBytesPerMessage)
                    )
                }
                sendAppend(shared.entries, to: position, log: &log, output: &output)
                // That append had the commit index, too.
                if progress[position].next > log.lastIndex { return }
                continue
            }
            if !isProbe, next <= log.lastIndex, hasCapacity, !progress[position].isReadPending {
                progress[position].isReadPending = true
                output.requestEntries(
                    for: progress[position].id,
                    from: next,
                    maxBytes: settings.maxEntriesBytesPerMessage
                )
            }
            // There are no entries to send, but perhaps a new commit index or a probe.
            let knowable = min(log.commit, next - 1)
            if isProbe || progress[position].isAppendForced || knowable > progress[position].sentCommit {
                sendAppend([], to: position, log: &log, output: &output)
            }
            return
        }
    }

    private mutating func sendAppend(_ entries: [Entry], to position: Int, log: inout RaftLog, output: inout RaftOutput)
    {
        let previous = progress[position].next - 1
        guard let previousTerm = log.term(at: previous) else { return }
        assert(progress[position].state != .snapshot, "a follower gets no appends while it waits for a snapshot")
        assert(log.contains(entries[...], from: previous + 1), "an append has the follower's next entries of this log")
        let bytes = Entry.footprint(of: entries)
        let request = AppendRequest(
            previousIndex: previous,
            previousTerm: previousTerm,
            commit: log.commit,
            entries: entries
        )
        output.send(.append(request), to: progress[position].id, term: term)
        progress[position].sent(count: entries.count, bytes: bytes, commit: log.commit)
    }

    /// Sends entries that were read from disk for a follower.
    mutating func send(
        _ entries: [Entry],
        for read: LogRead,
        log: inout RaftLog,
        output: inout RaftOutput,
        anomalies: inout RaftAnomalies
    ) {
        guard let position = progressPosition(read.peer), progress[position].isReadPending else { return }
        progress[position].isReadPending = false
        isDue = true
        guard progress[position].state == .replicate, progress[position].next == read.from else { return }
        if entries.isEmpty {
            progress[position].becomeSnapshot()
            output.requestSnapshot(for: read.peer)
            return
        }
        // From `memoryFirst` on, the disk may still contain entries that were replaced in the log.
        let known = entries.prefix { $0.index < log.memoryFirst }
        guard !known.isEmpty, log.contains(known, from: read.from) else {
            anomalies.mismatchedReads += 1
            return
        }
        sendAppend(known.count == entries.count ? entries : Array(known), to: position, log: &log, output: &output)
    }

    /// Sends `.timeoutNow` to the target of a leadership transfer if it has the whole log.
    func offerLeadership(to target: NodeID, ifMatching lastIndex: LogIndex, output: inout RaftOutput) {
        if match(of: target) == lastIndex { output.send(.timeoutNow, to: target, term: term) }
    }

    func broadcastHeartbeat(commit: LogIndex, context: UInt64, output: inout RaftOutput) {
        for position in progress.indices where progress[position].id != id {
            sendHeartbeat(to: position, commit: commit, context: context, output: &output)
        }
    }

    /// Sends the periodic heartbeats. Unless a round of reads waits for them, a follower that is busy taking entries
    /// needs none. It then hears nothing for at most two intervals, so the election timeout has to be much longer.
    mutating func sendDueHeartbeats(commit: LogIndex, context: UInt64, output: inout RaftOutput) {
        let maySkip =
            context == 0 && settings.deferral != .nothing
            && settings.electionTicks >= 5 * settings.heartbeatTicks
        for position in progress.indices where progress[position].id != id {
            if progress[position].takeSignsOfLife(), maySkip { continue }
            sendHeartbeat(to: position, commit: commit, context: context, output: &output)
        }
    }

    @inline(__always)
    private func sendHeartbeat(to position: Int, commit: LogIndex, context: UInt64, output: inout RaftOutput) {
        // Above `match`, the follower may have entries of another leader, which it must not commit.
        let commit = min(progress[position].match, commit)
        output.send(.heartbeat(commit: commit, context: context), to: progress[position].id, term: term)
    }
}
