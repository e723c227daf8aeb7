import Keys
import PeerProtocol
import Primitives
import Raft

/// Tells the followers of a key partition which entries the owner has applied, in *runs* of a few, and which shortcuts
/// they may take in them. See `ShortcutRecorder`.
///
/// A run is only a hint. It is never repeated, and a follower that lacks it applies the entries in full.
struct ShortcutSender {
    struct State {
        fileprivate var recorder = ShortcutRecorder(isEnabled: true)
        /// The entries of the run that has not been sent yet.
        fileprivate var entries: Range<LogIndex> = 0..<0
        fileprivate var term: Term = 0
        fileprivate var entryBytes: Int = 0
        fileprivate var effort: Int = 0
        /// The followers wait for a further run.
        fileprivate var isAwaited = false
    }

    /// Longer runs save messages and confirm more replies, but keep a follower from its acknowledgements for longer.
    private static let entriesMax: Int = 16
    /// Well below what Raft hands a follower at once.
    private static let entryBytesMax: Int = 256 << 10

    let owner: KeyOwner
    private var context: ShardContext { owner.context }

    /// Whether the entry can be in a run. A standby's entries cannot, because some of them replace the whole state.
    func takes(_ entry: Entry) -> Bool {
        owner.acceptsWrites && !context.peers.isEmpty && context.featureLevel >= FeatureLevel.keyShortcuts
            && entry.data.first == KeyEntryWriter.version
    }

    /// Applies a committed entry that it `takes`.
    func apply(_ entry: Entry) throws(DecodeError) {
        if owner.runs.entryBytes + entry.data.count > ShortcutSender.entryBytesMax { send() }
        let first: LogIndex = owner.runs.entries.isEmpty ? entry.index : owner.runs.entries.lowerBound
        assert(first == entry.index || owner.runs.entries.upperBound == entry.index, "a run has no gaps")
        try owner.state.apply(index: entry.index, data: entry.data, into: &owner.effects, noting: &owner.runs.recorder)
        (owner.runs.entries, owner.runs.term) = (first..<entry.index + 1, entry.term)
        owner.runs.entryBytes += entry.data.count
    }

    /// Counts the work of an entry that is being applied.
    func note(effort: Int) { if owner.isServing { owner.runs.effort &+= effort } }

    func sendIfLong() {
        if owner.runs.entries.count >= ShortcutSender.entriesMax || owner.runs.recorder.byteCount >= 64 << 10 { send() }
    }

    /// Sends the run so far. Called at each tick.
    func send() { if !owner.runs.entries.isEmpty { send(isContinued: true) } }

    /// Call it before an entry that will be in no run.
    func interrupt() { if !owner.runs.entries.isEmpty || owner.runs.isAwaited { send(isContinued: false) } }

    private func send(isContinued: Bool) {
        let entries: Range<LogIndex> = owner.runs.entries
        assert(
            entries.isEmpty || owner.state.applied == entries.upperBound - 1,
            "replies are confirmed by the run's end"
        )
        let run = KeyShortcuts(
            partition: owner.partition,
            entries: entries,
            term: owner.runs.term,
            effort: UInt64(clamping: owner.runs.effort),
            isContinued: isContinued,
            bytes: owner.state.takeShortcuts(of: &owner.runs.recorder, first: entries.lowerBound)
        )
        (owner.runs.entries, owner.runs.entryBytes, owner.runs.effort) = (0..<0, 0, 0)
        owner.runs.isAwaited = isContinued
        let members: [NodeID] = owner.replica.withRaft { $0.membership.members }
        for peer in context.peers where peer.isUp && members.contains(peer.id) {
            guard context.links.bytesWaiting(for: peer.id) <= context.settings.link.commands else { continue }
            context.send(.keyShortcuts(run), to: peer.id)
        }
    }
}
