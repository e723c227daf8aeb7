import DequeModule
import Primitives

/// The messages that commands on keys have published to stored rooms, until the rooms have confirmed them.
///
/// They are replicated with the writes that caused them, so the next owner, in either region, continues where the last
/// one stopped. Since feature level 5.
package struct ForwardingQueue: Sendable {
    package struct Entry: Sendable {
        package let stream: UInt64
        package let number: UInt64
        package let channel: [UInt8]
        package let payload: [UInt8]

        fileprivate var byteCount: Int { channel.count + payload.count + 128 }
    }

    /// From this size on, further messages are refused.
    package static let byteLimit = 64 << 20
    /// The most that a script's channel and payload may take together. A room's log entry has space for a little more,
    /// which the room's name and the forwarding stamp need.
    package static let messageBytesMax = 16 << 20 - 224
    static let refusal = "ERR too many messages are waiting for unavailable rooms, try again later"

    package private(set) var channels = StoredChannels()
    /// Each ownership has its own. If the end of the log is lost, numbers are used again, but in another stream.
    private var stream: UInt64 = 0
    /// Sorted by number.
    private var entries: Deque<Entry> = []
    private var byteCount = 0
    /// The number of the last message that was added.
    package private(set) var lastNumber: UInt64 = 0

    init() {}

    package var count: Int { entries.count }
    var isFull: Bool { byteCount >= ForwardingQueue.byteLimit }

    mutating func begin(stream: UInt64, _ channels: StoredChannels) {
        self.stream = stream
        self.channels = channels
    }

    /// Returns the message's number.
    @discardableResult
    mutating func add(_ payload: [UInt8], to channel: [UInt8]) -> UInt64 {
        lastNumber += 1
        append(Entry(stream: stream, number: lastNumber, channel: channel, payload: payload))
        return lastNumber
    }

    private mutating func append(_ entry: Entry) {
        entries.append(entry)
        byteCount += entry.byteCount
    }

    /// Adds the messages of a key event that go to stored rooms. Returns the channels that are left to announce.
    mutating func add(_ notification: KeyNotification) -> KeyNotification.Kind {
        var left = notification.channels
        for kind in [KeyNotification.Kind.keyspace, .keyevent] where left.contains(kind) && !isFull {
            let (channel, payload) = notification.message(on: kind)
            guard channel.count <= KeyPublication.channelMax, channels.contains(eventChannel: channel) else { continue }
            add(payload, to: channel)
            left.remove(kind)
        }
        return left
    }

    /// Removes these messages. Others may stay before and between them, because their rooms are slower.
    mutating func confirm(_ numbers: [UInt64]) {
        guard let lowest = numbers.min(), let highest = numbers.max() else { return }
        let range = position { $0 >= lowest }..<position { $0 > highest }
        let confirmed = Set(numbers)
        var kept: [Entry] = []
        for entry in entries[range] {
            if confirmed.contains(entry.number) { byteCount -= entry.byteCount } else { kept.append(entry) }
        }
        entries.replaceSubrange(range, with: kept)
        assert(entries.isEmpty == (byteCount == 0), "each message is counted once")
    }

    package func entries(after number: UInt64) -> Slice<Deque<Entry>> { entries[position { $0 > number }...] }

    /// The position of the first entry whose number is high enough.
    private func position(where isHighEnough: (UInt64) -> Bool) -> Int {
        var low = 0
        var high = entries.count
        while low < high {
            let middle = (low + high) / 2
            if isHighEnough(entries[middle].number) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    // MARK: Coding

    func encode(into writer: inout ByteWriter, wrote: (inout ByteWriter) -> Void) {
        channels.encode(into: &writer)
        writer.writeVarints(stream, lastNumber, UInt64(entries.count))
        for entry in entries {
            writer.writeVarints(entry.stream, entry.number)
            writer.writeBytes(entry.channel)
            writer.writeBytes(entry.payload)
            wrote(&writer)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        channels = try StoredChannels(from: &reader)
        (stream, lastNumber) = try (reader.readVarint(), reader.readVarint())
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "messages")) {
            let (stream, number) = try (reader.readVarint(), reader.readVarint())
            guard number > entries.last?.number ?? 0, number <= lastNumber else { throw .malformed("message number") }
            let channel = try reader.readBytes(limit: 2 * KeyPublication.channelMax, "channel")
            let payload = try reader.readBytes(limit: reader.remaining, "message")
            append(Entry(stream: stream, number: number, channel: channel, payload: payload))
        }
    }
}
