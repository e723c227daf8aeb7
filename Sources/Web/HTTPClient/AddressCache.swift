import Primitives

/// The addresses of one host name, and when to look it up again.
///
/// libcurl's own lookups would count against the connect timeout, block the loop when their request times out, and be
/// lost with it. A name server that is slower than a hook's timeout would then fail every call.
struct AddressCache {
    /// How long requests wait for a lookup before they use the previous addresses.
    static let grace = Interval.milliseconds(200)
    private static let lifetime = Interval.seconds(5)
    private static let retryDelay = Interval.seconds(1)
    /// How long after their lookup the addresses stand in for failed lookups.
    private static let fallback = Interval.seconds(600)

    private var known: [String] = []
    private var knownAt = Instant.zero
    private var nextLookup = Instant.zero
    private var lookupStart: Instant?

    /// Returns true if the caller has to look up the name, and then call `finishLookup`.
    mutating func startLookup(at now: Instant) -> Bool {
        guard lookupStart == nil, now >= nextLookup else { return false }
        lookupStart = now
        return true
    }

    /// - Parameter found: empty if the lookup has failed.
    mutating func finishLookup(_ found: [String], at now: Instant) {
        lookupStart = nil
        nextLookup = now + (found.isEmpty ? AddressCache.retryDelay : AddressCache.lifetime)
        if !found.isEmpty || now - knownAt > AddressCache.fallback { (known, knownAt) = (found, now) }
    }

    /// Nil while requests have to wait for the lookup, and empty if the name is unknown.
    func addresses(at now: Instant) -> [String]? {
        guard let lookupStart else { return known }
        return !known.isEmpty && now - lookupStart >= AddressCache.grace ? known : nil
    }
}
