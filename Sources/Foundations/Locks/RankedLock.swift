import Glibc

/// The lock order of the whole process. A thread may only take a lock of a higher rank than all locks that it holds, so
/// it never holds two locks of the same rank. This rules out deadlocks.
///
/// Shards own their data and need no locks for it. The remaining locks, outermost first:
///
/// | Rank | Guards | Held for |
/// |---|---|---|
/// | `lifecycle` | start, drain and stop of a node | control plane only |
/// | `registry` | lists read by several threads: listeners, status | a copy in or out |
/// | `storage` | the queue in front of the log's writer thread | an append or a swap |
/// | `inbox` | a shard's inbox | an append or a swap |
/// | `metrics` | published figures | a copy in or out |
///
/// No ranked lock is held while code of another module runs, while waiting for I/O, or across turns.
@usableFromInline package enum LockRank: UInt8, CaseIterable, Sendable {
    case lifecycle = 1
    case registry = 2
    case storage = 3
    case inbox = 4
    case metrics = 5
}

/// The ranks of the locks that a thread holds, as bits in one thread-specific word. This needs no allocation, and
/// release builds do not use it.
@usableFromInline package enum HeldRanks {
    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        guard pthread_key_create(&key, nil) == 0 else { preconditionFailure("cannot create a thread-specific key") }
        return key
    }()

    @usableFromInline package static func acquire(_ rank: LockRank) {
        let held = UInt(bitPattern: pthread_getspecific(key))
        let bit = UInt(1) << UInt(rank.rawValue)
        precondition(held < bit, "lock order: \(rank) taken while a lock of its rank or a higher one is held")
        pthread_setspecific(key, UnsafeRawPointer(bitPattern: held | bit))
    }

    @usableFromInline package static func release(_ rank: LockRank) {
        let held = UInt(bitPattern: pthread_getspecific(key))
        let bit = UInt(1) << UInt(rank.rawValue)
        pthread_setspecific(key, UnsafeRawPointer(bitPattern: held & ~bit))
    }
}

/// A lock with a rank in the lock order. A debug build stops the process at the first acquisition out of order, even if
/// no other thread makes it a deadlock. In release builds, it is a plain `Lock`.
@usableFromInline package struct RankedLock<Value>: ~Copyable, Sendable {
    @usableFromInline let lock: Lock<Value>
    @usableFromInline package let rank: LockRank

    @inlinable
    package init(_ rank: LockRank, _ value: consuming sending Value) {
        self.rank = rank
        lock = Lock(value)
    }

    /// Runs `body` with the lock held. `body` must be short and must not call other modules.
    @inlinable
    package borrowing func withLock<Result, E: Error>(
        _ body: (inout sending Value) throws(E) -> sending Result
    ) throws(E) -> sending Result {
        #if DEBUG
            HeldRanks.acquire(rank)
            defer { HeldRanks.release(rank) }
        #endif
        return try lock.withLock(body)
    }
}
