import Primitives

/// Decides how many of the connections with output are written in a turn.
///
/// A write costs the kernel about the same for one small message as for ten. A large fan-out is therefore written in
/// slices, with the shard's input read in between: a message that arrives meanwhile joins the writes that are still to
/// come, instead of waiting for a round of its own.
struct FlushPacer {
    /// The writes to all connections that were waiting at one moment.
    private struct Round {
        var size = 0
        var start = Instant.zero
        var writes = 0
        var frames = 0
        var bytes = 0
        var isUrgent = false

        /// Many connections get small messages much faster than they can be written one by one. Left alone, the shard
        /// would spend all its time on such rounds, whatever the rate. The thresholds are low because a room is spread
        /// over the shards, and shorter rounds gather fewer messages.
        var isStreaming: Bool { writes >= 128 && frames >= 4 * writes && bytes < writes * (8 << 10) && !isUrgent }
    }

    private static let shortestSlice = Interval.microseconds(500)
    private static let longestRest = Interval.milliseconds(12)
    private static let writesPerClockRead = 32
    /// From this size in bytes, a write gains nothing from further messages.
    private static let largeWrite = 32 << 10

    private var round = Round()
    private var sliceEnd = Instant.zero
    /// When the last slice ended, if it left output behind.
    private var interrupted: Instant?
    /// The next round waits until this time, so that its writes are larger.
    private(set) var restEnd: Instant?

    /// A message must not wait for a rest.
    mutating func hurry() { (round.isUrgent, restEnd) = (true, nil) }

    /// Returns false during a rest.
    mutating func beginSlice(waiting: Int, at now: Instant) -> Bool {
        if let restEnd, now < restEnd { return false }
        restEnd = nil
        if round.writes == 0 { (round.size, round.start) = (waiting, now) }
        // However busy the shard is otherwise, writing gets four fifths of its time.
        sliceEnd = now + max(FlushPacer.shortestSlice, (now - (interrupted.take() ?? now)) * 4)
        return true
    }

    /// Counts a write, after which `waiting` connections are left. Returns false if they have to wait for a later turn.
    mutating func wrote(frames: Int, bytes: Int, waiting: Int, clock: () -> Instant) -> Bool {
        round.writes += 1
        round.frames += frames
        round.bytes += bytes
        guard waiting > 0 else {
            round = Round()
            return true
        }
        guard round.writes < round.size else { return endRound(waiting: waiting, at: clock()) }
        guard round.writes % FlushPacer.writesPerClockRead == 0, bytes < FlushPacer.largeWrite else { return true }
        let now = clock()
        if now >= sliceEnd { interrupted = now }
        return interrupted == nil
    }

    private mutating func endRound(waiting: Int, at now: Instant) -> Bool {
        if round.isStreaming, waiting > round.size / 2, now > round.start {
            restEnd = now + min((now - round.start) * 2, FlushPacer.longestRest)
        }
        round = Round(size: waiting, start: now)
        return restEnd == nil
    }
}
