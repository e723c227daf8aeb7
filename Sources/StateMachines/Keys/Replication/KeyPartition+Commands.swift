import Primitives
import RESP

/// Runs the items of a `.commands` batch where they lie, while it decodes them.
extension KeyPartition {
    /// Without a relay, no command can wait.
    mutating func run(_ batch: UnsafeRawBufferPointer, _ relay: RelayID?) throws(DecodeError) -> KeyOutcome {
        var replies: OutputBuffer = exchange(&replyMemory, with: OutputBuffer())
        defer {
            replies.removeAll(keepingUpTo: KeyPartition.replyMemoryMax)
            replyMemory = replies
        }
        let outcome: Keyspace.Outcome = try run(batch, relay, into: &replies)
        // A reply that was rolled back may have left much more memory than the others need.
        let isLong: Bool = replies.capacity > KeyPartition.replyMemoryMax && replies.count > replies.capacity / 4
        let bytes: [UInt8] = isLong ? replies.take() : replies.withUnsafeBytes(KeyPartition.copy(ofReplies:))
        return outcome == .blocked ? .waits(bytes) : .replied(bytes)
    }

    /// Writes the replies into an empty buffer. It stays empty if the batch may not end early, and does not fit.
    mutating func run(
        _ batch: UnsafeRawBufferPointer,
        _ relay: RelayID?,
        into replies: inout OutputBuffer
    ) throws(DecodeError) -> Keyspace.Outcome {
        var reader = ByteReader(batch)
        _ = try reader.readByte()
        let head: KeyBatch.Head = try KeyBatch.readHead(&reader)
        var reply = RESPWriter(version: head.isRESP3 ? 3 : 2)
        swap(&reply.buffer, &replies)
        defer {
            if !keyspace.notes.isEmpty { keyspace.notes = [] }
            keyspace.engine?.channelLimits = .nothing
            swap(&reply.buffer, &replies)
        }
        let waiter: WaiterID? =
            head.ticket == 0 ? nil : relay.map { WaiterID(relay: $0.rawValue, session: head.ticket) }
        let mayEnd: Bool = head.isResumable || allowance.isTrial
        var isWhole = true
        while !reader.isAtEnd, isWhole {
            let mark: Int = reply.count
            let isCommand: Bool = try KeyBatch.readTag(&reader) == .command
            reply.limit = allowance.end(ofItemAt: mark)
            var mayUndo: Bool = allowance.isTrial
            if allowance.isSpent(at: mark) {
                keyspace.recorder.abandon()
                let kind: ReplyKind = try replyKind(ofItemAt: reader, isCommand: isCommand)
                isWhole = !mayEnd || mark < ReplyAllowance.shortBytes && kind != .copyingWrite && kind != .dump
                guard isWhole else { break }
                if kind == .read || kind == .dump { (reply.limit, mayUndo) = (ReplyAllowance.shortBytes, mayEnd) }
            }
            keyspace.hasRefusedReply = false
            if !isCommand {
                try runTransaction(&reader, isBrief: head.isBrief, &reply)
            } else if try runCommand(&reader, waiter, &reply) == .blocked {
                return .blocked
            }
            guard keyspace.hasRefusedReply else { continue }
            allowance.exhaust()
            if mayUndo {
                reply.rollBack(to: mark)
                isWhole = false
            }
        }
        if !isWhole, !head.isResumable || reply.count == 0 {
            reply.rollBack(to: 0)
        } else if !keyspace.notes.isEmpty {
            reply.buffer.append(ScriptNote.encode(keyspace.notes))
        }
        return .replied
    }

    private func replyKind(ofItemAt place: ByteReader, isCommand: Bool) throws(DecodeError) -> ReplyKind {
        guard isCommand else { return keyspace.isReading ? .read : .copyingWrite }
        var reader: ByteReader = place
        _ = try KeyBatch.readDatabase(&reader)
        let row: Int? = try Arguments.read(from: &reader) { keyspace.commands.find($0[0]) }
        return row.map { keyspace.commands.rows[$0].replyKind } ?? .write
    }

    /// Only the last command of a batch may wait.
    @inline(__always)
    private mutating func runCommand(
        _ reader: inout ByteReader,
        _ waiter: WaiterID?,
        _ reply: inout RESPWriter
    ) throws(DecodeError) -> Keyspace.Outcome {
        keyspace.recorder.commandPosition = reader.position
        var isLast = false
        if waiter != nil {
            var ahead: ByteReader = reader
            _ = try RawCall(from: &ahead, transactionSize: 1)
            isLast = ahead.isAtEnd
        }
        let database: Int = try KeyBatch.readDatabase(&reader)
        return try Arguments.read(from: &reader) { arguments in
            guard keyspace.admits(arguments[0]) else {
                reply.error(Keyspace.outOfMemory)
                return .replied
            }
            defer { keyspace.serveWaiters() }
            return keyspace.execute(Call(arguments, database: database, waiter: isLast ? waiter : nil), &reply)
        }
    }

    // MARK: Transactions

    private mutating func runTransaction(_ reader: inout ByteReader, isBrief: Bool, _ reply: inout RESPWriter)
        throws(DecodeError)
    {
        let watches: [KeyBatch.Watch] = try KeyBatch.readWatches(&reader)
        let count: Int = try reader.readCount(limit: KeyBatch.itemsMax, "commands")
        var commands = TransactionCommands(count: count, at: reader)
        // A brief batch has no command that came in parts, so a transaction that nothing can refuse is read only once.
        let isPlain: Bool = isBrief && watches.isEmpty && !mayRefuseTransactions
        if !isPlain, try !commands.assemble(from: &reader, &keyspace) {
            return reply.error("EXECABORT Transaction discarded because a part of a command was lost")
        }
        if let refusal = try refusal(of: commands) {
            return reply.error("EXECABORT Transaction discarded because of: \(refusal)")
        }
        for watch in watches where keyspace.watchVersion(watch.database, watch.key) != watch.version {
            return reply.nullArray()
        }
        reply.array(count)
        reader = try commands.forEach { call, position in
            keyspace.recorder.commandPosition = position
            keyspace.execute(call, &reply)
            // Otherwise each of the remaining commands could build as long a reply in vain.
            if keyspace.hasRefusedReply { reply.limit = 0 }
        }
        keyspace.serveWaiters()
    }

    @inline(__always)
    private var mayRefuseTransactions: Bool { keyspace.configuration.maxMemory != 0 || keyspace.messages.isFull }

    private mutating func refusal(of commands: TransactionCommands) throws(DecodeError) -> String? {
        guard mayRefuseTransactions else { return nil }
        var (isAdmitted, publishes) = (true, false)
        try commands.forEach { call, _ in
            isAdmitted = isAdmitted && keyspace.admits(call[0])
            publishes = publishes || call[0].elementsEqual(KeyPublication.command.utf8)
        }
        guard isAdmitted else { return Keyspace.outOfMemory }
        return publishes && keyspace.messages.isFull ? ForwardingQueue.refusal : nil
    }

    // MARK: The memory of replies

    static var replyMemoryMax: Int { 64 << 10 }
    private static let (ok, zero, one) = ([UInt8]("+OK\r\n".utf8), [UInt8](":0\r\n".utf8), [UInt8](":1\r\n".utf8))

    /// The most frequent replies share their memory, as in Redis.
    static func copy(ofReplies bytes: UnsafeRawBufferPointer) -> [UInt8] {
        func matches(_ text: StaticString) -> Bool {
            bytes.count == text.utf8CodeUnitCount
                && bytes.firstWord == UnsafeRawBufferPointer(start: text.utf8Start, count: bytes.count).firstWord
        }
        return matches("+OK\r\n") ? ok : matches(":1\r\n") ? one : matches(":0\r\n") ? zero : [UInt8](bytes)
    }
}

/// The commands of a transaction, where they lie in its batch.
private struct TransactionCommands {
    private let count: Int
    private let first: ByteReader
    /// The long commands that have come in parts, by the position of the `.run` that stands for each.
    private var assembled: [Int: [[UInt8]]] = [:]

    init(count: Int, at reader: ByteReader) { (self.count, first) = (count, reader) }

    /// Leaves the reader behind the transaction. Returns false if a part is missing. All parts are taken even then,
    /// because none of them will be needed again.
    mutating func assemble(from reader: inout ByteReader, _ keys: inout Keyspace) throws(DecodeError) -> Bool {
        var isWhole = true
        for _ in 0..<count {
            let position: Int = reader.position
            var call = try RawCall(from: &reader, transactionSize: count)
            guard let name = call.next(), keys.isRun(name) else { continue }
            assembled[position] = keys.takeParts(of: [name.owned] + IteratorSequence(call).map(\.owned))
            isWhole = isWhole && assembled[position] != nil
        }
        return isWhole
    }

    /// Returns a reader behind the transaction.
    @inline(__always) @discardableResult
    func forEach(_ body: (Call, _ position: Int) -> Void) throws(DecodeError) -> ByteReader {
        var reader: ByteReader = first
        for _ in 0..<count {
            let position: Int = reader.position
            let database: Int = try KeyBatch.readDatabase(&reader)
            try Arguments.read(from: &reader) { arguments in
                guard !assembled.isEmpty, let whole = assembled[position] else {
                    return body(Call(arguments, database: database), position)
                }
                StoredCall(whole, database: database).lend { body($0, position) }
            }
        }
        return reader
    }
}
