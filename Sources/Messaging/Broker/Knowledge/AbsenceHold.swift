import Hubs
import Primitives
import Rooms

/// Holds back both the deliveries to a shard's clients and the input from those clients after the node has been away:
/// paused, cut off or down. A user may have been locked out meanwhile, and must neither write nor get what was
/// published after the lockout.
///
/// The hold ends when `ControlCatchUp` finds that the node has the cluster's newest *records*: its Redis users and
/// revocations. The hold also ends after `catchUpTimeout`, for example if no majority answers. The node then serves its
/// clients with the records that it has, as does a node that stays cut off.
final class AbsenceHold {
    /// The hold ends early once it has this many bytes of messages, to bound its memory. Far less arrives in the time
    /// that the other nodes normally take to answer `ControlCatchUp`.
    private static let bytesMax = 256 << 20

    private unowned(unsafe) let context: ShardContext
    /// The deadline for the shard's next tick. If the clock passes it, the process was paused.
    private var tickDeadline: Instant
    /// After this time, the node counts as away. Each tick extends this deadline, provided that the node hears a
    /// majority and no hold is in progress.
    private var inTouchUntil = Instant.zero
    /// A restarted member defers its clients' input until this time, so that its first links can come up and begin a
    /// hold. Zero for other nodes.
    private let linksDueAt: Instant
    /// When the current hold began. Nil if there is none.
    private var heldSince: Instant?
    private var messages: [HubMessage] = []
    private var bytes = 0
    /// How many peers were up and not suspected at the last call of `beginIfBack`.
    private var heard = 0
    /// True while the feature level is about to rise (`LevelRise`), which takes a majority. It is updated at ticks.
    /// Input waits rather than the listeners, so that a start that fails to open them ends before the level has risen,
    /// and can be rolled back.
    private var awaitsLevel: Bool

    init(_ context: ShardContext) {
        self.context = context
        tickDeadline = context.now + context.settings.degradedAfter
        linksDueAt = context.settings.isEstablished && context.settings.nodes.count > 1 ? tickDeadline : .zero
        awaitsLevel = context.awaitsLevel && context.hearsMajority
        updateHub()
    }

    /// True if the shard may have clients that the cluster has locked out.
    var isBehind: Bool { context.now > inTouchUntil }
    var isHolding: Bool { heldSince != nil }

    /// Passes `message` to the hub, or keeps it until the hold ends.
    @inline(__always)
    func deliver(_ message: consuming HubMessage) {
        if isBehind { deliverAfterAbsence(message) } else { context.hub.receive(message) }
    }

    private func deliverAfterAbsence(_ message: HubMessage) {
        beginIfBack()
        guard heldSince != nil else { return context.hub.receive(message) }
        messages.append(message)
        bytes += 128
        switch message {
        case .publications(_, _, let publications), .patternPublications(_, let publications),
            .prefix(.publications(_, _, let publications)):
            for publication in publications { bytes += publication.body.count }
        default: break
        }
        if bytes >= AbsenceHold.bytesMax { release() }
    }

    /// Begins a hold if the node is back, ends one that has timed out, and renews the deadlines.
    ///
    /// - Parameter pause: how long an idle shard plans to wait for its next tick. Zero if the shard is not idle.
    func tick(beforePausing pause: Interval) {
        beginIfBack()
        if let heldSince, context.now - heldSince > context.settings.catchUpTimeout { release() }
        tickDeadline = context.now + pause + context.settings.degradedAfter
        if heldSince == nil, isInTouch { inTouchUntil = tickDeadline }
        awaitsLevel = context.awaitsLevel && context.hearsMajority
        updateHub()
    }

    /// Notes that the node has every change to the records up to `time`. That ends a hold that had begun by then.
    func recordsAreCurrent(asOf time: Instant) {
        beginIfBack()
        if let heldSince, heldSince <= time { release() }
    }

    private var isInTouch: Bool { context.control.isFounded && context.hearsMajority }

    /// Begins a hold if the node is back from an absence. It is back as soon as it hears more peers than before, even
    /// without a majority, because the first link may already bring messages. If the process was paused during a hold,
    /// the hold starts over, because the records may have changed since the other nodes answered.
    private func beginIfBack() {
        let before = exchange(&heard, with: context.peers.count { $0.isUp && !$0.isSuspected })
        guard isBehind, context.control.members.count > 1,
            context.now > tickDeadline || heldSince == nil && (isInTouch || heard > before)
        else { return }
        heldSince = context.now
        tickDeadline = context.now + context.settings.degradedAfter
        updateHub()
        // A node that has just started has had no clients.
        if inTouchUntil != .zero { context.hub.noteAbsence() }
        context.post(.wasAway, to: 0)
    }

    /// Tells the hub when to start deferring clients' input: at once during a hold or while a restarted member awaits
    /// its links or its level, and otherwise after `tickDeadline`, unless the node is the only member. The deadline
    /// covers a process that wakes from a pause, and would otherwise read input before its next tick has begun a hold.
    private func updateHub() {
        let defersInput = isHolding || inTouchUntil == .zero && context.now < linksDueAt || awaitsLevel
        context.hub.defersInputAfter =
            defersInput ? .zero : context.control.members.count > 1 ? tickDeadline : .distantFuture
    }

    private func release() {
        heldSince = nil
        bytes = 0
        tickDeadline = context.now + context.settings.degradedAfter
        if isInTouch { inTouchUntil = tickDeadline }
        updateHub()
        for message in exchange(&messages, with: []) { context.hub.receive(message) }
    }
}
