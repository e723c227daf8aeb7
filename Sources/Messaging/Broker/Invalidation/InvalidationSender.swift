import Hubs
import Keys
import Primitives

/// Sends pending invalidations to the key partitions until they confirm them. Each partition has one batch in
/// flight, so one that is unavailable holds up no other.
final class InvalidationSender {
    private struct Destination {
        var confirmed: UInt64 = 0
        /// In the distant future while a batch is in flight.
        var nextAttempt = Instant.zero
    }

    private static let retryPause = Interval.milliseconds(20)

    private unowned let context: ShardContext
    private let onProgress: (_ partition: Int, _ confirmed: UInt64) -> Void
    private var destinations: [Destination]

    /// - Parameter onProgress: called when a partition has answered a batch, and is ready for the next one.
    init(_ context: ShardContext, onProgress: @escaping (_ partition: Int, _ confirmed: UInt64) -> Void) {
        self.context = context
        self.onProgress = onProgress
        destinations = Array(repeating: Destination(), count: context.settings.keyPartitions)
    }

    /// All invalidations with a lower number have been applied.
    func firstUnconfirmed(in pending: PendingInvalidations) -> UInt64 {
        zip(pending.partitions, destinations).compactMap { pending.oldest(for: $0, after: $1.confirmed) }.min() ?? .max
    }

    func send(_ pending: PendingInvalidations) {
        for partition in pending.partitions.clamped(to: destinations.indices)
        where destinations[partition].nextAttempt <= context.now {
            let entries = pending.batch(for: partition, after: destinations[partition].confirmed)
            guard !entries.isEmpty else { continue }
            destinations[partition].nextAttempt = .distantFuture
            context.write(InvalidationStep.batch(entries.map(\.invalidation)), toKeyPartition: partition) {
                [weak self] in
                self?.receive($0, to: entries, from: partition)
            }
        }
    }

    private func receive(
        _ result: Result<KeyOutcome, RequestError>,
        to entries: [PendingInvalidations.Entry],
        from partition: Int
    ) {
        guard case .success(.replied(let reply)) = result, let step = InvalidationStep(reply: reply) else {
            destinations[partition].nextAttempt = context.now + InvalidationSender.retryPause
            return
        }
        destinations[partition].nextAttempt = .zero
        if let last = entries.prefix(step.completed).last { destinations[partition].confirmed = last.number }
        onProgress(partition, destinations[partition].confirmed)
    }
}
