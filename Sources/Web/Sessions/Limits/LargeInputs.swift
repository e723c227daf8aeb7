import ClientProtocol
import Primitives
import WebSocket

/// Bounds the input that a shard's connections hold beyond `limits.max_size` and `limits.http_head`.
///
/// A page with many rooms reconnects with a large frame or request, which has to be read before anybody knows who has
/// sent it. All such inputs share a budget, and are charged for the bytes that have arrived. If it is used up, those
/// that have been held for long are evicted. Otherwise the input that grows is refused, and its client tries again.
final class LargeInputs {
    /// The share of one input. It ends with the last reference, so whoever keeps the bytes keeps the lease.
    final class Lease {
        fileprivate weak var connection: ClientConnection?
        fileprivate let start: Instant
        fileprivate var bytes = 0

        fileprivate init(_ connection: ClientConnection, at start: Instant) {
            self.connection = connection
            self.start = start
        }
    }

    private struct Entry {
        weak var lease: Lease?
    }

    static let refusal = "busy: too many large frames and requests are arriving at once"
    /// An input is charged again whenever this much more of it has arrived.
    private static let step = 32 << 10
    /// Bounds the number of leases.
    private static let leastCharge = 8 << 10
    /// SDKs give up on their commands after this time.
    private static let patience = Interval.seconds(5)

    private let context: EdgeContext
    /// Oldest first. Leases that have ended stay here, and count in `total`, until the budget seems used up.
    private var entries: [Entry] = []
    private var total = 0

    init(context: EdgeContext) { self.context = context }

    /// How many bytes to wait for before an input of `needed` bytes is charged again.
    static func nextStep(after available: Int, of needed: Int) -> Int { min(needed, available + step) }

    /// Makes a lease cover `excess` bytes, and creates it if necessary. Returns false if the budget is used up.
    func cover(_ excess: Int, of connection: ClientConnection, by lease: inout Lease?) -> Bool {
        guard excess > lease?.bytes ?? 0 else { return true }
        let (bytes, budget) = (max(excess, LargeInputs.leastCharge), 2 * context.limits.frameBytes)
        let added = bytes - (lease?.bytes ?? 0)
        if total + added > budget { reclaim(downTo: budget - added, for: connection) }
        guard total + added <= budget else { return false }
        if lease == nil {
            lease = Lease(connection, at: context.now)
            entries.append(Entry(lease: lease))
        }
        lease?.bytes = bytes
        total += added
        return true
    }

    private func reclaim(downTo wanted: Int, for asking: ClientConnection) {
        let leases = entries.compactMap(\.lease)
        (entries, total) = ([], leases.reduce(0) { $0 + $1.bytes })
        for lease in leases {
            if total > wanted, lease.start + LargeInputs.patience <= context.now, lease.connection !== asking {
                total -= lease.bytes
                lease.connection?.evict()
            } else {
                entries.append(Entry(lease: lease))
            }
        }
    }
}

extension Disconnect {
    static let largeInput = Disconnect(code: Disconnect.tooManyRequests.code, reason: LargeInputs.refusal)

    init(_ error: WebSocketError) { self.init(code: error.closeCode.rawValue, reason: error.reason) }
}
