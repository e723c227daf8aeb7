import RESP
import RedisBackplane

/// What the masters say about their histories and slots. A pass has seen every room if this is the same before and
/// after it.
struct SourceLayout: Equatable {
    struct Master: Equatable {
        let address: RedisAddress
        /// Identifies the server's write history. Empty if the ACL forbids INFO.
        let history: String
        /// The configuration epoch and slot ranges of a cluster node. Importing a slot changes both.
        fileprivate(set) var epoch: UInt64 = 0
        fileprivate var slots: [Substring] = []
    }

    private(set) var masters: [Master] = []

    init(_ redis: any TakeoverSource, _ topology: RedisTopology) async throws {
        let commands = [RESPCommand("INFO", "server"), RESPCommand("INFO", "replication")]
        for address in await redis.masters() {
            let info = try await redis.ask(commands, at: address)
            let history = ServerHistory(info: info.map { $0.text ?? "" }.joined(separator: "\n"))
            var master = Master(address: address, history: history.id)
            if topology == .cluster {
                let nodes = try await redis.ask([RESPCommand("CLUSTER", "NODES")], at: address)[0]
                if let error = nodes.errorText { throw TakeoverRefusal("\(address) says: \(error)") }
                // <id> <address> <flags> <master> <ping> <pong> <epoch> <link> <slots>…
                let lines = (nodes.text ?? "").split(whereSeparator: \.isNewline).map { $0.split(separator: " ") }
                let own = lines.first { $0.count > 8 && $0[2].hasPrefix("myself") } ?? []
                master.epoch = own.dropFirst(6).first.flatMap { UInt64($0) } ?? 0
                master.slots = Array(own.dropFirst(8))
            }
            masters.append(master)
        }
        if topology == .cluster { try checkSlots() }
    }

    private func checkSlots() throws {
        let ranges = masters.flatMap(\.slots)
        let bounds = ranges.map { $0.split(separator: "-").compactMap { Int($0) } }
        let count = bounds.reduce(0) { $0 + ($1.last ?? -1) - ($1.first ?? 0) + 1 }
        guard count == SlotMap.slotCount, !ranges.contains(where: { $0.hasPrefix("[") }) else {
            throw TakeoverRefusal(
                "slots of the Redis Cluster are moving or have no master: retry once redis-cli --cluster check passes"
            )
        }
    }
}
