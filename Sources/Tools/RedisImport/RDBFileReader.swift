import Keys
import Primitives

/// Why an RDB file cannot be read any further.
package enum RDBFileError: Error, Equatable {
    case noRDBFile
    case unknownType(UInt8)
    case damaged
    case wrongChecksum

    package var text: String {
        switch self {
        case .noRDBFile: "this is neither an RDB file nor an AOF file"
        case .unknownType(let type): "the snapshot has a \(UnsupportedRDB.name(ofType: type)), which cannot be read"
        case .damaged: "the snapshot is damaged"
        case .wrongChecksum: "the snapshot is damaged: its checksum is wrong"
        }
    }
}

/// A key of an RDB file.
package struct RDBKey: Equatable, Sendable {
    package var database: Int
    package var name: [UInt8]
    /// In milliseconds since 1970.
    package var expiresAt: Int64?
}

/// Why something is not imported.
package enum RDBRefusal: Equatable, Sendable {
    /// Something that nodes cannot store, with its name.
    case unsupported(String)
    case function
    case largeElement

    var text: String {
        switch self {
        case .unsupported(let name): name
        case .function: "library of functions that is too large for a command"
        case .largeElement: "value with an element that is too large for a command"
        }
    }
}

/// Reads an RDB file from chunks of any size, and returns its keys in order.
///
/// It buffers at most one value, or just a part of it if the value is too large for RESTORE.
package struct RDBFileReader {
    package enum Event: Equatable {
        /// A key with its payload for RESTORE.
        case value(RDBKey, payload: [UInt8])
        /// Ordinary commands that write a part of a value that is large, or has deadlines of its own. The last part of
        /// a value is followed by `completed`.
        case commands(RDBKey, [[[UInt8]]])
        case completed(RDBKey)
        /// The code of a function library.
        case library([UInt8])
        /// Something that is left out. If the key has been written in part, it must be deleted.
        case refused(RDBRefusal, RDBKey?, isPartial: Bool)
        case end
    }

    private enum Stage {
        case magic
        case opcode
        case fields(RDBLayout.Opcode)
        case key(UInt8)
        case value(UInt8)
        case unsupported(UInt8)
        case templateID
        case templateHash(UInt8)
        /// The commands of a value have been returned.
        case completion
        case pieces
        /// The rest of a value that is left out.
        case rest
        case checksum
        case end
    }

    /// The largest payload that is returned whole, and the largest element of a larger value.
    private let limit: Int
    private var buffer: [UInt8] = []
    /// Where the current part begins: what is before it is not needed any more.
    private var start = 0
    /// The position of `walker`.
    private var position = 0
    private var walker = RDBWalker([])
    private var pieces = RDBPieces(key: [], type: 0, limit: 0)
    private var stage = Stage.magic
    private var dialect = RDBDialect.redis
    private var templates = HashTemplates()
    /// The trailing items of the current value, which nodes do not store.
    private var tail: [RDBItem] = []
    private var version = 0
    private var key = RDBKey(database: 0, name: [])
    /// The checksum of everything before `start`.
    private var checksum: UInt64 = 0

    package init(limit: Int) { self.limit = limit }

    /// What follows the end of the file.
    package var remainder: ArraySlice<UInt8> { buffer[start...] }

    package mutating func feed(_ bytes: UnsafeRawBufferPointer) {
        if start > 0 {
            buffer.removeFirst(start)
            position -= start
            start = 0
        }
        buffer.append(contentsOf: bytes)
    }

    /// Reads the file header. Returns false if more bytes are needed.
    mutating func readHead() throws(RDBFileError) -> Bool {
        guard case .magic = stage else { return true }
        guard buffer.count - start >= 9 else { return false }
        try readMagic()
        return true
    }

    /// Returns what comes next, or nil if more bytes are needed.
    package mutating func next() throws(RDBFileError) -> Event? {
        while true {
            switch stage {
            case .magic:
                guard try readHead() else { return nil }
            case .opcode:
                guard start < buffer.count else { return nil }
                try begin(buffer[start])
            case .fields(let opcode):
                guard try walk() else { return nil }
                if let event = try fields(opcode) { return event }
            case .key(let type):
                guard try walk() else { return nil }
                var reader = RDBReader(take(), limit: .max)
                guard let name = reader.string(), let items = RDBLayout.items(of: type) else { throw .damaged }
                key.name = name
                walker = RDBWalker(items)
                stage =
                    switch type {
                    case RDBLayout.module, RDBLayout.array: .unsupported(type)
                    case HashTemplates.plainHash: .templateID
                    case HashTemplates.packedHash: .templateHash(type)
                    default: .value(type)
                    }
            case .templateID:
                guard try walk() else { return nil }
                var reader = RDBReader(buffer[start..<position], limit: .max)
                guard let count = reader.number().flatMap(templates.fieldCount) else { throw .damaged }
                walker = RDBWalker(Array(repeating: .string, count: count))
                stage = .templateHash(HashTemplates.plainHash)
            case .templateHash(let type): return try walk() ? try templateHash(type) : nil
            case .completion: return .completed(finishValue())
            case .unsupported(let type):
                // A module's name is in the first nine bytes.
                guard try walk() || position - start >= 9 else { return nil }
                stage = .rest
                return .refused(.unsupported(UnsupportedRDB.name(ofType: type, take())), key, isPartial: false)
            case .value(let type):
                let isWhole = try walk()
                if isWhole, position - start <= limit, !RDBLayout.hasDeadlines(type) {
                    let payload = RedisDump.payload(type, take())
                    return .value(finishValue(), payload: payload)
                }
                guard isWhole || position - start > limit else { return nil }
                pieces = RDBPieces(key: key.name, type: type, limit: limit)
                stage = .pieces
            case .pieces: return try nextPiece()
            case .rest:
                let isAtEnd = try walk()
                _ = take()
                guard isAtEnd else { return nil }
                finishValue()
            case .checksum:
                guard buffer.count - start >= 8 else { return nil }
                try readChecksum()
                return .end
            case .end: return nil
            }
        }
    }

    // MARK: Bytes

    private mutating func walk() throws(RDBFileError) -> Bool {
        do {
            return try buffer.withUnsafeBytes { raw in try walker.advance(raw, &position) }
        } catch let error as RDBFileError {
            throw error
        } catch {
            throw .damaged
        }
    }

    /// Consumes and returns the bytes up to the walker's position.
    private mutating func take() -> ArraySlice<UInt8> { take(position - start) }

    private mutating func take(_ count: Int) -> ArraySlice<UInt8> {
        let taken = buffer[start..<(start + count)]
        taken.withUnsafeBytes { checksum = CRC64.extend(checksum, $0) }
        start += count
        position = max(position, start)
        return taken
    }

    private mutating func readMagic() throws(RDBFileError) {
        let magic = take(9)
        dialect = magic.starts(with: "VALKEY".utf8) ? .valkey : .redis
        guard dialect == .valkey || magic.starts(with: "REDIS".utf8) else { throw .noRDBFile }
        let digits = magic.drop { $0 < 48 || $0 > 57 }
        // No version is too new: a file is judged by the types and opcodes in it.
        guard let number = Int(String(decoding: digits, as: UTF8.self)), number > 0 else { throw .noRDBFile }
        version = number
        stage = .opcode
    }

    /// Files before version 5 have no checksum. It is 0 if the server does not compute any.
    private mutating func readChecksum() throws(RDBFileError) {
        let computed = checksum
        let written = take(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
        guard written == 0 || written == computed else { throw .wrongChecksum }
        stage = .end
    }

    // MARK: Parts

    private mutating func begin(_ first: UInt8) throws(RDBFileError) {
        _ = take(1)
        if let opcode = RDBLayout.Opcode(rawValue: first), dialect == .redis || opcode != .hashTemplate {
            walker = RDBWalker(dialect == .valkey && opcode == .keyMetadata ? RDBLayout.slotImport : opcode.items)
            stage = .fields(opcode)
        } else {
            let hasProducers = dialect == .redis && first == RDBLayout.streamWithProducers
            let type = hasProducers ? RDBLayout.stream : first
            tail = hasProducers ? RDBLayout.producers : []
            guard RDBLayout.items(of: type) != nil, dialect.uses(type) else { throw .unknownType(first) }
            walker = RDBWalker([.string])
            stage = .key(type)
        }
    }

    private mutating func fields(_ opcode: RDBLayout.Opcode) throws(RDBFileError) -> Event? {
        stage = .opcode
        let content = take()
        var reader = RDBReader(content, limit: .max)
        switch opcode {
        case .database:
            guard let number = reader.length() else { throw .damaged }
            key.database = number
        case .expiryMilliseconds: key.expiresAt = reader.littleEndian(8).map { Int64(bitPattern: $0) }
        case .expirySeconds: key.expiresAt = reader.littleEndian(4).map { Int64($0) * 1000 }
        case .function:
            guard let code = reader.string() else { throw .damaged }
            return code.count <= limit ? .library(code) : .refused(.function, nil, isPartial: false)
        case .hashTemplate: guard templates.add(&reader) else { throw .damaged }
        case .moduleData:
            return .refused(.unsupported("data of \(UnsupportedRDB.module(content))"), nil, isPartial: false)
        case .keyMetadata, .slotInfo, .idle, .frequency, .auxiliary, .sizes: break
        case .end:
            stage = version >= 5 ? .checksum : .end
            if version < 5 { return .end }
        }
        return nil
    }

    /// Returns the key whose value was just read, and resets the expiry, which applies to one key only.
    private mutating func finishKey() -> RDBKey {
        defer { key.expiresAt = nil }
        return key
    }

    /// Returns the key, whose value has been read except for its tail.
    @discardableResult
    private mutating func finishValue() -> RDBKey {
        stage = tail.isEmpty ? .opcode : .rest
        guard !tail.isEmpty else { return finishKey() }
        walker = RDBWalker(tail)
        tail = []
        return key
    }

    private mutating func templateHash(_ type: UInt8) throws(RDBFileError) -> Event {
        var reader = RDBReader(take(), limit: .max)
        guard let pairs = templates.hash(type, &reader) else { throw .damaged }
        let payload = RedisDump.payload(ofHash: pairs)
        if payload.count <= limit { return .value(finishValue(), payload: payload) }
        guard pairs.allSatisfy({ $0.count <= limit }) else {
            return .refused(.largeElement, finishValue(), isPartial: false)
        }
        stage = .completion
        let head = [Array("HSET".utf8), key.name]
        return .commands(key, stride(from: 0, to: pairs.count, by: 2).map { head + pairs[$0...($0 + 1)] })
    }

    // MARK: Large values

    private mutating func nextPiece() throws(RDBFileError) -> Event? {
        let isWhole = try walk()
        switch try pieces.take(buffer[start..<position]) {
        case .commands(let commands, let consumed):
            _ = take(consumed)
            return .commands(key, commands)
        case .incomplete:
            guard isWhole else { return nil }
            throw .damaged
        case .tooLarge:
            stage = .rest
            return .refused(.largeElement, key, isPartial: true)
        case .end:
            guard isWhole, start == position else { throw .damaged }
            return .completed(finishValue())
        }
    }
}
