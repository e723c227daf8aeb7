/// The limits on what one shard's connections may have in flight, and the current usage.
struct FlightBudget {
    /// The maximum number of commands and bytes of one batch.
    let batchCommands: Int
    let batchBytes: Int
    /// The maximum number of batches, publishes and bytes that one connection has in flight.
    let batches: Int
    let publishes: Int
    let connectionBytes: Int
    /// The maximum number of bytes of all connections together.
    private let shardBytes: Int
    private(set) var bytes = 0

    /// The shards of a node share its limit evenly.
    init(_ settings: RESPSettings, shards: Int) {
        batchCommands = settings.batchCommands
        batchBytes = settings.batchBytes
        batches = settings.batchesInFlight
        publishes = settings.publishesInFlight
        connectionBytes = settings.bytesInFlight
        shardBytes = settings.nodeBytesInFlight / shards
    }

    var isSpent: Bool { bytes >= shardBytes }

    /// Returns true if a batch of this cost may be sent, from any connection. It always may if nothing is in flight.
    func allows(_ cost: Int) -> Bool { bytes == 0 || bytes + cost <= shardBytes }

    mutating func spend(_ cost: Int) { bytes += cost }

    mutating func refund(_ cost: Int) {
        bytes -= cost
        assert(bytes >= 0, "only what was spent comes back")
    }
}
