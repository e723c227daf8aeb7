import Primitives

/// The shard and the limits that many streams share, so that each of them needs only one pointer. Confined to the
/// shard's loop.
final class SocketGroup: @unchecked Sendable {
    /// Streams that are closed by the same timer.
    private final class Lingering: @unchecked Sendable {
        let deadline: Instant
        var streams: [ByteStream] = []

        init(until deadline: Instant) { self.deadline = deadline }
    }

    private static let lingerTolerance = Interval.milliseconds(20)

    let shard: Shard
    let settings: StreamSettings
    private var variant: SocketGroup?
    private weak var lingering: Lingering?

    init(shard: Shard, settings: StreamSettings) {
        self.shard = shard
        self.settings = settings
    }

    var highWater: Int { max(1, settings.highWater) }
    var lowWater: Int { min(settings.lowWater, settings.highWater) }

    /// Returns a group that differs only in this limit. Streams that ask for the same one in a row share it.
    func with(maxTail: Int) -> SocketGroup {
        if maxTail == settings.maxTail { return self }
        if let variant, variant.settings.maxTail == maxTail { return variant }
        var changed = settings
        changed.maxTail = maxTail
        let group = SocketGroup(shard: shard, settings: changed)
        variant = group
        return group
    }

    /// Closes the stream after this time, or slightly later, so that a wave of disconnects needs few timers.
    func close(_ stream: ByteStream, after linger: Interval) {
        let earliest = MonotonicClock.now() + linger
        let latest = earliest + SocketGroup.lingerTolerance
        if let lingering, earliest < lingering.deadline, lingering.deadline <= latest {
            return lingering.streams.append(stream)
        }
        let batch = Lingering(until: latest)
        batch.streams = [stream]
        lingering = batch
        shard.loop.schedule(at: latest) {
            while let stream = batch.streams.popLast() { stream.close() }
        }
    }
}
