/// The shard and the limits that many streams share, so that each of them needs only one pointer. Confined to the
/// shard's loop.
final class StreamGroup: @unchecked Sendable {
    let shard: Shard
    let settings: StreamSettings
    private var variant: StreamGroup?

    init(shard: Shard, settings: StreamSettings) {
        self.shard = shard
        self.settings = settings
    }

    var highWater: Int { max(1, settings.highWater) }
    var lowWater: Int { min(settings.lowWater, settings.highWater) }

    /// Returns a group that differs only in this limit. Streams that ask for the same one in a row share it.
    func with(maxTail: Int) -> StreamGroup {
        if maxTail == settings.maxTail { return self }
        if let variant, variant.settings.maxTail == maxTail { return variant }
        var changed = settings
        changed.maxTail = maxTail
        let group = StreamGroup(shard: shard, settings: changed)
        variant = group
        return group
    }
}
