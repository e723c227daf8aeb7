import Primitives

/// Decides how many of the connections with output are written in a turn.
///
/// A write costs the kernel about the same for one small message as for ten. A large fan-out is therefore written in
/// slices, with the shard's input read in between: a message that arrives meanwhile joins the writes that are still to
/// come, instead of waiting for a round of its own.
struct FlushPacer {
    private static let shortestSlice = Interval.microseconds(500)
    private static let writesPerClockRead = 32
    /// From this size in bytes, a write gains nothing from further messages.
    private static let largeWrite = 32 << 10

    private var writes = 0
    private var sliceEnd = Instant.zero
    /// When the last slice ended, if it left output behind.
    private var interrupted: Instant?

    mutating func beginSlice(at now: Instant) {
        writes = 0
        // However busy the shard is otherwise, writing gets four fifths of its time.
        sliceEnd = now + max(FlushPacer.shortestSlice, (now - (interrupted.take() ?? now)) * 4)
    }

    /// Counts a write, after which `waiting` connections are left. Returns false if they have to wait for a later turn.
    mutating func wrote(bytes: Int, waiting: Int, clock: () -> Instant) -> Bool {
        writes += 1
        guard waiting > 0, writes % FlushPacer.writesPerClockRead == 0, bytes < FlushPacer.largeWrite else {
            return true
        }
        let now = clock()
        if now >= sliceEnd { interrupted = now }
        return interrupted == nil
    }
}
