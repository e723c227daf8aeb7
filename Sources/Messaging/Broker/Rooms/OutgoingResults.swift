import PeerProtocol
import Primitives

/// The results of applied entries, grouped by the relays that have sent the commands.
struct OutgoingResults: ~Copyable {
    /// A longer list is not kept for the next entries.
    private static let reusedResults = 4096

    private let context: ShardContext
    /// The partition's relay on this shard, which takes its results within a call. Their list is therefore reused.
    private let relay: RoomRelay?
    private var own: PublishedResults
    private var others: [PublishedResults] = []

    @inline(__always)
    init(of partition: PartitionID, _ context: ShardContext) {
        self.context = context
        relay = context.relays[rooms: partition]
        let list = exchange(&context.buffers.results, with: [])
        own = PublishedResults(partition: partition, relay: relay?.id ?? RelayID(rawValue: 0), results: list)
    }

    /// - Parameter expected: how many results may follow.
    @inline(__always)
    mutating func add(_ result: PublishedResults.Result, for id: RelayID, expected: Int) {
        if id == own.relay { own.results.append(result) } else { addOther(result, for: id, expected: expected) }
    }

    private mutating func addOther(_ result: PublishedResults.Result, for id: RelayID, expected: Int) {
        for row in others.indices where others[row].relay == id { return others[row].results.append(result) }
        var list: [PublishedResults.Result] = []
        list.reserveCapacity(min(expected, 256))
        list.append(result)
        others.append(PublishedResults(partition: own.partition, relay: id, results: list))
    }

    /// Sends one message to each relay that has sent its stream to this owner.
    @inline(__always)
    mutating func send(from owner: Owner) {
        if !own.results.isEmpty, owner.streams.node(of: own.relay) != nil { relay?.receive(own) }
        if own.results.capacity <= OutgoingResults.reusedResults {
            own.results.clear()
            swap(&context.buffers.results, &own.results)
        }
        others.drain { [context] results in
            if let node = owner.streams.node(of: results.relay) { context.send(.published(results), to: node) }
        }
    }
}
