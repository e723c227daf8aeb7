import DequeModule
import Primitives

/// The folded messages of a room (messages with their changes applied) that are in memory. `FoldedRoom` combines them
/// with the older ones, which were moved to the log (`SpilledMessages`).
///
/// A message's *version* is the offset of its latest change, or its own offset if it was never changed.
struct ResidentMessages: Sendable {
    /// A row of the index by version: a message's offset, with its version and the time at which it got that version.
    private struct Mark: Sendable {
        let version: UInt64
        let offset: UInt64
        let time: Timestamp
    }

    /// About how many bytes of memory a message takes besides its body.
    static let overheadPerMessage = 128

    /// Sorted by offset.
    private var rows: Deque<FoldedMessage> = []
    /// Sorted by version, and so by time.
    private var marks: Deque<Mark> = []
    private(set) var bodyBytes = 0

    init() {}

    /// - Parameter messages: in the order of their versions.
    init(_ messages: [FoldedMessage]) {
        rows = Deque(messages.sorted { $0.offset < $1.offset })
        marks = Deque(messages.map { Mark(version: $0.version, offset: $0.offset, time: $0.time) })
        bodyBytes = messages.reduce(0) { $0 + $1.size }
    }

    var count: Int { rows.count }
    /// An estimate, in bytes.
    var memory: Int { bodyBytes + rows.count * ResidentMessages.overheadPerMessage }
    var lowestOffset: UInt64? { rows.first?.offset }
    /// The version and time of the least recently published or changed message, which `removeOldest` removes next.
    var oldest: (version: UInt64, time: Timestamp)? { marks.first.map { ($0.version, $0.time) } }

    private func row(of offset: UInt64) -> Int? {
        let row = rows.firstSorted { $0.offset >= offset }
        return row < rows.count && rows[row].offset == offset ? row : nil
    }

    subscript(offset: UInt64) -> FoldedMessage? { row(of: offset).map { rows[$0] } }

    /// The highest version that was published before the time `horizon`.
    func lastVersion(before horizon: Timestamp) -> UInt64? {
        let expired = marks.firstSorted { $0.time >= horizon }
        return expired > 0 ? marks[expired - 1].version : nil
    }

    // MARK: Changing

    /// Adds a new message, or one that a change has brought back into memory.
    ///
    /// - Parameter message: has the room's newest version.
    mutating func append(_ message: FoldedMessage) {
        assert(marks.last?.version ?? 0 < message.version, "versions only rise")
        let row = message.isChanged ? rows.firstSorted { $0.offset > message.offset } : rows.count
        rows.insert(message, at: row)
        marks.append(Mark(version: message.version, offset: message.offset, time: message.time))
        bodyBytes += message.size
    }

    /// Applies a change to the message at `offset`. Returns false if that message is not here.
    ///
    /// - Parameter changeBody: the decoded body of `publication`, which is an edit, an append or a removal.
    mutating func apply(_ changeBody: MessageBody, of publication: Publication, to offset: UInt64) -> Bool {
        guard let index = row(of: offset) else { return false }
        let former = rows[index].version
        bodyBytes -= rows[index].size
        rows[index].apply(changeBody, of: publication)
        bodyBytes += rows[index].size
        marks.remove(at: marks.firstSorted { $0.version >= former })
        marks.append(Mark(version: publication.offset, offset: offset, time: publication.timestamp))
        return true
    }

    mutating func erase(_ offset: UInt64) {
        guard let index = row(of: offset) else { return }
        bodyBytes -= rows[index].size
        rows[index].content = .erased
        bodyBytes += rows[index].size
    }

    mutating func removeOldest() -> FoldedMessage? {
        guard let mark = marks.popFirst(), let index = row(of: mark.offset) else { return nil }
        let message = rows.remove(at: index)
        bodyBytes -= message.size
        // An empty deque keeps its capacity, so replace the deques to free their memory.
        if rows.isEmpty { self = ResidentMessages() }
        return message
    }

    // MARK: Reading

    /// Iterates from `from`, which is a version for `.versions`, and otherwise an offset. `.reversed` starts below that
    /// offset, and the other orders include it.
    func messages(in order: FoldOrder, from: UInt64) -> AnyIterator<FoldedMessage> {
        var place = rows.firstSorted { $0.offset >= from }
        if order == .versions { place = marks.firstSorted { $0.version >= from } }
        if order == .reversed { place -= 1 }
        return AnyIterator {
            guard rows.indices.contains(place) else { return nil }
            defer { place += order == .reversed ? -1 : 1 }
            return order == .versions ? self[marks[place].offset] : rows[place]
        }
    }
}
