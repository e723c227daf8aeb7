import Primitives
import RESP
import Rooms

/// Visits every stream once after the node starts, and extends TTLs that were set under a shorter retention. Otherwise
/// a room that nobody is using would be deleted too early. The scan never shortens or deletes anything.
final class ExpiryScan {
    enum Step {
        case list
        case inspect([RoomName])
        case extend(count: Int)
    }

    private let context: BackplaneContext
    /// Nil once all keys are listed.
    private var cursor: String? = "0"
    private var listed: [RoomName] = []
    private var isWaiting = false

    init(_ context: BackplaneContext) { self.context = context }

    /// Sends the next small request, or repeats one that has failed.
    func advance() {
        guard context.isUp, !isWaiting else { return }
        if !listed.isEmpty {
            let rooms = Array(listed.prefix(100))
            let commands = rooms.map { RESPArgument(context.names.stream(of: $0)) }.flatMap {
                [RESPCommand("XINFO", "GROUPS", $0), RESPCommand("XINFO", "STREAM", $0)]
            }
            send(commands, for: .inspect(rooms))
        } else if let cursor {
            let pattern = RESPArgument(context.names.streamPattern)
            send([RESPCommand("SCAN", RESPArgument(cursor), "MATCH", pattern, "COUNT", "1000")], for: .list)
        }
    }

    func onReply(to step: Step, _ values: [RESPValue]?) {
        isWaiting = false
        guard context.isUp, let values, !values.contains(where: \.isTransient) else { return }
        switch step {
        case .list:
            // Without permission for SCAN, a stream's TTL is corrected when its room is next used.
            guard let parts = values.first?.elements, parts.count == 2 else { return cursor = nil }
            cursor = parts[0].text == "0" ? nil : parts[0].text
            listed = (parts[1].elements ?? []).compactMap { $0.bytes.flatMap(context.names.room(ofStream:)) }
        case .inspect(let rooms):
            let commands = rooms.enumerated().compactMap { row, room -> RESPCommand? in
                guard let stream = StreamHead(groups: values[2 * row], stream: values[2 * row + 1]) else { return nil }
                // An epoch is the time at which it began.
                let age = context.wall - min(context.wall, stream.newest?.time ?? stream.head.epoch)
                return context.lifetime(of: room).renewal(hasCursors: stream.hasCursors, age: age)
            }
            if commands.isEmpty { return listed.removeFirst(rooms.count) }
            send(commands, for: .extend(count: rooms.count))
        case .extend(let count): listed.removeFirst(count)
        }
    }

    /// A SCAN cursor is only valid on the server that returned it, so an unfinished scan starts over.
    func onConnected() {
        if cursor != nil { cursor = "0" }
    }

    private func send(_ commands: [RESPCommand], for step: Step) {
        isWaiting = true
        context.sendOnPool(commands, for: .scan(step))
    }
}
