import Primitives

/// What a relay sends to a key partition in one request: commands that one connection has sent one after the other.
///
/// A batch that writes goes through the log as a whole, after earlier batches of the same connection. The owner answers
/// read-only batches directly.
///
/// Bytes: kind u8, then by kind:
///
///     commands      flags u8 (1: RESP3, 2: resumable, 4: brief), the ticket varint, then items, each with a tag u8:
///                       command       database varint, arguments
///                       transaction   watches, commands
///     others        see `Kind`
package struct KeyBatch: Equatable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// Commands and transactions. Answered by their replies, one after the other.
        case commands = 0
        /// Asks for the versions of keys (WATCH). Answered by 8 bytes for each key, little-endian. Read-only.
        case versions = 1
        /// The relay has the replies to these tickets. Not answered.
        case done = 2
        /// Asks whether waits have ended. Answered by the reply to each ticket, "still waiting", or "unknown".
        case poll = 3
        /// The connections of these tickets are gone. Not answered.
        case cancel = 4
        /// Ends the wait of a ticket (CLIENT UNBLOCK), with an error or like a timeout. Answered by `:1` or `:0`.
        case unblock = 5
        /// The first batch of a relay. It names the node and the shard that the relay serves, so that earlier relays of
        /// that shard are forgotten.
        case hello = 6
        /// Asks how many replicas besides the owner have everything (WAIT). The owner's broker answers `:n`. Read-only.
        case replicas = 7
        /// Asks the owner to give the partition to another replica (FAILOVER). Answered by `:1`, or by `:0` if no
        /// replica can take it. Sent in the same way as a read.
        case handOver = 8
        /// Asks the owner for a part of replies that are too long for one message between nodes. The tickets are 1 for
        /// a read or 0, the number of the read or of the batch in the log, and the offset of the part. Answered by the
        /// bytes of the part. Without an offset, the owner may forget the replies. Since feature level 2. Since level
        /// 3, a fourth ticket asks for a smaller part, followed by the length of all replies in 8 bytes, little-endian.
        case part = 9
        /// Asks how far a replica must have applied the log to show everything that the owner has answered. Answered by
        /// the index in 8 bytes, little-endian, or by nothing if no replica can. Read-only. Since feature level 6.
        case position = 10
        /// Reports changes of what the relay's node has subscribers for. Not answered. Since feature level 6.
        case subscribers = 11
    }

    package enum Item: Equatable, Sendable {
        case command(database: Int, arguments: [[UInt8]])
        /// Executed as a whole. If a watched key has another version, nothing is executed and the reply is the null
        /// array.
        case transaction(watches: [Watch], commands: [(database: Int, arguments: [[UInt8]])])

        package static func == (a: Item, b: Item) -> Bool {
            switch (a, b) {
            case (.command(let x, let p), .command(let y, let q)): x == y && p == q
            case (.transaction(let v, let p), .transaction(let w, let q)):
                v == w && p.elementsEqual(q) { $0.database == $1.database && $0.arguments == $1.arguments }
            default: false
            }
        }
    }

    package struct Watch: Equatable, Sendable {
        package var database: Int
        package var key: [UInt8]
        package var version: UInt64

        package init(database: Int, key: [UInt8], version: UInt64) {
            self.database = database
            self.key = key
            self.version = version
        }
    }

    /// The maximum size of a batch in bytes. A log entry and a frame between nodes have space for such a batch and
    /// others. A longer batch would block everything behind it.
    package static let byteLimit = (6 << 20) + (64 << 10)

    package var kind: Kind
    package var isRESP3 = false
    /// The replies may end after any item, or be empty, if they would become too long. The items without a reply have
    /// then not been executed. Since feature level 7.
    package var isResumable = false
    /// None of its commands `mayBeSlow`, so that no replica has to read it to find out. Since feature level 7.
    package var isBrief = false
    /// Names the connection's wait if the last command blocks; 0: it must not block. Unique during the relay's life.
    package var ticket: UInt64 = 0
    package var items: [Item] = []
    /// For `.versions`.
    package var keys: [(database: Int, key: [UInt8])] = []
    /// For `.done`, `.poll`, `.cancel`, `.unblock` and `.part`.
    package var tickets: [UInt64] = []
    /// For `.unblock`. Empty for a plain timeout.
    package var error: [UInt8] = []
    /// For `.hello`.
    package var node: UInt64 = 0
    package var shard: UInt32 = 0
    package var subscribers = SubscriberChanges()

    package init(kind: Kind, tickets: [UInt64] = []) {
        self.kind = kind
        self.tickets = tickets
    }

    package static let itemsMax = 1 << 20
    package static let argumentsMax = 1 << 20

    package static func == (a: KeyBatch, b: KeyBatch) -> Bool { a.encoded() == b.encoded() }

    private var calls: [[[UInt8]]] {
        items.flatMap { item -> [[[UInt8]]] in
            switch item {
            case .command(_, let arguments): [arguments]
            case .transaction(_, let commands): commands.map(\.arguments)
            }
        }
    }

    /// Visits the keys that the commands of an encoded batch name, including duplicates.
    package static func forEachKey(in batch: UnsafeRawBufferPointer, _ visit: ([UInt8]) -> Void) {
        let commands = KeyCommands.all
        _ = RawCall.any(in: batch) { call in
            var rest = call
            guard let row = rest.next().flatMap(commands.find) else { return false }
            if row < commands.records.count, commands.rows[row].hasOneKey {
                if let key = rest.next() { visit(key.owned) }
                return false
            }
            let arguments = ScriptCaller.plain(IteratorSequence(call).map(\.owned))
            guard let inner = arguments.first.flatMap(commands.find), inner < commands.records.count else {
                return false
            }
            for key in commands.records[inner].keyPositions(arguments) ?? [] { visit(arguments[key.index]) }
            return false
        }
    }

    /// True if an encoded batch has a command that may need more memory.
    package static func takesMemory(_ bytes: ArraySlice<UInt8>) -> Bool {
        guard let batch = bytes.withUnsafeBytes({ try? KeyBatch(decoding: $0) }) else { return false }
        return batch.calls.contains { arguments in
            guard let name = ScriptCaller.plain(arguments).first, let row = KeyCommands.all.find(name) else {
                return false
            }
            return KeyCommands.all.rows[row].takesMemory
        }
    }

    /// The feature level from which replicas know all of the commands.
    package var level: UInt16 {
        if kind == .subscribers { return FeatureLevel.scriptSubscribers }
        return calls.map { KeyCommands.all.level(of: $0) }.max() ?? FeatureLevel.initial
    }

    // MARK: Bytes

    package enum ItemTag: UInt8 {
        case command = 0
        case transaction = 1
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 128)
        writer.write(kind.rawValue)
        switch kind {
        case .commands:
            writer.write(Head(isRESP3: isRESP3, isResumable: isResumable, isBrief: isBrief).flags)
            writer.writeVarint(ticket)
            for item in items { KeyBatch.write(item, to: &writer) }
        case .versions:
            writer.writeVarint(UInt64(keys.count))
            for (database, key) in keys {
                writer.writeVarint(UInt64(database))
                writer.writeBytes(key)
            }
        case .done, .poll, .cancel, .unblock, .part:
            writer.writeVarint(UInt64(tickets.count))
            for ticket in tickets { writer.writeVarint(ticket) }
            if kind == .unblock { writer.writeBytes(error) }
        case .hello:
            writer.write(node)
            writer.write(shard)
        case .subscribers: subscribers.encode(into: &writer)
        case .replicas, .handOver, .position: break
        }
        return writer.bytes
    }

    private static func write(_ item: Item, to writer: inout ByteWriter) {
        switch item {
        case .command(let database, let arguments):
            writer.write(ItemTag.command.rawValue)
            writer.writeVarint(UInt64(database))
            write(arguments, to: &writer)
        case .transaction(let watches, let commands):
            writer.write(ItemTag.transaction.rawValue)
            writer.writeVarint(UInt64(watches.count))
            for watch in watches {
                writer.writeVarint(UInt64(watch.database))
                writer.writeBytes(watch.key)
                writer.writeVarint(watch.version)
            }
            writer.writeVarint(UInt64(commands.count))
            for (database, arguments) in commands {
                writer.writeVarint(UInt64(database))
                write(arguments, to: &writer)
            }
        }
    }

    package static func write(_ arguments: [[UInt8]], to writer: inout ByteWriter) {
        writer.writeVarint(UInt64(arguments.count))
        for argument in arguments { writer.writeBytes(argument) }
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ByteReader(bytes)
        let tag = try reader.readByte()
        guard let kind = Kind(rawValue: tag) else { throw .unknown(field: "key batch", value: UInt64(tag)) }
        self.kind = kind
        switch kind {
        case .commands:
            let head = try KeyBatch.readHead(&reader)
            (isRESP3, isResumable, isBrief, ticket) = (head.isRESP3, head.isResumable, head.isBrief, head.ticket)
            while !reader.isAtEnd { items.append(try KeyBatch.readItem(&reader)) }
        case .versions:
            for _ in 0..<(try reader.readCount(limit: KeyBatch.argumentsMax, "keys")) {
                let database = try KeyBatch.readDatabase(&reader)
                keys.append((database, try reader.readBytes(limit: Int(Int32.max), "key")))
            }
        case .done, .poll, .cancel, .unblock, .part:
            for _ in 0..<(try reader.readCount(limit: KeyBatch.itemsMax, "tickets")) {
                tickets.append(try reader.readVarint())
            }
            if kind == .unblock { error = try reader.readBytes(limit: 1024, "error") }
        case .hello:
            node = try reader.read(UInt64.self)
            shard = try reader.read(UInt32.self)
        case .subscribers: subscribers = try SubscriberChanges(from: &reader)
        case .replicas, .handOver, .position: break
        }
        try reader.expectEnd()
    }

    /// Whether `init(decoding:)` would succeed. Copies no arguments.
    package static func isWellFormed(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.first == Kind.commands.rawValue else { return (try? KeyBatch(decoding: bytes)) != nil }
        return !RawCall.any(in: bytes, ifMalformed: true) { call in call.count == 0 || call.transactionSize > itemsMax }
    }

    package static func isResumable(_ batch: UnsafeRawBufferPointer) -> Bool {
        batch.count > 1 && batch[0] == Kind.commands.rawValue && batch[1] & 2 != 0
    }

    @inline(__always)
    static func isBrief(_ batch: UnsafeRawBufferPointer) -> Bool {
        batch.count > 1 && batch[0] == Kind.commands.rawValue && batch[1] & 4 != 0
    }

    /// What precedes the items of a `.commands` batch.
    package struct Head {
        package var isRESP3: Bool
        package var isResumable: Bool
        package var isBrief: Bool
        package var ticket: UInt64

        package init(isRESP3: Bool, isResumable: Bool = false, isBrief: Bool = false, ticket: UInt64 = 0) {
            (self.isRESP3, self.isResumable, self.isBrief, self.ticket) = (isRESP3, isResumable, isBrief, ticket)
        }

        var flags: UInt8 { (isRESP3 ? 1 : 0) | (isResumable ? 2 : 0) | (isBrief ? 4 : 0) }
    }

    @inline(__always)
    static func readHead(_ reader: inout ByteReader) throws(DecodeError) -> Head {
        let flags = try reader.readByte()
        guard flags & ~7 == 0 else { throw .unknown(field: "key batch flags", value: UInt64(flags)) }
        let ticket = try reader.readVarintInline()
        return Head(isRESP3: flags & 1 != 0, isResumable: flags & 2 != 0, isBrief: flags & 4 != 0, ticket: ticket)
    }

    static func readItem(_ reader: inout ByteReader) throws(DecodeError) -> Item {
        guard try readTag(&reader) == .transaction else {
            return .command(database: try readDatabase(&reader), arguments: try readArguments(&reader))
        }
        let watches = try readWatches(&reader)
        var commands: [(database: Int, arguments: [[UInt8]])] = []
        for _ in 0..<(try reader.readCount(limit: itemsMax, "commands")) {
            commands.append((try readDatabase(&reader), try readArguments(&reader)))
        }
        return .transaction(watches: watches, commands: commands)
    }

    @inline(__always)
    static func readTag(_ reader: inout ByteReader) throws(DecodeError) -> ItemTag {
        let byte = try reader.readByte()
        guard let tag = ItemTag(rawValue: byte) else { throw .unknown(field: "key batch item", value: UInt64(byte)) }
        return tag
    }

    static func readWatches(_ reader: inout ByteReader) throws(DecodeError) -> [Watch] {
        var watches: [Watch] = []
        for _ in 0..<(try reader.readCount(limit: argumentsMax, "watches")) {
            let database = try readDatabase(&reader)
            let key = try reader.readBytes(limit: Int(Int32.max), "key")
            watches.append(Watch(database: database, key: key, version: try reader.readVarint()))
        }
        return watches
    }

    @inline(__always)
    static func readDatabase(_ reader: inout ByteReader) throws(DecodeError) -> Int {
        try reader.readCount(limit: Keyspace.databaseCount - 1, "database")
    }

    /// Reads what `write` has written.
    package static func readArguments(_ reader: inout ByteReader) throws(DecodeError) -> [[UInt8]] {
        try Arguments.read(from: &reader) { $0.owned }
    }
}
