import Primitives
import Rooms

/// Decides which steps the reader of a PostgreSQL outbox may send to one partition. A *step* is one request of a row in
/// the outbox's table, such as a publish. A *batch* is one read of the table. Batches are numbered.
///
/// Before it sends steps, the reader must *claim* the partition, which fences other readers. The lane is then *open*
/// for batches that are read after the claim was granted. A temporary refusal closes the lane for the rest of the
/// batch, so that no step overtakes the refused one.
struct OutboxLane {
    private enum Claim: Equatable {
        case missing
        case requested
        /// The lane is open for the steps of `firstBatch` and of later batches.
        case held(firstBatch: UInt64)
    }

    /// The rows for which the partition may hold *receipts*, by which it recognizes steps that it has already answered.
    ///
    /// The partition forgets the receipts below the *floor*, the table's lowest id, which comes with each step. A
    /// partition that gets no more steps needs a separate command to forget the rest (`beginForgetting`).
    private enum Receipts {
        case forgotten
        case upTo(id: Int64)

        /// The partition may hold receipts of any row, for example from a former reader. They are forgotten only once
        /// the table is empty, because only an empty table has a floor (`.max`) above this id.
        static let unknown = Receipts.upTo(id: .max - 1)
    }

    /// With `wait_for_standby`, rows stay in the table until the standby cluster has copied their steps. A *probe* asks
    /// the partition how far it has applied its log, and how far the standby has copied it.
    private enum StandbyWait: Equatable {
        case copied
        /// The first answer to a probe will name the log index that the standby must reach.
        case needsIndex
        case awaiting(LogIndex)
    }

    /// The random number of the latest claim, held or not. Each command to the partition carries it.
    private(set) var claimID: UInt64 = 0
    /// Why steps wait while the lane is closed.
    private(set) var delay = OutboxDelay.routine
    /// How many steps the current batch has sent.
    private(set) var steps: UInt64 = 0

    private var claim = Claim.missing
    /// How many steps a batch may send. A timeout sets the limit to one; any other answer raises it by one. Steps that
    /// have timed out are still queued, so repeating all of them would keep a slow partition overloaded forever.
    private var stepLimit = UInt64(UInt32.max)
    /// The number of the batch that follows a refusal for a full disk. That batch sends only steps that free space,
    /// such as `history_remove`. Otherwise they would wait forever behind the refused step.
    private var removalBatch: UInt64?
    private var receipts = Receipts.unknown
    private var standby = StandbyWait.copied
    /// A step was answered since the last wait for the standby began, so the next wait includes this partition.
    private var hasNewAnswers = false
    private var isProbing = false

    // MARK: Claims

    var needsClaim: Bool { claim == .missing }

    func isOpen(in batch: UInt64) -> Bool { if case .held(let first) = claim { batch >= first } else { false } }

    mutating func requestClaim(id: UInt64) {
        assert(needsClaim, "one claim at a time")
        claim = .requested
        claimID = id
    }

    /// Opens the lane from the next batch on. `batch` was read before the claim was granted, so a former reader may
    /// have published and deleted its rows since. The partition may have forgotten the receipts of those rows, and
    /// would then publish them again.
    mutating func noteClaimGranted(in batch: UInt64) {
        assert(claim == .requested, "only its answer ends a request")
        claim = .held(firstBatch: batch + 1)
        receipts = .unknown
        delay = .routine
    }

    mutating func noteClaimRefused(_ refusal: OutboxRefusal) {
        assert(claim == .requested, "only its answer ends a request")
        claim = .missing
        delay = refusal.delay
    }

    /// Closes the lane for the rest of `batch`. If another reader has fenced this one, the lane needs a new claim.
    ///
    /// - Parameter claimID: the claim under which the refused request was sent. An earlier claim's refusal is ignored.
    mutating func close(after refusal: OutboxRefusal, claimID: UInt64, in batch: UInt64) {
        guard claimID == self.claimID, case .held = claim else { return }
        if isOpen(in: batch) { delay = refusal.delay }
        claim = refusal.isFenced ? .missing : .held(firstBatch: batch + 1)
    }

    // MARK: Steps

    mutating func beginBatch() { steps = 0 }

    /// Whether `stepLimit` and `removalBatch` allow the step in this batch. The caller checks `isOpen` first.
    func admits(_ step: OutboxStep, in batch: UInt64) -> Bool {
        steps < stepLimit && (step.onlyRemoves || removalBatch != batch)
    }

    mutating func noteStepSent(ofRow id: Int64) {
        steps += 1
        if case .upTo(let highest) = receipts, highest >= id { return }
        receipts = .upTo(id: id)
    }

    mutating func note(_ answer: OutboxAnswer, to step: OutboxStep, in batch: UInt64) {
        hasNewAnswers = true
        stepLimit += 1
        guard case .failure(let refusal) = answer else { return }
        if refusal.isTimeout { stepLimit = 1 }
        if refusal.isDiskFull, !step.onlyRemoves { removalBatch = batch + 1 }
    }

    // MARK: Receipts

    /// Returns true if the partition is to be told to forget its receipts, because all their rows are below `floor`.
    mutating func beginForgetting(below floor: Int64, in batch: UInt64) -> Bool {
        guard isOpen(in: batch), case .upTo(let highest) = receipts, highest < floor else { return false }
        receipts = .forgotten
        return true
    }

    mutating func noteForgettingRefused() { receipts = .unknown }

    // MARK: The standby

    var isCopied: Bool { standby == .copied }

    /// Begins a wait for the standby, unless no step was answered since the last wait began.
    mutating func awaitStandby() {
        if exchange(&hasNewAnswers, with: false) { standby = .needsIndex }
    }

    /// Returns true if the partition is to be asked how far the standby has got.
    mutating func beginProbe() -> Bool { !isCopied && !exchange(&isProbing, with: true) }

    mutating func endProbe(with answer: OutboxAnswer) {
        assert(isProbing && !isCopied, "only the answer to a probe ends a wait")
        isProbing = false
        guard case .success(.copied(let applied, let copied)?) = answer else { return }
        // Later answers never raise the awaited index, or the standby of a busy partition might never reach it.
        let index = if case .awaiting(let known) = standby { min(known, applied) } else { applied }
        standby = copied >= index ? .copied : .awaiting(index)
    }
}
