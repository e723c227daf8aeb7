import Hubs
import Primitives
import RESP
import Rooms

/// Stores the cursor of each named consumer as the last-delivered id of its own consumer group. Updates are batched and
/// written once a second.
final class CursorWriter {
    private let context: BackplaneContext
    private var pending = CursorBatch()
    private var nextFlush = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    var isIdle: Bool { pending.isEmpty }

    func record(_ update: CursorUpdate, isUrgent: Bool) {
        pending.note(update)
        if isUrgent { flush() }
    }

    /// Writes the pending updates now, or as soon as the link is up.
    func flush() {
        nextFlush = context.now
        flushIfDue()
    }

    func flushIfDue() {
        guard context.isUp, context.now >= nextFlush, !pending.isEmpty else { return }
        nextFlush = context.now + .seconds(1)
        var commands: [RESPCommand] = []
        for update in pending.take() {
            let key = RESPArgument(context.names.stream(of: update.room))
            func set(_ group: [UInt8], to id: StreamID) {
                // CREATE fails if the group already exists, and SETID then moves it.
                for verb: RESPArgument in ["CREATE", "SETID"] {
                    commands.append(RESPCommand("XGROUP", verb, key, RESPArgument(group), RESPArgument(id.description)))
                }
            }
            set(RedisNames.group(update.consumer), to: StreamPosition.id(update.position))
            guard update.details.failures != .zero else { continue }
            let attempts = StreamPosition.id(update.details.failures, in: update.position.epoch)
            set(RedisNames.attemptsGroup(update.consumer), to: attempts)
        }
        context.sendOnPool(commands, for: .ignored)
    }
}
