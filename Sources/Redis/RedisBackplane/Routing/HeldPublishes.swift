import Primitives
import Rooms

/// Best-effort messages for slots that have just moved. Redis drops a slot's subscriptions when it moves, so whatever
/// is published before the other nodes have resubscribed would be lost.
struct HeldPublishes {
    typealias Message = (room: RoomName, body: ArraySlice<UInt8>)

    static let delay = Interval.seconds(1)

    /// `returned` was sent to the slot's former master, and is older than `new`.
    private var slots: [Int: (returned: [Message], new: [Message])] = [:]
    private var remaining: (count: Int, bytes: Int)

    init(limit: Int, byteLimit: Int) { remaining = (limit, byteLimit) }

    var isFull: Bool { remaining.count <= 0 || remaining.bytes <= 0 }

    func contains(_ slot: Int) -> Bool { slots[slot] != nil }

    mutating func add(_ message: Message, to slot: Int, wasReturned: Bool) {
        remaining = (remaining.count - 1, remaining.bytes - message.body.count)
        if wasReturned {
            slots[slot, default: ([], [])].returned.append(message)
        } else {
            slots[slot, default: ([], [])].new.append(message)
        }
    }

    /// Removes the messages of the slots that are due, or all of them if there is no space left.
    mutating func take(where isDue: (Int) -> Bool) -> [Message] {
        var messages: [Message] = []
        for slot in slots.keys.sorted() where isFull || isDue(slot) {
            if let (returned, new) = slots.removeValue(forKey: slot) { messages += returned + new }
        }
        remaining = (remaining.count + messages.count, messages.reduce(remaining.bytes) { $0 + $1.body.count })
        return messages
    }
}
