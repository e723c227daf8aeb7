import Primitives

/// Limits the rate at which a shard sends snapshots, so that they do not slow down live traffic on links and disks.
struct TransferRateLimit {
    private let bytesPerSecond: Int
    private var nextChunk = Instant.zero

    init(bytesPerSecond: Int) { self.bytesPerSecond = bytesPerSecond }

    func allowsChunk(at now: Instant) -> Bool { nextChunk <= now }

    mutating func spend(bytes: Int, at now: Instant) {
        nextChunk = max(now, nextChunk) + Interval(nanoseconds: UInt64(bytes) * 1_000_000_000 / UInt64(bytesPerSecond))
    }
}
