import Hubs
import Primitives
import Rooms

/// A reader's dealings with the partitions of rooms: it claims them, stamps the steps that go to them, lets them forget
/// deleted rows, and asks what the standby has copied. A partition that does not answer holds up only its own steps.
final class OutboxPartitions {
    private struct Lane {
        var claim: UInt64 = 0
        var isClaiming = false
        /// The first batch whose steps may be sent. Nil without a claim.
        var firstBatch: UInt64?
        /// Why they may not. Empty while the first claim is under way.
        var problem = ""
        /// The number of the current batch's steps.
        var steps: UInt64 = 0
        /// A timeout lowers it to one, and each other answer raises it by one. Steps that have timed out are still
        /// queued, so repeating all of them would keep a slow partition overloaded forever.
        var stepLimit = UInt64(UInt32.max)
        /// The batch after one that has met full disks. It sends only removals, which would otherwise never get past
        /// the first refusal.
        var removalBatch: UInt64?
        /// No receipt has a higher ID. Nil if there are none.
        var highestID: Int64? = Lane.unknownID
        /// A step was decided since `awaitStandby`.
        var hasNews = false
        /// The entry that the standby must reach, which is `.max` until the owner has named it.
        var awaited: LogIndex?
        var isProbing = false

        /// Only the floor of an empty table is higher.
        static let unknownID = Int64.max - 1
    }

    private static let claimPause = Interval.milliseconds(250)
    /// Steps carry the floor too, so only a partition that has gone quiet needs a command of its own.
    private static let forgetPause = Interval.seconds(1)
    private static let probePauses = Backoff(first: .milliseconds(50), longest: .seconds(2))

    let hub: Hub
    /// Called when a partition has been claimed.
    var onClaim: () -> Void = {}

    private let outbox: UInt64
    private let map: PartitionMap
    private let session: SessionID
    private var random: Xoshiro256
    private var lanes: [Lane]
    private var batch: UInt64 = 0
    private var floor = Int64.min
    private var lastCommand: UInt64 = 0
    private var pending: [UInt64: (OutboxAnswer) -> Void] = [:]
    private var nextClaim = Instant.zero
    private var nextForget = Instant.zero
    private var nextProbe = Instant.zero
    private var probes = 0

    init(name: String, hub: Hub, session: SessionID, seed: UInt64) {
        let map = hub.settings.map
        self.hub = hub
        self.map = map
        self.session = session
        outbox = name.utf8.reduce(UInt64(1)) { SplitMix64.mix($0 ^ UInt64($1)) }
        random = Xoshiro256(seed: seed)
        lanes = Array(repeating: Lane(), count: map.partitions)
    }

    // MARK: Requests

    func receive(_ answer: OutboxAnswer, to command: UInt64) { pending.removeValue(forKey: command)?(answer) }

    /// Drops all completions, which refer back to their callers.
    func abandon() {
        pending = [:]
        onClaim = {}
    }

    private func expect(_ done: @escaping (OutboxAnswer) -> Void) -> RequestToken {
        lastCommand += 1
        pending[lastCommand] = done
        return RequestToken(session: session, command: lastCommand)
    }

    private func stamp(_ action: OutboxStamp.Action, in lane: Int) -> OutboxStamp {
        OutboxStamp(outbox: outbox, claim: lanes[lane].claim, batch: batch, floor: floor, action)
    }

    private func send(_ action: OutboxStamp.Action, to lane: Int, _ done: @escaping (OutboxAnswer) -> Void) {
        hub.send(stamp(action, in: lane), to: PartitionID(UInt32(lane)), expect(done))
    }

    // MARK: Claims

    /// Claims the partitions that this reader does not hold.
    func claim(at now: Instant) {
        guard now >= nextClaim else { return }
        nextClaim = now + OutboxPartitions.claimPause
        for lane in lanes.indices where lanes[lane].firstBatch == nil && !lanes[lane].isClaiming {
            lanes[lane].claim = random.next()
            lanes[lane].isClaiming = true
            send(.claim, to: lane) { [self] answer in
                lanes[lane].isClaiming = false
                if case .failure(let refusal) = answer {
                    lanes[lane].problem = refusal.reason
                    return
                }
                // The current batch may have rows that a former reader has deleted, and the partition has forgotten.
                lanes[lane].firstBatch = batch + 1
                lanes[lane].highestID = Lane.unknownID
                lanes[lane].problem = ""
                onClaim()
            }
        }
    }

    private func isOpen(_ lane: Int) -> Bool { batch >= lanes[lane].firstBatch ?? .max }

    /// Closes the lane for the rest of the batch, or until it is claimed again.
    private func note(_ refusal: OutboxRefusal, in lane: Int, claim: UInt64) {
        guard lanes[lane].claim == claim, lanes[lane].firstBatch != nil else { return }
        if isOpen(lane) { lanes[lane].problem = refusal.reason }
        lanes[lane].firstBatch = refusal.isFenced ? nil : batch + 1
    }

    // MARK: Batches

    /// Call it before the table is read.
    func beginBatch() {
        batch += 1
        for lane in lanes.indices { lanes[lane].steps = 0 }
    }

    /// Takes the lowest ID that the batch's read has found.
    func noteFloor(_ lowestID: Int64?, at now: Instant) {
        floor = lowestID ?? .max
        guard now >= nextForget else { return }
        nextForget = now + OutboxPartitions.forgetPause
        for lane in lanes.indices where isOpen(lane) && lanes[lane].highestID ?? .max < floor {
            let claim = lanes[lane].claim
            lanes[lane].highestID = nil
            send(.forget, to: lane) { [self] answer in
                guard case .failure(let refusal) = answer else { return }
                lanes[lane].highestID = Lane.unknownID
                if refusal.isFenced { note(refusal, in: lane, claim: claim) }
            }
        }
    }

    /// Calls `done` once, possibly before it returns. With a receipt, a step for a stored room takes effect once, and
    /// only after all that this batch has sent to the partition before.
    func perform(
        _ step: OutboxStep,
        as receipt: OutboxReceipt?,
        _ creation: OutboxCreation? = nil,
        _ done: @escaping (OutboxAnswer) -> Void
    ) {
        func postpone(_ reason: String) { done(.failure(OutboxRefusal(reason, isTemporary: true))) }
        guard let receipt, let room = step.room, hub.stores(room) else {
            let token = expect(done)
            if let refusal = step.start(token) { receive(.failure(refusal), to: token.command) }
            return
        }
        let lane = Int(map.partition(of: room).rawValue)
        guard isOpen(lane) else { return postpone(lanes[lane].problem) }
        guard lanes[lane].steps < lanes[lane].stepLimit, step.onlyRemoves || lanes[lane].removalBatch != batch else {
            return postpone("")
        }
        let claim = lanes[lane].claim
        let creation = hub.supportsOutboxCreations ? creation : nil
        let token = expect { [self] answer in
            lanes[lane].hasNews = true
            lanes[lane].stepLimit += 1
            guard case .failure(let refusal) = answer else { return done(answer) }
            if refusal.isTimeout { lanes[lane].stepLimit = 1 }
            if refusal.isDiskFull, !step.onlyRemoves { lanes[lane].removalBatch = batch + 1 }
            // Without the creation, the partition would repeat this refusal from its receipt.
            if refusal.isErasureLimit, creation != nil { return postpone(refusal.reason) }
            if refusal.isTemporary { note(refusal, in: lane, claim: claim) }
            done(answer)
        }
        var refusal: OutboxRefusal?
        var next = stamp(.step(number: lanes[lane].steps + 1, receipt), in: lane)
        next.creation = creation
        if hub.stamp(token, with: next, during: { refusal = step.start(token) }) {
            let highest = max(lanes[lane].highestID ?? .min, receipt.id)
            lanes[lane].steps += 1
            lanes[lane].highestID = highest
        }
        guard let refusal else { return }
        pending[token.command] = nil
        done(.failure(refusal))
    }

    // MARK: The standby

    /// Whether the standby has all steps that were decided before the last call to `awaitStandby`.
    var isCopied: Bool { lanes.allSatisfy { $0.awaited == nil } }

    func awaitStandby() {
        assert(isCopied, "one wait at a time")
        (nextProbe, probes) = (.zero, 0)
        for lane in lanes.indices where lanes[lane].hasNews {
            lanes[lane].hasNews = false
            lanes[lane].awaited = LogIndex.max
        }
    }

    func probe(at now: Instant) {
        guard now >= nextProbe else { return }
        nextProbe = now + OutboxPartitions.probePauses.pause(doubled: probes / 4)
        probes = min(probes + 1, 40)
        for lane in lanes.indices where lanes[lane].awaited != nil && !lanes[lane].isProbing {
            lanes[lane].isProbing = true
            send(.probe, to: lane) { [self] answer in
                lanes[lane].isProbing = false
                guard case .success(.copied(let applied, let copied)?) = answer else { return }
                let awaited = min(lanes[lane].awaited ?? 0, applied)
                lanes[lane].awaited = copied >= awaited ? nil : awaited
            }
        }
    }
}
