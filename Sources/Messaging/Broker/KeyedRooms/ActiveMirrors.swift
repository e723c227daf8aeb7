import Hubs
import Keys
import Primitives

/// The mirrors of the rooms that this shard owns. Key partitions report their changes to the shard while it has any.
final class ActiveMirrors {
    private var mirrors: [KeyMirror] = []

    func add(_ added: [KeyMirror], in context: ShardContext) { replace(with: mirrors + added, in: context) }

    func remove(_ removed: [KeyMirror], in context: ShardContext) {
        replace(with: mirrors.filter { active in !removed.contains { $0 === active } }, in: context)
    }

    func note(_ changes: KeyChanges) { for mirror in mirrors { mirror.note(changes) } }

    func deliver(_ result: Result<KeyOutcome, RequestError>, ofRead number: UInt64) {
        for mirror in mirrors { mirror.take(result, to: number) }
    }

    private func replace(with active: [KeyMirror], in context: ShardContext) {
        defer { mirrors = active }
        guard active.isEmpty != mirrors.isEmpty else { return }
        for number in context.settings.partitions..<context.settings.allPartitions {
            let partition = PartitionID(UInt32(number))
            let message = ShardMessage.mirrorKeys(shard: context.settings.shard, partition, isOn: !active.isEmpty)
            context.post(message, to: context.settings.hub.map.shard(of: partition))
        }
    }
}
