import Primitives

/// The owner's results for a relay's batches.
package struct KeyResults: Equatable, Sendable {
    package var partition: PartitionID
    package var relay: RelayID
    package var results: [Result]

    package struct Result: Equatable, Sendable {
        package var sequence: UInt64
        package var outcome: KeyOutcome

        package init(sequence: UInt64, outcome: KeyOutcome) {
            self.sequence = sequence
            self.outcome = outcome
        }
    }

    package init(partition: PartitionID, relay: RelayID, results: [Result]) {
        self.partition = partition
        self.relay = relay
        self.results = results
    }
}

/// A read-only batch for the owner of a key partition.
package struct KeyRead: Equatable, Sendable {
    package var partition: PartitionID
    /// Repeated in the reply. Unique per sender and partition, even if the sender restarts.
    package var token: UInt64
    package var relay: RelayID
    /// An encoded `KeyBatch`.
    package var batch: ArraySlice<UInt8>

    package init(partition: PartitionID, token: UInt64, relay: RelayID, batch: ArraySlice<UInt8>) {
        self.partition = partition
        self.token = token
        self.relay = relay
        self.batch = batch
    }
}

package struct KeyReadReply: Equatable, Sendable {
    package enum Status: Equatable, Sendable {
        case ok(KeyOutcome)
        case notOwner(NodeID?)
        /// Too many reads are in progress.
        case busy
    }

    package var partition: PartitionID
    package var token: UInt64
    package var status: Status

    package init(partition: PartitionID, token: UInt64, status: Status) {
        self.partition = partition
        self.token = token
        self.status = status
    }
}

/// The replies to commands that were waiting, for the relay of their clients.
package struct KeyServed: Equatable, Sendable {
    package var partition: PartitionID
    package var relay: RelayID
    package var replies: [Reply]

    package struct Reply: Equatable, Sendable {
        package var ticket: UInt64
        package var bytes: [UInt8]

        package init(ticket: UInt64, bytes: [UInt8]) {
            self.ticket = ticket
            self.bytes = bytes
        }
    }

    package init(partition: PartitionID, relay: RelayID, replies: [Reply]) {
        self.partition = partition
        self.relay = relay
        self.replies = replies
    }
}

/// Keys that an entry of the log has changed.
package struct KeysChanged: Equatable, Sendable {
    package var partition: PartitionID
    package var changes: KeyChanges
    /// The batch that made all the changes, if it was alone in its entry.
    package var author: Author?

    package struct Author: Equatable, Sendable {
        package var relay: RelayID
        package var sequence: UInt64

        package init(relay: RelayID, sequence: UInt64) {
            self.relay = relay
            self.sequence = sequence
        }
    }

    package init(partition: PartitionID, changes: KeyChanges, author: Author? = nil) {
        self.partition = partition
        self.changes = changes
        self.author = author
    }
}

/// A run of committed entries that the owner has applied quickly, with the shortcuts that a follower may take in them.
/// Since feature level 7.
package struct KeyShortcuts: Equatable, Sendable {
    package var partition: PartitionID
    /// Empty if the message only ends the followers' wait.
    package var entries: Range<LogIndex>
    /// The term of the last entry.
    package var term: Term
    /// The work of the entries, in visits of elements. It says how long a replay would take.
    package var effort: UInt64
    /// False if the next entry will be in no run, so that the followers need not wait for one.
    package var isContinued: Bool
    /// See `ShortcutRecorder`.
    package var bytes: [UInt8]

    package init(
        partition: PartitionID,
        entries: Range<LogIndex>,
        term: Term,
        effort: UInt64,
        isContinued: Bool,
        bytes: [UInt8]
    ) {
        (self.partition, self.entries, self.term) = (partition, entries, term)
        (self.effort, self.isContinued, self.bytes) = (effort, isContinued, bytes)
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        for number in [entries.lowerBound, UInt64(entries.count), term, effort] { writer.writeVarint(number) }
        writer.write(UInt8(isContinued ? 1 : 0))
        writer.writeBytes(bytes)
    }
}

extension KeyResults {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.write(relay.rawValue)
        writer.writeVarint(UInt64(results.count))
        for result in results {
            writer.writeVarint(result.sequence)
            result.outcome.encode(into: &writer)
        }
    }
}

extension KeyRead {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.writeVarint(token)
        writer.write(relay.rawValue)
        writer.writeBytes(batch)
    }
}

extension KeyReadReply {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.writeVarint(token)
        switch status {
        case .ok(let outcome):
            writer.write(UInt8(0))
            outcome.encode(into: &writer)
        case .notOwner(let owner):
            writer.write(UInt8(1))
            writer.write(owner)
        case .busy: writer.write(UInt8(2))
        }
    }
}

extension KeyServed {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.write(relay.rawValue)
        writer.writeVarint(UInt64(replies.count))
        for reply in replies {
            writer.writeVarint(reply.ticket)
            writer.writeBytes(reply.bytes)
        }
    }
}

extension KeysChanged {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.write(UInt8(author == nil ? 0 : 1))
        if let author {
            writer.write(author.relay.rawValue)
            writer.writeVarint(author.sequence)
        }
        writer.write(UInt8(changes.isEverything ? 1 : 0))
        writer.writeVarint(UInt64(changes.keys.count))
        for key in changes.keys { writer.writeBytes(key) }
    }
}

extension PeerDecoder {
    mutating func keyResults() throws(DecodeError) -> KeyResults {
        let partition = try partition()
        let relay = RelayID(rawValue: try reader.read())
        var results: [KeyResults.Result] = []
        for _ in 0..<(try elements(atLeast: 2, "key results")) {
            let sequence = try reader.readVarint()
            results.append(KeyResults.Result(sequence: sequence, outcome: try KeyOutcome(from: &reader)))
        }
        return KeyResults(partition: partition, relay: relay, results: results)
    }

    mutating func keyRead() throws(DecodeError) -> KeyRead {
        let partition = try partition()
        let token = try reader.readVarint()
        let relay = RelayID(rawValue: try reader.read())
        return KeyRead(partition: partition, token: token, relay: relay, batch: try slice(limit: .max, "key unit"))
    }

    mutating func keyReadReply() throws(DecodeError) -> KeyReadReply {
        let partition = try partition()
        let token = try reader.readVarint()
        let status: KeyReadReply.Status
        switch try reader.readByte() {
        case 0: status = .ok(try KeyOutcome(from: &reader))
        case 1: status = .notOwner(try optionalNode())
        case 2: status = .busy
        case let other: throw .unknown(field: "key read status", value: UInt64(other))
        }
        return KeyReadReply(partition: partition, token: token, status: status)
    }

    mutating func keyServed() throws(DecodeError) -> KeyServed {
        let partition = try partition()
        let relay = RelayID(rawValue: try reader.read())
        var replies: [KeyServed.Reply] = []
        for _ in 0..<(try elements(atLeast: 2, "served waits")) {
            let ticket = try reader.readVarint()
            replies.append(KeyServed.Reply(ticket: ticket, bytes: try reader.readBytes(limit: .max, "reply")))
        }
        return KeyServed(partition: partition, relay: relay, replies: replies)
    }

    mutating func keyShortcuts() throws(DecodeError) -> KeyShortcuts {
        let partition = try partition()
        let first = LogIndex(try reader.readCount(limit: 1 << 62, "first entry"))
        return KeyShortcuts(
            partition: partition,
            entries: first..<first + LogIndex(try reader.readCount(limit: PeerLimits.elements, "entries")),
            term: try reader.readVarint(),
            effort: try reader.readVarint(),
            isContinued: try flag("continuation"),
            bytes: try reader.readBytes(limit: reader.remaining, "shortcuts")
        )
    }

    mutating func keysChanged() throws(DecodeError) -> KeysChanged {
        let partition = try partition()
        var author: KeysChanged.Author?
        if try flag("author presence") {
            let relay = RelayID(rawValue: try reader.read())
            author = KeysChanged.Author(relay: relay, sequence: try reader.readVarint())
        }
        var changes = try flag("every key") ? KeyChanges.everything : KeyChanges()
        for _ in 0..<(try elements(atLeast: 1, "changed keys")) {
            changes.note(try reader.readBytes(limit: .max, "key"))
        }
        return KeysChanged(partition: partition, changes: changes, author: author)
    }
}
