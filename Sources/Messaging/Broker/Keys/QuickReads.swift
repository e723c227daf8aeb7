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
        let room = room(context)
        let allowance = ReplyAllowance(limit: context.replyMemory.limit, trying: room)
        let outcome = (try? keys.read(batch, from: relay, now: time, allowance: allowance)) ?? .unknown
        let isTooLong = outcome.byteCount == 0 && outcome != .unknown && batch.first == KeyBatch.Kind.commands.rawValue
        count(isTooLong ? room : outcome.byteCount, context)
        return isTooLong ? nil : outcome
    }

    /// The same for a batch of commands from this node, whose replies go into an empty buffer. Returns false if it
    /// needs the slow lane.
    @inline(__always)
    static func run(
        _ batch: UnsafeRawBufferPointer,
        at time: Timestamp,
        on keys: inout KeyPartition,
        _ context: ShardContext,
        into replies: inout OutputBuffer
    ) -> Bool {
        let room = room(context)
        let allowance = ReplyAllowance(limit: context.replyMemory.limit, trying: room)
        do { try keys.read(commands: batch, now: time, allowance: allowance, into: &replies) } catch { return false }
        count(replies.isEmpty ? room : replies.count, context)
        return !replies.isEmpty
    }

    @inline(__always)
    private static func room(_ context: ShardContext) -> Int {
        built(context) < turnBytes && context.replyMemory.hasRoom ? batchBytes : ReplyAllowance.shortBytes
    }

    @inline(__always)
    private static func built(_ context: ShardContext) -> Int {
        context.quickReads.built.at == context.now ? context.quickReads.built.bytes : 0
    }

    @inline(__always)
    private static func count(_ bytes: Int, _ context: ShardContext) {
        if bytes > ReplyAllowance.shortBytes { context.quickReads.built = (built(context) + bytes, context.now) }
    }
}
