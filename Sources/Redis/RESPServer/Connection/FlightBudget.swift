/// How much the connections of one shard may have in flight, and how much they have.
struct FlightBudget {
    /// The most commands and bytes of one unit.
    let batchCommands: Int
    let batchBytes: Int
    /// The most units, publishes and bytes that one connection has in flight.
    let batches: Int
    let publishes: Int
    let connectionBytes: Int
    /// The most bytes of all connections together.
    private let shardBytes: Int
    private(set) var bytes = 0

    /// The shards of a node share its limit evenly.
    init(_ settings: RESPSettings, shards: Int) {
        batchCommands = settings.batchCommands
        batchBytes = settings.batchBytes
        batches = settings.batchesInFlight
        publishes = settings.publishesUnderWay
        connectionBytes = settings.bytesUnderWay
        shardBytes = settings.nodeBytesUnderWay / shards
    }

    var isSpent: Bool { bytes >= shardBytes }

    /// Returns true if a unit of this cost may be sent, from any connection. It always may if nothing is in flight.
    func allows(_ cost: Int) -> Bool { bytes == 0 || bytes + cost <= shardBytes }

    mutating func spend(_ cost: Int) { bytes += cost }

    mutating func refund(_ cost: Int) {
        bytes -= cost
        assert(bytes >= 0, "only what was spent comes back")
    }
}
