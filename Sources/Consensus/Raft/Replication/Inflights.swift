import Primitives

/// The AppendEntries messages that a follower has not answered yet: their number, and the bytes of their entries.
package struct Inflights: Sendable {
    private struct Message {
        var lastIndex: LogIndex
        var bytes: Int
    }

    private var messages = ShortQueue<Message>()
    package private(set) var bytes = 0
    private let maxCount: Int
    private let maxBytes: Int

    package init(maxCount: Int, maxBytes: Int) {
        self.maxCount = maxCount
        self.maxBytes = maxBytes
    }

    package var count: Int { messages.count }

    /// Whether no more entries may be sent. One message may exceed `maxBytes`, so that a large entry cannot get stuck.
    package var isFull: Bool { messages.count >= maxCount || bytes >= maxBytes }

    /// Adds a message with entries up to `lastIndex`.
    package mutating func add(lastIndex: LogIndex, bytes: Int) {
        assert(lastIndex > messages.last?.lastIndex ?? 0, "entries are sent in order")
        messages.append(Message(lastIndex: lastIndex, bytes: bytes))
        self.bytes += bytes
    }

    /// Removes the messages whose entries the follower has confirmed up to `index`.
    package mutating func free(through index: LogIndex) {
        var position = messages.startIndex
        while position < messages.endIndex, messages[position].lastIndex <= index {
            bytes -= messages[position].bytes
            position += 1
        }
        messages.remove(before: position)
        assert(messages.isEmpty ? bytes == 0 : bytes >= 0, "bytes are freed exactly once")
    }

    package mutating func removeAll() {
        messages.remove(before: messages.endIndex)
        bytes = 0
    }
}
