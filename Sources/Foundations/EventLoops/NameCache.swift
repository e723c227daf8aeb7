import NIOCore
import Primitives

/// Resolves the names that one shard dials. Every request checks for new addresses, but gets the previous ones if the
/// name server is slow or down. Concurrent requests for a name share one lookup.
///
/// Confined to its shard's loop.
package final class NameCache: @unchecked Sendable {
    private struct Entry {
        var cache = AddressCache(lifetime: .zero)
        var latest = HostLookup()
        var waiting: [(HostLookup) -> Void] = []
    }

    private static let capacity = 1024

    private let loop: EpollLoop
    private var entries: [String: Entry] = [:]

    init(_ loop: EpollLoop) { self.loop = loop }

    /// Calls `done` once, on the loop, after this returns.
    package func lookUp(_ host: String, done: @escaping (HostLookup) -> Void) {
        loop.assertInEventLoop()
        if entries.count >= NameCache.capacity { entries = entries.filter { !$0.value.waiting.isEmpty } }
        entries[host, default: Entry()].waiting.append(done)
        let now = MonotonicClock.now()
        guard entries[host]?.cache.startLookup(at: now) == true else { return loop.execute { self.answer(host) } }
        loop.scheduleTask(deadline: .uptimeNanoseconds((now + AddressCache.grace).nanoseconds)) { self.answer(host) }
        HostLookup.start(host) { [self] found in
            loop.execute { [self] in
                entries[host]?.latest = found
                entries[host]?.cache.finishLookup(found.addresses, at: MonotonicClock.now())
                answer(host)
            }
        }
    }

    private func answer(_ host: String) {
        guard let entry = entries[host], let addresses = entry.cache.addresses(at: MonotonicClock.now()) else { return }
        entries[host]?.waiting = []
        var result = entry.latest
        result.addresses = addresses
        for done in entry.waiting { done(result) }
    }
}
