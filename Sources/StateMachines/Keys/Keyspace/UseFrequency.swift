import Primitives

/// How often a key is used, as the LFU policies estimate it: a logarithmic counter that is incremented
/// probabilistically, and decays while the key is not used.
///
/// It takes the place of the time that the LRU policies need, in the same 32 bits. Source of the rules:
/// https://redis.io/docs/latest/develop/reference/eviction/ and Redis 7's evict.c.
struct UseFrequency: Equatable, Sendable {
    /// The count of a new key. It is above 0, so that new keys are not evicted before they can be used.
    static let initialCount: UInt8 = 5

    var count: UInt8
    /// The last use in minutes since 1970. The high bits are missing, so the time wraps around every eight years.
    private var minute: UInt32

    private static let minuteMask: UInt32 = (1 << 22) - 1
    /// Lower values are frequencies. Higher ones are timestamps in seconds left by an LRU policy: as a time, this value
    /// is in 2004.
    private static let firstTime: UInt32 = 1 << 30

    init(count: UInt8 = initialCount, now: Int64) {
        self.count = count
        minute = UInt32(truncatingIfNeeded: now / 60_000) & UseFrequency.minuteMask
    }

    /// Reads the field of a key. A key that has not been used since an LRU policy was in force counts as new at that
    /// time.
    init(field: UInt32) {
        let isTime = field >= UseFrequency.firstTime
        count = isTime ? UseFrequency.initialCount : UInt8(truncatingIfNeeded: field)
        minute = isTime ? field / 60 & UseFrequency.minuteMask : field >> 8
    }

    var field: UInt32 { minute << 8 | UInt32(count) }

    /// Returns the frequency at another time, as if the key were used then. The count falls by one for every
    /// `lfu-decay-time` minutes without a use.
    func decayed(to now: Int64, _ configuration: KeyspaceConfiguration) -> UseFrequency {
        var later = UseFrequency(count: count, now: now)
        let idle = Int64((later.minute &- minute) & UseFrequency.minuteMask)
        if configuration.lfuDecayTime > 0 {
            later.count -= UInt8(min(Int64(count), idle / configuration.lfuDecayTime))
        }
        return later
    }

    /// Counts a use. The higher the count and `lfu-log-factor` are, the less likely it is to rise.
    mutating func use(_ configuration: KeyspaceConfiguration, _ random: inout Xoshiro256) {
        let excess = UInt64(max(count, UseFrequency.initialCount) - UseFrequency.initialCount)
        if random.below(excess * UInt64(configuration.lfuLogFactor) + 1) == 0 { raise() }
    }

    /// Increments the counter for a use that has already passed the random draw.
    mutating func raise() { if count < .max { count += 1 } }
}

/// What a command that changes a key leaves in its `usedAt` and `loggedUse`.
enum KeyUse: Sendable {
    /// For the LRU policies, and when nothing is evicted: the time in seconds since 1970.
    case time(UInt32)
    /// For the LFU policies: the frequency of a new key. That of others changes only when `Keyspace.countUse` counts.
    case firstOf(UseFrequency)

    /// The field of a new key.
    var field: UInt32 {
        switch self {
        case .time(let time): time
        case .firstOf(let frequency): frequency.field
        }
    }
}
