import Primitives

/// The addresses of one host name, and when to look it up again.
package struct AddressCache {
    /// How long requests wait for a lookup before they use the previous addresses.
    package static let grace = Interval.milliseconds(200)
    private static let retryDelay = Interval.seconds(1)
    /// How long after their lookup the addresses stand in for failed lookups.
    private static let fallback = Interval.seconds(600)

    private let lifetime: Interval
    private var known: [String] = []
    private var knownAt = Instant.zero
    private var nextLookup = Instant.zero
    private var lookupStart: Instant?

    /// - Parameter lifetime: how long an answer is used without another lookup.
    package init(lifetime: Interval = .seconds(5)) { self.lifetime = lifetime }

    /// Returns true if the caller has to look up the name, and then call `finishLookup`.
    package mutating func startLookup(at now: Instant) -> Bool {
        guard lookupStart == nil, now >= nextLookup else { return false }
        lookupStart = now
        return true
    }

    /// - Parameter found: empty if the lookup has failed.
    package mutating func finishLookup(_ found: [String], at now: Instant) {
        lookupStart = nil
        nextLookup = now + (found.isEmpty ? AddressCache.retryDelay : lifetime)
        if !found.isEmpty || now - knownAt > AddressCache.fallback { (known, knownAt) = (found, now) }
    }

    /// Nil while requests have to wait for the lookup, and empty if the name is unknown.
    package func addresses(at now: Instant) -> [String]? {
        guard let lookupStart else { return known }
        return !known.isEmpty && now - lookupStart >= AddressCache.grace ? known : nil
    }
}
