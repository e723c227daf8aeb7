import Keys
import Primitives

/// Chooses the time of reads that bypass the log, so that they agree with all writes on what has expired.
///
/// A read runs at the present time, unless it could then see an expiry that the log has not reached (`ExpiryHorizon`).
/// In that case it waits for an entry with that time or a later one, and runs at the time of the log.
struct ReadClock {
    private var horizon = ExpiryHorizon()
    /// Oldest first.
    private(set) var waiting: [KeyOwner.Read] = []

    mutating func mustWait(_ batch: UnsafeRawBufferPointer, at time: Timestamp, _ keys: inout KeyPartition) -> Bool {
        horizon.isCrossed(by: batch, at: time, in: &keys)
    }

    /// Returns the time at which the read runs, or nil if it has begun to wait.
    mutating func admit(_ read: KeyOwner.Read, at time: Timestamp, until deadline: Instant, _ keys: inout KeyPartition)
        -> Timestamp?
    {
        guard read.batch.withUnsafeBytes({ mustWait($0, at: time, &keys) }) else { return time }
        // A read waits once at most, however many keys expire in the meantime.
        if read.awaitedTime != nil { return keys.now }
        var read = read
        read.awaitedTime = time
        read.deadline = min(read.deadline, deadline)
        waiting.append(read)
        return nil
    }

    /// The keys have been replaced.
    mutating func forgetHorizon() { horizon = ExpiryHorizon() }

    mutating func takeReady(logTime: Timestamp) -> [KeyOwner.Read] { take { $0.awaitedTime ?? 0 <= logTime } }

    mutating func takeOverdue(at now: Instant) -> [KeyOwner.Read] { take { $0.deadline <= now } }

    private mutating func take(where matches: (KeyOwner.Read) -> Bool) -> [KeyOwner.Read] {
        guard waiting.contains(where: matches) else { return [] }
        defer { waiting.removeAll(where: matches) }
        return waiting.filter(matches)
    }
}
