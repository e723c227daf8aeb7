import NIOCore
import Primitives

/// An event loop and everything that it owns. A shard has no locks: except for `index`, `loop` and `pulse`, all members
/// belong to the loop's thread. Other threads use an `Inbox` or `loop.execute`.
package final class Shard: @unchecked Sendable {
    /// The phases at the end of a turn, in order.
    package enum Phase: Sendable {
        /// Run the cores with the new input, and pass their output to the log and the links.
        case step
        /// Send what was gathered during the turn.
        case flush
    }

    package let index: Int
    package let loop: EpollLoop
    package let pulse = LoopPulse()
    package var entropy = Entropy()
    package let names: NameCache
    /// The buffer for all reads of the shard's sockets. Its size limits what one turn reads from one connection.
    let readBuffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 64)

    private var stepWork: [() -> Void] = []
    private var flushWork: [() -> Void] = []
    private var isStepDue = false
    private var isFlushDue = false
    private var isPosted = false
    private var isRunning = false
    private var unflushed: [ByteStream] = []
    private var isFlushing = false
    /// Streams with bytes in the loop's `uring`, which are sent together.
    private var gathered: ContiguousArray<ByteStream> = []
    private var ticker: Ticker?
    private var tickWork: [(Instant, Timestamp) -> Void] = []

    init(index: Int, uring: UringUse, pollsIfBusy: Bool) {
        self.index = index
        loop = EpollLoop(name: "shard \(index)", uring: uring, pollsIfBusy: pollsIfBusy)
        names = NameCache(loop)
    }

    deinit { readBuffer.deallocate() }

    // MARK: End of a turn

    /// Adds a closure that runs at the end of every turn for which `setNeeds(phase)` was called. Closures run in the
    /// order in which they were added.
    package func atEndOfTurn(_ phase: Phase, _ work: @escaping () -> Void) {
        loop.assertInEventLoop()
        if phase == .step { stepWork.append(work) } else { flushWork.append(work) }
    }

    /// Requests a phase at the end of this turn, when all its sockets were read. The input of a turn is
    /// therefore handled as one batch, and each connection is flushed once. Call it whenever there is work for the
    /// phase. Repeated calls are cheap.
    package func setNeeds(_ phase: Phase) {
        assert(loop.inEventLoop)
        if phase == .step { isStepDue = true } else { isFlushDue = true }
        // While the phases run, a later phase can still be requested for this turn. An earlier one runs in the next
        // turn (see `endTurn`).
        guard !isPosted, !isRunning else { return }
        isPosted = true
        loop.needsEndOfTurn(of: self)
    }

    /// Called by the loop.
    func endTurn() {
        isPosted = false
        isRunning = true
        if isStepDue {
            isStepDue = false
            for work in stepWork { work() }
        }
        if isFlushDue {
            isFlushDue = false
            isFlushing = true
            for work in flushWork { work() }
            flushStreams()
        }
        isRunning = false
        guard isStepDue || isFlushDue else { return }
        // Runs in the next turn, after the sockets were read.
        isPosted = true
        loop.needsEndOfTurn(of: self)
    }

    private func flushStreams() {
        var index = 0
        while index < unflushed.count {
            unflushed[index].flush()
            index += 1
        }
        if index > 0 { unflushed.removeAll(keepingCapacity: true) }
        // Handlers may write when they learn that their stream is not writable. Such data is not gathered.
        isFlushing = false
        sendGathered()
    }

    /// Gathers the bytes of a stream that is being flushed at the end of the turn, so that they are sent together with
    /// those of others. Returns false if the stream should send them itself.
    func gather(_ bytes: UnsafeRawBufferPointer, of stream: ByteStream) -> Bool {
        guard isFlushing, let uring = loop.uring, bytes.count <= Uring.bufferSize else { return false }
        if gathered.count == Uring.capacity { sendGathered() }
        uring.prepareToSend(at: gathered.count, bytes, to: stream.number)
        gathered.append(stream)
        return true
    }

    func sendGathered() {
        guard !gathered.isEmpty, let uring = loop.uring else { return }
        uring.send(gathered.count)
        var behind: [ByteStream] = []
        for (index, stream) in gathered.enumerated()
        where stream.gatheredBytesSent(uring.result(at: index), of: uring.bytes(at: index)) {
            behind.append(stream)
        }
        gathered.removeAll(keepingCapacity: true)
        for stream in behind { stream.checkHighWater() }
    }

    /// Schedules a flush at the end of the turn. The stream must not schedule itself twice.
    func flushAtEndOfTurn(_ stream: ByteStream) {
        unflushed.append(stream)
        setNeeds(.flush)
    }

    // MARK: Ticks

    /// Starts the shard's timer. The first call decides the period. Late ticks are not repeated.
    package func startTicking(every period: Interval = .milliseconds(10)) {
        loop.assertInEventLoop()
        precondition(period > .zero)
        guard ticker == nil else { return }
        let started = Ticker(shard: self, period: period)
        ticker = started
        started.arm(after: MonotonicClock.now())
    }

    /// Adds a closure that is called on every tick. Closures run in the order in which they were added.
    package func atEveryTick(_ work: @escaping (_ now: Instant, _ wall: Timestamp) -> Void) {
        loop.assertInEventLoop()
        tickWork.append(work)
    }

    func tick(now: Instant) {
        let wall = WallClock.now()
        for work in tickWork { work(now, wall) }
    }

    /// Called during a tick: lets the loop sleep for `interval` instead of one period.
    package func postponeTick(for interval: Interval) { ticker?.postpone(for: interval) }

    /// What the last tick passed to `postponeTick`. Zero if the shard ticks at its normal rate.
    package var tickPause: Interval { ticker?.postponement ?? .zero }

    /// Brings the clocks of an idle shard up to date, before it gets a new connection.
    func wake() {
        guard tickPause > .zero else { return }
        tick(now: MonotonicClock.now())
        ticker?.restart()
    }

    /// Cancels `postponeTick`: the next tick comes immediately.
    package func resumeTicking() { ticker?.resume() }

    package func stopTicking() {
        loop.assertInEventLoop()
        ticker?.stop()
        ticker = nil
        pulse.stop()
    }

    // MARK: What the edges ask of their loop

    package var now: Instant { MonotonicClock.now() }
    package var wall: Timestamp { WallClock.now() }
    package func needsSettling() { setNeeds(.step) }
    package func needsFlush() { setNeeds(.flush) }
}

/// The only periodic timer of a shard. It is used to check the deadlines of connections, sessions and groups, instead
/// of one timer for each, because cancelling a timer of the loop scans all of them.
final class Ticker: @unchecked Sendable {
    private let shard: Shard
    private let period: Interval
    private var due = Instant.zero
    private var isStopped = false
    /// Replaces the period for the coming tick.
    private(set) var postponement: Interval?
    /// Counts the timers. Only the latest one ticks.
    private var generation = 0

    init(shard: Shard, period: Interval) {
        self.shard = shard
        self.period = period
    }

    func arm(after now: Instant) {
        let interval = postponement ?? period
        due = due + interval
        if due <= now { due = now + interval }
        schedule()
    }

    private func schedule() {
        generation += 1
        shard.pulse.expectBeat(at: due)
        shard.loop.schedule(at: due) { [generation] in
            if generation == self.generation { self.beat() }
        }
    }

    func postpone(for interval: Interval) { postponement = interval > period ? interval : nil }

    func restart() {
        postponement = nil
        due = MonotonicClock.now() + period
        schedule()
    }

    func resume() {
        let now = MonotonicClock.now()
        guard postponement.take() != nil, due > now else { return }
        due = now
        schedule()
    }

    func stop() { isStopped = true }

    private func beat() {
        guard !isStopped else { return }
        let now = MonotonicClock.now()
        shard.pulse.beat(at: now, lateness: now - due, idleTime: shard.loop.idleTime)
        postponement = nil
        shard.tick(now: now)
        if postponement != nil { due = now }
        arm(after: MonotonicClock.now())
    }
}
