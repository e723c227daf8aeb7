import Rooms

/// The publishes and commands that a node has accepted and that their owners have not answered yet, as one shard sees
/// them. All shards draw on one *in-flight budget*, so it does not matter how many there are, or which of them is busy.
///
/// There are two thresholds. Above the first, the node is *backed up*, and applies backpressure: it reads one request
/// from each connection at a time. Only if that is not enough does the budget become *full*, and further requests are
/// refused.
package struct InFlight {
    package struct Amount: Equatable, Sendable {
        package var commands: Int
        package var bytes: Int

        package init(commands: Int = 0, bytes: Int = 0) {
            self.commands = commands
            self.bytes = bytes
        }
    }

    /// More than this in flight adds latency and no throughput.
    private static let useful = Amount(commands: 8192, bytes: 8 << 20)
    private static let overdraft = Amount(commands: 65_536, bytes: 32 << 20)
    /// Shards exchange their figures once a turn, or after this many bytes.
    private static let exchangeBytes = 64 << 10

    private let limit: Amount
    private let highWater: Amount
    private var shared: (commands: any SharedCount, bytes: any SharedCount)?
    /// This shard's changes that `shared` does not have yet.
    private var unshared = Amount()
    /// What the whole node has in flight.
    package private(set) var total = Amount()

    package init(limit: Amount = Amount(commands: .max, bytes: .max)) {
        self.limit = limit
        highWater = Amount(
            commands: max(1, min(limit.commands / 2, InFlight.useful.commands)),
            bytes: max(1, min(limit.bytes / 4, InFlight.useful.bytes))
        )
    }

    /// Shares the totals with the other shards of the node.
    package mutating func share(commands: any SharedCount, bytes: any SharedCount) { shared = (commands, bytes) }

    package var isFull: Bool { total.commands >= limit.commands || isOutOfMemory }
    var isOutOfMemory: Bool { total.bytes >= limit.bytes }
    /// Three quarters full. The rest is not for publishes of low priority.
    package var isTight: Bool {
        total.commands >= limit.commands - limit.commands / 4 || total.bytes >= limit.bytes - limit.bytes / 4
    }
    /// A quarter beyond the limit is reserved for the priorities above normal.
    package var hasReserve: Bool {
        total.commands - limit.commands / 4 < limit.commands && total.bytes - limit.bytes / 4 < limit.bytes
    }
    /// So far beyond full that even the messages of scripts, which nobody can retry, are refused.
    package var isOverdrawn: Bool {
        total.commands - InFlight.overdraft.commands >= limit.commands
            || total.bytes - InFlight.overdraft.bytes >= limit.bytes
    }

    /// - Parameter uncounted: the publishes that have not reached a relay yet.
    func isBackedUp(with uncounted: Amount, for priority: RoomPriority = .normal) -> Bool {
        let commands = total.commands + uncounted.commands
        let bytes = total.bytes + uncounted.bytes
        return switch priority {
        case .low: commands > highWater.commands / 32 || bytes > highWater.bytes / 32
        case .normal, .high: commands >= highWater.commands || bytes >= highWater.bytes
        case .critical: commands >= limit.commands / 2 || bytes >= limit.bytes / 2
        }
    }

    /// One of this shard's queues has changed its size.
    package mutating func replace(_ old: Amount, with new: Amount) {
        let commands = new.commands - old.commands
        let bytes = new.bytes - old.bytes
        total = Amount(commands: total.commands + commands, bytes: total.bytes + bytes)
        unshared = Amount(commands: unshared.commands + commands, bytes: unshared.bytes + bytes)
        assert(total.commands >= 0 && total.bytes >= 0, "only what was counted is subtracted")
        if unshared.bytes >= InFlight.exchangeBytes { exchange() }
    }

    /// Adds this shard's changes to the shared totals, and picks up those of the other shards.
    package mutating func exchange() {
        guard let shared else { return }
        if unshared != Amount() {
            shared.commands.add(unshared.commands)
            shared.bytes.add(unshared.bytes)
            unshared = Amount()
        }
        total = Amount(commands: shared.commands.value, bytes: shared.bytes.value)
    }
}
