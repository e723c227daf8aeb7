import Primitives

/// What a relay sends to a key partition in one request: commands that one connection has sent one after the other.
///
/// A batch that writes goes through the log as a whole, after earlier batches of the same connection. The owner answers
/// read-only batches directly.
///
/// Bytes: kind u8, then by kind:
///
///     commands      flags u8 (1: RESP3, 2: resumable), the waiter's ticket varint, then items, each with a tag u8:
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

    /// The keys that the commands name, including duplicates.
    package var namedKeys: [[UInt8]] {
        let records = KeyCommands.all.records
        return calls.map(ScriptCaller.plain).flatMap { arguments -> [[UInt8]] in
            guard let name = arguments.first, let row = KeyCommands.all.find(name), row < records.count else {
                return []
            }
            return (records[row].keyPositions(arguments) ?? []).map { arguments[$0.index] }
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
            writer.write(KeyBatch.flags(isRESP3: isRESP3, isResumable: isResumable))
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
            (isRESP3, isResumable, ticket) = try KeyBatch.readHead(&reader)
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

    fileprivate static func flags(isRESP3: Bool, isResumable: Bool) -> UInt8 {
        (isRESP3 ? 1 : 0) | (isResumable ? 2 : 0)
    }

    /// Reads the flags and the ticket of a `.commands` batch. Its items follow.
    static func readHead(_ reader: inout ByteReader) throws(DecodeError) -> (
        isRESP3: Bool, isResumable: Bool, ticket: UInt64
    ) {
        let flags = try reader.readByte()
        guard flags & ~3 == 0 else { throw .unknown(field: "key batch flags", value: UInt64(flags)) }
        return (flags & 1 != 0, flags & 2 != 0, try reader.readVarint())
    }

    static func readItem(_ reader: inout ByteReader) throws(DecodeError) -> Item {
        switch try readTag(&reader) {
        case .command:
            let database = try readDatabase(&reader)
            var arguments: [[UInt8]] = []
            try readArguments(&reader, into: &arguments)
            return .command(database: database, arguments: arguments)
        case .transaction:
            var commands: [(database: Int, arguments: [[UInt8]])] = []
            let watches = try readTransaction(&reader, into: &commands)
            return .transaction(watches: watches, commands: commands)
        }
    }

    static func readTag(_ reader: inout ByteReader) throws(DecodeError) -> ItemTag {
        let byte = try reader.readByte()
        guard let tag = ItemTag(rawValue: byte) else { throw .unknown(field: "key batch item", value: UInt64(byte)) }
        return tag
    }

    /// Returns the watches. The memory of the former `commands` is reused.
    static func readTransaction(
        _ reader: inout ByteReader,
        into commands: inout [(database: Int, arguments: [[UInt8]])]
    ) throws(DecodeError) -> [Watch] {
        var watches: [Watch] = []
        for _ in 0..<(try reader.readCount(limit: argumentsMax, "watches")) {
            let database = try readDatabase(&reader)
            let key = try reader.readBytes(limit: Int(Int32.max), "key")
            watches.append(Watch(database: database, key: key, version: try reader.readVarint()))
        }
        let count = try reader.readCount(limit: itemsMax, "commands")
        commands.removeLast(max(0, commands.count - count))
        for index in 0..<count {
            if index == commands.count { commands.append((0, [])) }
            commands[index].database = try readDatabase(&reader)
            try readArguments(&reader, into: &commands[index].arguments)
        }
        return watches
    }

    static func readDatabase(_ reader: inout ByteReader) throws(DecodeError) -> Int {
        try reader.readCount(limit: Keyspace.databaseCount - 1, "database")
    }

    /// Reads arguments into an array that still contains those of another command. An argument is overwritten in place
    /// if the length is the same, which needs no new memory unless there is another reference to it. Names, keys and
    /// fields often have the same length from one command to the next.
    static func readArguments(_ reader: inout ByteReader, into arguments: inout [[UInt8]]) throws(DecodeError) {
        let count = try reader.readCount(limit: argumentsMax, "arguments")
        guard count > 0 else { throw .unknown(field: "arguments", value: 0) }
        if arguments.count > count { arguments.removeLast(arguments.count - count) }
        if arguments.count < count { arguments.reserveCapacity(min(count, 64)) }
        for index in 0..<count {
            let raw = try reader.readRaw(count: try reader.readCount(limit: Int(Int32.max), "argument"))
            if index == arguments.count {
                arguments.append([UInt8](raw))
            } else if arguments[index].count == raw.count {
                arguments[index].withUnsafeMutableBytes { $0.copyMemory(from: raw) }
            } else {
                arguments[index] = [UInt8](raw)
            }
        }
    }
}

/// Writes a `.commands` batch directly from the memory of the arguments, without intermediate arrays.
package struct KeyBatchWriter {
    package private(set) var bytes: [UInt8]
    package private(set) var count = 0

    /// `memory` is an array that is no longer needed. Its memory is reused. `capacity` is the expected size in bytes.
    package init(isRESP3: Bool, isResumable: Bool = false, ticket: UInt64, memory: inout [UInt8], capacity: Int = 0) {
        bytes = exchange(&memory, with: [])
        bytes.removeAll(keepingCapacity: true)
        bytes.reserveCapacity(max(128, min(capacity, 128 << 10)))
        bytes.append(KeyBatch.Kind.commands.rawValue)
        bytes.append(KeyBatch.flags(isRESP3: isRESP3, isResumable: isResumable))
        if ticket == 0 { bytes.append(0) } else { bytes.write { $0.writeVarint(ticket) } }
    }

    package var byteCount: Int { bytes.count }

    /// Adds a command whose arguments are `leading`, and then ranges of `input`.
    package mutating func command(
        database: Int,
        leading: [[UInt8]] = [],
        _ ranges: [Range<Int>],
        of input: UnsafeRawBufferPointer
    ) {
        count += 1
        bytes.write { writer in
            writer.write(KeyBatch.ItemTag.command.rawValue)
            writer.writeVarint(UInt64(database))
            writer.writeVarint(UInt64(leading.count + ranges.count))
            for argument in leading { writer.writeBytes(argument) }
            for range in ranges { writer.writeBytes(UnsafeRawBufferPointer(rebasing: input[range])) }
        }
    }
}
