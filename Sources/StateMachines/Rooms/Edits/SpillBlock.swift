import Primitives

/// What stays in memory of a group of *spilled* messages, whose bodies are only in the log: about ten bytes of metadata
/// for each. A block may also list messages that are erased, or too large to spill.
///
/// The messages belong to one room, and their bodies are in one log entry. They are neighbours in the order of their
/// *versions*. A version is the offset of a message's latest change, or its own offset if it is unchanged.
struct SpillBlock: Sendable {
    /// The log entry with the bodies, and the first message's version and time when the block was made. `packed` stores
    /// versions and times as differences from these.
    private(set) var base: FoldedMessage.Base
    /// The messages' metadata, encoded by `FoldedMessage.pack`, in the order of their versions.
    private var packed: [UInt8]
    /// The number of messages that were never changed. A read in offset order skips blocks that have none.
    private(set) var unchanged: Int

    /// - Parameter messages: at least one, in the order of their versions, with their bodies in `entry`.
    init(_ messages: [FoldedMessage], in entry: LogIndex) {
        base = FoldedMessage.Base(version: messages[0].version, time: messages[0].time, entry: entry)
        var writer = ByteWriter()
        for message in messages {
            assert(message.body == nil && message.place?.entry ?? entry == entry, "the bodies are in the block's entry")
            message.pack(into: &writer, from: base)
        }
        // Copying the bytes drops the writer's spare capacity.
        packed = writer.bytes.withUnsafeBytes { [UInt8]($0) }
        unchanged = messages.count { !$0.isChanged }
    }

    var isEmpty: Bool { packed.isEmpty }
    /// About how many bytes of memory the block takes, including a fixed overhead.
    var memory: Int { packed.count + 96 }

    /// Returns the first message that passes `isWanted`, and its range in `packed`.
    private func find(_ isWanted: (FoldedMessage) -> Bool) -> (message: FoldedMessage, bytes: Range<Int>)? {
        packed.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            while !reader.isAtEnd {
                let start = reader.position
                // Unpacking cannot fail: the block has packed these bytes itself, or checked them when it was decoded.
                guard let message = try? FoldedMessage(unpacking: &reader, from: base) else {
                    preconditionFailure("a block has only what it has packed or checked")
                }
                if isWanted(message) { return (message, start..<reader.position) }
            }
            return nil
        }
    }

    var first: FoldedMessage? { find { _ in true }?.message }

    var messages: [FoldedMessage] {
        var all: [FoldedMessage] = []
        _ = find {
            all.append($0)
            return false
        }
        return all
    }

    subscript(version: UInt64) -> FoldedMessage? { find { $0.version == version }?.message }

    mutating func remove(_ version: UInt64) {
        guard let (message, bytes) = find({ $0.version == version }) else { return }
        packed.removeSubrange(bytes)
        if !message.isChanged { unchanged -= 1 }
    }

    /// Replaces the message that has the same version as `message`, if there is one.
    mutating func update(_ message: FoldedMessage) {
        guard let bytes = find({ $0.version == message.version })?.bytes else { return }
        var writer = ByteWriter()
        message.pack(into: &writer, from: base)
        packed.replaceSubrange(bytes, with: writer.bytes)
    }

    /// Converts the index of the block's log entry with `local`. A standby cluster needs this when it installs the
    /// primary's snapshot, because the same entry has different indexes in the two clusters' logs.
    mutating func renumberEntry(_ local: (LogIndex) -> LogIndex) { base.entry = local(base.entry) }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarints(base.version, base.time, base.entry)
        writer.writeBytes(packed)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let base = try FoldedMessage.Base(
            version: reader.readVarint(),
            time: reader.readVarint(),
            entry: reader.readVarint()
        )
        let packed = try reader.readBytes(limit: reader.remaining, "spilled messages")
        unchanged = try packed.decoded { (reader: inout ByteReader) throws(DecodeError) -> Int in
            var count = 0
            repeat {
                if !(try FoldedMessage(unpacking: &reader, from: base).isChanged) { count += 1 }
            } while !reader.isAtEnd
            return count
        }
        self.base = base
        self.packed = packed
    }
}
