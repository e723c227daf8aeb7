import Hubs
import Primitives
import Rooms

/// A reader's dealings with the partitions of rooms: it claims them, stamps the steps that go to them, lets them forget
/// deleted rows, and asks what the standby has copied. A partition that does not answer holds up only its own steps.
///
/// This type sends the requests and paces them. Each partition's state is in its `OutboxLane`.
final class OutboxPartitions {
    private static let claimPause = Interval.milliseconds(250)
    /// Steps carry the floor too, so only a partition that has gone quiet needs a command of its own.
    private static let forgetPause = Interval.seconds(1)
    private static let probePauses = Backoff(first: .milliseconds(50), longest: .seconds(2))
    private static let probesPerDoubling = 4
    /// Bounds the counter. The pause between probes has reached its longest well before.
    private static let maxProbes = 40

    let hub: Hub
    /// Called when a partition has been claimed.
    var onClaim: () -> Void = {}

    private let outbox: UInt64
    private let map: PartitionMap
    private let session: SessionID
    private var random: Xoshiro256
    private var lanes: [OutboxLane]
    /// Numbers the reads of the table.
    private var batch: UInt64 = 0
    /// The table had no row with a lower ID in the last read. In the form of `OutboxStamp.floor`, which is `.min`
    /// before the first read, and `.max` for an empty table.
    private var floor = Int64.min
    private var lastCommand: UInt64 = 0
    private var pending: [UInt64: (OutboxAnswer) -> Void] = [:]
    private var nextClaim = Instant.zero
    private var nextForget = Instant.zero
    private var nextProbe = Instant.zero
    /// The rounds of probes in the current wait for the standby.
    private var probes = 0

    init(name: String, hub: Hub, session: SessionID, seed: UInt64) {
        let map = hub.settings.map
        self.hub = hub
        self.map = map
        self.session = session
        outbox = name.utf8.reduce(UInt64(1)) { SplitMix64.mix($0 ^ UInt64($1)) }
        random = Xoshiro256(seed: seed)
        lanes = Array(repeating: OutboxLane(), count: map.partitions)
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
        OutboxStamp(outbox: outbox, claim: lanes[lane].claimID, batch: batch, floor: floor, action)
    }

    private func send(_ action: OutboxStamp.Action, to lane: Int, _ done: @escaping (OutboxAnswer) -> Void) {
        hub.send(stamp(action, in: lane), to: PartitionID(UInt32(lane)), expect(done))
    }

    // MARK: Claims

    /// Claims the partitions that this reader does not hold.
    func claim(at now: Instant) {
        guard now >= nextClaim else { return }
        nextClaim = now + OutboxPartitions.claimPause
        for lane in lanes.indices where lanes[lane].needsClaim {
            lanes[lane].requestClaim(id: random.next())
            send(.claim, to: lane) { [self] answer in
                if case .failure(let refusal) = answer { return lanes[lane].noteClaimRefused(refusal) }
                lanes[lane].noteClaimGranted(in: batch)
                onClaim()
            }
        }
    }

    // MARK: Batches

    /// Call it before the table is read.
    func beginBatch() {
        batch += 1
        for lane in lanes.indices { lanes[lane].beginBatch() }
    }

    /// Takes the table's lowest ID, or nil if it is empty, and lets partitions forget the receipts of deleted rows.
    func noteFloor(_ lowestID: Int64?, at now: Instant) {
        floor = lowestID ?? .max
        guard now >= nextForget else { return }
        nextForget = now + OutboxPartitions.forgetPause
        for lane in lanes.indices {
            guard lanes[lane].beginForgetting(below: floor, in: batch) else { continue }
            let claimID = lanes[lane].claimID
            send(.forget, to: lane) { [self] answer in
                guard case .failure(let refusal) = answer else { return }
                lanes[lane].noteForgettingRefused()
                if refusal.isFenced { lanes[lane].close(after: refusal, claimID: claimID, in: batch) }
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
        func postpone(_ delay: OutboxDelay) { done(.failure(OutboxRefusal(postponedBy: delay))) }
        guard let receipt, let room = step.room, hub.stores(room) else {
            let token = expect(done)
            if let refusal = step.start(token) { receive(.failure(refusal), to: token.command) }
            return
        }
        let lane = Int(map.partition(of: room).rawValue)
        guard lanes[lane].isOpen(in: batch) else { return postpone(lanes[lane].delay) }
        guard lanes[lane].admits(step, in: batch) else { return postpone(.routine) }
        let claimID = lanes[lane].claimID
        let token = expect { [self] answer in
            lanes[lane].note(answer, to: step, in: batch)
            guard case .failure(let refusal) = answer else { return done(answer) }
            // An erasure that finds too many others under way can succeed later. It is retried only if it carries a
            // creation, because the partition would otherwise repeat the refusal from its receipt.
            if refusal.isErasureLimit, creation != nil { return postpone(refusal.delay) }
            if refusal.isTemporary { lanes[lane].close(after: refusal, claimID: claimID, in: batch) }
            done(answer)
        }
        var refusal: OutboxRefusal?
        var next = stamp(.step(number: lanes[lane].steps + 1, receipt), in: lane)
        next.creation = creation
        if hub.stamp(token, with: next, during: { refusal = step.start(token) }) {
            lanes[lane].noteStepSent(ofRow: receipt.id)
        }
        guard let refusal else { return }
        pending[token.command] = nil
        done(.failure(refusal))
    }

    // MARK: The standby

    /// Whether the standby has all steps that were decided before the last call to `awaitStandby`.
    var isCopied: Bool { lanes.allSatisfy(\.isCopied) }

    func awaitStandby() {
        assert(isCopied, "one wait at a time")
        nextProbe = .zero
        probes = 0
        for lane in lanes.indices { lanes[lane].awaitStandby() }
    }

    /// Asks the partitions that the standby has yet to copy how far it has got, less often the longer the wait lasts.
    func probe(at now: Instant) {
        guard now >= nextProbe else { return }
        nextProbe = now + OutboxPartitions.probePauses.pause(doubled: probes / OutboxPartitions.probesPerDoubling)
        probes = min(probes + 1, OutboxPartitions.maxProbes)
        for lane in lanes.indices {
            guard lanes[lane].beginProbe() else { continue }
            send(.probe, to: lane) { [self] answer in lanes[lane].endProbe(with: answer) }
        }
    }
}
