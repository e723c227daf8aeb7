/// Counts of hits, misses, expirations, evictions and invalidations.
package struct KeyUseCounts: Equatable, Sendable {
    enum Event {
        case hit
        case miss
        case expiry
        case eviction
        case invalidation
    }

    package private(set) var hits: UInt64 = 0
    package private(set) var misses: UInt64 = 0
    package private(set) var expired: UInt64 = 0
    package private(set) var evicted: UInt64 = 0
    package private(set) var invalidated: UInt64 = 0

    package init() {}

    mutating func add(_ event: Event) {
        switch event {
        case .hit: hits &+= 1
        case .miss: misses &+= 1
        case .expiry: expired &+= 1
        case .eviction: evicted &+= 1
        case .invalidation: invalidated &+= 1
        }
    }

    package mutating func add(_ other: KeyUseCounts) {
        hits &+= other.hits
        misses &+= other.misses
        expired &+= other.expired
        evicted &+= other.evicted
        invalidated &+= other.invalidated
    }
}

/// Counts since the start of this replica. They are not part of the replicated state.
package struct KeyspaceStatistics: Sendable {
    package var total = KeyUseCounts()
    /// In the order of `KeyCategories.rows`.
    package var categories: [KeyUseCounts] = []
    /// Approximately what Redis calls dirty: changes of keys by commands (`rdb_changes_since_last_save`).
    package var changes: UInt64 = 0
    package var expiredFields = 0

    package init() {}

    /// Resets all counts except `changes`, because unsaved changes stay unsaved.
    mutating func reset() {
        expiredFields = 0
        total = KeyUseCounts()
        categories = categories.map { _ in KeyUseCounts() }
    }
}
