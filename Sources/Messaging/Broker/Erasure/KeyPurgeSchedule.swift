import Primitives

/// Decides when a replica of keys drops the commands that have published messages, one of which may be erased.
///
/// Its forwarding queue numbers the messages alike on all replicas of both regions, so a number is the barrier.
/// `vencejo erase` names it. Each purge writes all keys, so the more there are, the longer the replica rests
/// afterwards.
struct KeyPurgeSchedule {
    /// The messages up to this one have to leave the disk.
    private(set) var messages: UInt64 = 0
    /// They include those of this many erasures of the cluster. 0 if that is not known.
    private(set) var erasures: UInt64 = 0
    private var dueAt: Instant?
    private var restsUntil = Instant.zero

    /// Without new erasures, later messages need no purge.
    mutating func request(messages: UInt64, erasures: UInt64) {
        guard erasures == 0 || erasures != self.erasures else { return }
        self.messages = max(self.messages, messages)
        if erasures > 0 { self.erasures = erasures }
    }

    /// Returns true if a purge begins now.
    ///
    /// - Parameter forwarded: the messages up to this one have left the forwarding queue, which is part of a snapshot.
    mutating func begins(forwarded: UInt64, keyBytes: Int, at now: Instant, delay: Interval, cleanup: Interval) -> Bool
    {
        let due = dueAt ?? max(now + delay, restsUntil)
        dueAt = due
        guard now >= due, forwarded >= messages else { return false }
        let mebibytes = UInt64(clamping: keyBytes >> 20)
        dueAt = nil
        restsUntil = now + min(delay * (1 + mebibytes), cleanup * 5)
        return true
    }
}
