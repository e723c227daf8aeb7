import Hubs
import Keys
import Primitives

/// Limits the replies that reads build on a shard's event loop. Longer ones are left to the `SlowLane`, which builds
/// one at a time, on another thread, when there is memory for it.
struct QuickReads {
    /// Copying this many bytes takes a few milliseconds.
    static let batchBytes = 4 << 20
    private static let turnBytes = 4 * batchBytes

    /// The bytes of long replies that were built at this time of the shard.
    private var built = (bytes: 0, at: Instant.zero)

    /// Runs a read-only batch. Returns nil if it needs the slow lane.
    ///
    /// This node can decode what its own RESP server has encoded. A peer of another version may send a batch that it
    /// cannot decode, and gets the outcome `.unknown`.
    static func run(
        _ batch: UnsafeRawBufferPointer,
        from relay: RelayID,
        at time: Timestamp,
        on keys: inout KeyPartition,
        _ context: ShardContext
    ) -> KeyOutcome? {
        let memory = context.replyMemory
        let built = context.quickReads.built.at == context.now ? context.quickReads.built.bytes : 0
        let room = built < turnBytes && memory.hasRoom ? batchBytes : ReplyAllowance.shortBytes
        let allowance = ReplyAllowance(limit: memory.limit, trying: room)
        let outcome = (try? keys.read(batch, from: relay, now: time, allowance: allowance)) ?? .unknown
        let isTooLong = outcome.byteCount == 0 && outcome != .unknown && batch.first == KeyBatch.Kind.commands.rawValue
        let bytes = isTooLong ? room : outcome.byteCount
        if bytes > ReplyAllowance.shortBytes { context.quickReads.built = (built + bytes, context.now) }
        return isTooLong ? nil : outcome
    }
}
