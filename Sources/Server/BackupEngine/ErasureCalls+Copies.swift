import Admin
import Broker
import ClusterConfiguration
import Hubs
import Primitives
import Rooms

/// The copies of messages outside of the files of rooms.
extension ErasureCalls {
    /// See `Broker.purgeKeys`.
    func purgeKeys(_ parameters: [String: String]) async -> CommandOutcome {
        guard let number = UInt32(parameters["partition"] ?? ""), let messages = UInt64(parameters["messages"] ?? ""),
            let erasures = UInt64(parameters["erasures"] ?? "")
        else { return .invalid("partition, messages and erasures must be numbers") }
        let partition = PartitionID(number)
        let all: Int = await on(shard: 0) { (broker: Broker) -> Int in broker.settings.allPartitions }
        guard Int(number) < all, Int(number) >= node.configuration.cluster.partitions else {
            return .invalid("partition must be the number of a partition of keys")
        }
        let shard: Int = await self.shard(of: partition)
        await on(shard: shard) { (broker: Broker) -> Void in
            broker.purgeKeys(of: partition, messages: messages, erasures: erasures)
        }
        return .done(ErasureAnswer().json())
    }

    private func shard(of partition: PartitionID) async -> Int {
        await on(shard: 0) { (broker: Broker) -> Int in broker.settings.hub.map.shard(of: partition) }
    }

    /// Those of the files in `folder` that may have an erased message.
    func suspects(among names: [String], in folder: String) async -> [DivergedFile] {
        var scan = DivergedScan()
        var signs: [Int: DivergedScan.Sign] = [:]
        var found: [DivergedFile] = []
        for name in names.sorted() {
            guard let number = DivergedScan.partition(ofFile: name) else { continue }
            if signs[number] == nil { signs[number] = await sign(of: number) }
            let wanted: DivergedScan.Sign = signs[number] ?? .anything
            if let file = scan.check(name, in: folder, partition: number, for: wanted) { found.append(file) }
        }
        return found
    }

    private func sign(of number: Int) async -> DivergedScan.Sign {
        guard number < node.configuration.cluster.partitions else { return .publishing }
        let partition = PartitionID(UInt32(clamping: number))
        let shard: Int = await self.shard(of: partition)
        let ledger: ErasureLedger? = await on(shard: shard) { (broker: Broker) -> ErasureLedger? in
            broker.partitionState(partition)?.erasures
        }
        return DivergedScan.Sign(ledger)
    }
}
