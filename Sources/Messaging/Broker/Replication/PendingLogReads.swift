import Primitives

/// The log reads that storage has not answered yet.
struct PendingLogReads {
    struct Read {
        let replica: Replica
        /// Called with the entries, or with nil if the disk failed.
        let completion: ([Entry]?) -> Void
    }

    private var reads: [UInt64: Read] = [:]
    private var lastToken: UInt64 = 0

    /// Returns the token that identifies the read to storage.
    mutating func add(_ read: Read) -> UInt64 {
        lastToken += 1
        reads[lastToken] = read
        return lastToken
    }

    mutating func remove(_ token: UInt64) -> Read? { reads.removeValue(forKey: token) }
}
