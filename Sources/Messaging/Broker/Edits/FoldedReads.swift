import DequeModule
import Hubs
import PeerProtocol
import Primitives
import Rooms

/// Answers the *folded reads* that an owner receives, which return messages with their changes applied. A read may wait
/// for two reasons:
/// - The room's history is not *folded* yet: `FoldKeeper` still has to replay it and apply its changes.
/// - The read needs bodies that are only in the log (*spilled*), and `loadsMax` log reads are already running.
final class FoldedReads {
    private struct Waiting {
        let request: FetchRequest
        let node: NodeID
        /// When the read is dropped. By then, the requesting node will have sent the request again.
        let deadline: Instant
    }

    private static let loadsMax = 8

    /// Safe as `unowned`: the `RoomOwner` holds this object, and pending reads and jobs retain the `Replica`, which
    /// holds the `RoomOwner`.
    private unowned let owner: RoomOwner
    private let context: ShardContext
    /// Reads that wait until their room's history has been folded.
    private var awaitingReplay: [Waiting] = []
    /// The earliest time at which `advance` looks at `awaitingReplay` again.
    private var nextReview = Instant.zero
    /// Reads that need spilled messages, and wait because `loadsMax` log reads are already running.
    private var awaitingLog: Deque<Waiting> = []
    /// The number of log reads that are running.
    private var loads = 0

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    /// Whether a read waits for a history to be folded, so that `advance` needs ticks.
    var isWaiting: Bool { !awaitingReplay.isEmpty }

    func dropAll() {
        awaitingReplay = []
        awaitingLog = []
    }

    /// Whether the room's folded messages may be incomplete. Either part of its history is not folded yet, or the
    /// partition is about to adopt the format that allows spilling.
    private func isIncomplete(_ room: RoomName) -> Bool {
        owner.acceptsWrites && owner.folds.awaitsFormat || owner.withState { $0.unfoldedOffsets(of: room) } != nil
    }

    /// Answers a read, or makes it wait. If too many reads are waiting already, answers `.busy` instead.
    ///
    /// - Parameter reply: the answer without its messages.
    func answer(_ request: FetchRequest, with reply: FetchReply, at time: Timestamp, to node: NodeID) {
        let (room, settings) = (request.room, context.settings)
        let waiting = Waiting(request: request, node: node, deadline: context.now + settings.resendAfter)
        let isFull = awaitingReplay.count + awaitingLog.count >= settings.pendingFetches
        guard !isIncomplete(room) else {
            owner.folds.replayNext(room)
            return isFull ? context.send(request.reply(.busy), to: node) : awaitingReplay.append(waiting)
        }
        let (order, limit) = (request.foldOrder ?? .offsets, min(Int(request.limit), settings.historyLimit))
        let page = owner.withState {
            $0.readFolded(room, order, from: request.from, limit: limit, maxBytes: settings.fetchBytes, at: time)
        }
        guard loads < FoldedReads.loadsMax || page.wanted.isEmpty else {
            return isFull ? context.send(request.reply(.busy), to: node) : awaitingLog.append(waiting)
        }
        var reply = reply
        reply.head.first = page.first
        // The room's former epochs, which are part of its older messages' IDs.
        reply.lineage = owner.withState { $0.lineage(of: room) }
        load(page, into: reply, for: waiting)
    }

    /// Restarts the reads whose rooms have been folded, and drops those in `awaitingReplay` that are past their
    /// deadline. Call it at every tick, and when entries were applied.
    func advance() {
        guard isWaiting, context.now >= nextReview else { return }
        nextReview = context.now + .milliseconds(5)
        for waiting in exchange(&awaitingReplay, with: []) where context.now < waiting.deadline {
            if isIncomplete(waiting.request.room) { awaitingReplay.append(waiting) } else { restart(waiting) }
        }
        if let first = awaitingReplay.first { owner.folds.replayNext(first.request.room) }
    }

    private func restart(_ waiting: Waiting) {
        if context.now < waiting.deadline { owner.answer(waiting.request, to: waiting.node) }
    }

    /// Reads the page's spilled bodies from the log, in as many log reads as it takes, and then sends the reply.
    private func load(_ page: FoldedPage, into reply: FetchReply, for waiting: Waiting) {
        let wanted = page.wanted
        guard let first = wanted.first else {
            var reply = reply
            // A message from before the room was editable may look like an edit, for example if it has the tag
            // `vencejo.change`. Mark such messages, so that clients treat them as whole messages.
            reply.publications = owner.withState { $0.unambiguous(page.publications, in: reply.room) }
            return context.send(.fetched(reply), to: waiting.node)
        }
        loads += 1
        context.read(owner.replica, each: wanted, maxBytes: 512 << 10) {
            [self, term = owner.term, resetAt = owner.copy.resetAt] entries in
            loads -= 1
            defer { while loads < FoldedReads.loadsMax, let next = awaitingLog.popFirst() { restart(next) } }
            guard owner.isServing, owner.term == term, let entries else { return }
            // Start again if one of these happened during the log read:
            // - The partition was reset, by a snapshot from the other region or by a promotion that started new epochs.
            // - An erasure may have reached the room.
            // - The first wanted entry was dropped from the log.
            let isOutdated = owner.withState {
                $0.copy.resetAt != resetAt || $0.erasures.mayConcern(reply.room, after: reply.erasures)
                    || first < $0.logFloor && entries.first?.index != first
            }
            guard !isOutdated else { return restart(waiting) }
            var page = page
            guard entries.first?.index == first, (try? entries.forEach { try page.consume($0) }) != nil else {
                return context.send(waiting.request.reply(.busy), to: waiting.node)
            }
            load(page, into: reply, for: waiting)
        }
    }
}
