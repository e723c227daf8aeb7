import Primitives
import RESP

/// A position in a Redis server's replication stream. Source: replication.c of Redis 7.0.
package struct ReplicationPosition: Equatable, Sendable {
    /// The replication ID, which identifies the history that the offset belongs to.
    package var id: String
    package var offset: Int64

    package init(id: String, offset: Int64) {
        self.id = id
        self.offset = offset
    }
}

/// Why a source cannot be read.
package enum SourceError: Error, Equatable {
    /// The server rejected the request, and a retry will not help.
    case refused(String)
    /// The server is not ready. Retry later.
    case notReady(String)
    case file(RDBFileError)
    /// A compressed file, with the command that decompresses it.
    case packed(with: String)
    case malformed(String)
}

/// Reads a Redis replication stream, RDB file or AOF file. Each consists of a snapshot, commands, or both.
package struct SourceReader {
    package enum Event: Equatable {
        /// A full sync starts. Either a snapshot in a known format or commands follow.
        case fullCopy
        /// Replication resumes where the last connection left off.
        case resumed
        case record(RDBFileReader.Event)
        case command([[UInt8]])
    }

    private enum Stage {
        /// Sending the handshake commands and reading their replies. The last one is PSYNC.
        case handshake
        case transferHead
        case detection
        case snapshotHead
        case snapshot
        /// The EOF marker of a snapshot whose size was not known in advance.
        case endMark([UInt8])
        case commands
    }

    /// The bytes to send to the server.
    package var output: [UInt8] = []
    /// The position after the last event. Nil for files.
    package private(set) var position: ReplicationPosition?
    /// The position of the snapshot that the server has announced. Resuming from it before the snapshot has arrived
    /// would skip changes.
    private var announced: ReplicationPosition?
    private var requests: [RESPCommand] = []
    private var stage: Stage
    private var snapshot: RDBFileReader
    private var mark: [UInt8] = []
    private var input: [UInt8] = []
    private var start = 0
    private var parser = RESPRequestParser()
    private let limit: Int

    /// Reads a file.
    /// - Parameter limit: the largest argument that commands may have.
    package init(limit: Int) {
        self.limit = limit
        snapshot = RDBFileReader(limit: limit)
        stage = .detection
    }

    /// Connects to a server as a replica, and resumes from `position` if possible.
    package init(limit: Int, user: String, password: String, from position: ReplicationPosition?) {
        self.init(limit: limit)
        stage = .handshake
        self.position = position
        if !password.isEmpty {
            let words = ["AUTH"] + (user.isEmpty ? [] : [user]) + [password]
            requests.append(RESPCommand(words.map { RESPArgument($0) }))
        }
        requests += [RESPCommand("PING"), RESPCommand("REPLCONF", "capa", "eof", "capa", "psync2")]
        // Without a version, Valkey writes RDB 11, and aborts at the first expiring field. Redis rejects the option.
        requests.append(RESPCommand("REPLCONF", "version", "9.1.0"))
        let next = position.map { $0.offset + 1 } ?? -1
        requests.append(RESPCommand("PSYNC", RESPArgument(position?.id ?? "?"), RESPArgument(next)))
        RESPCommandEncoder.append(requests[0], to: &output)
    }

    /// True if the server has started a snapshot for this connection.
    package var isFullSync: Bool { announced != nil }

    /// True once the handshake and the snapshot are over.
    package var isReadingCommands: Bool { if case .commands = stage { true } else { false } }

    /// True if the input has ended between two commands, or with a snapshot. A server may have written nothing yet to
    /// the last file of its AOF.
    package var isAtBoundary: Bool {
        switch stage {
        case .commands: start == input.count
        case .detection: input.isEmpty
        default: false
        }
    }

    /// Acknowledges the applied offset to the server. During a snapshot transfer, this serves as a keepalive.
    ///
    /// Before the snapshot, a replica must be silent: with diskless replication, the server waits for more replicas
    /// until the first one has been idle for `repl-diskless-sync-delay` seconds.
    package mutating func acknowledge(_ offset: Int64) {
        switch stage {
        case .handshake, .transferHead, .detection: break
        case .snapshotHead, .snapshot, .endMark: output.append(10)
        case .commands:
            RESPCommandEncoder.append(RESPCommand("REPLCONF", "ACK", RESPArgument(offset)), to: &output)
        }
    }

    package mutating func feed(_ bytes: UnsafeRawBufferPointer) {
        switch stage {
        case .snapshotHead, .snapshot: return snapshot.feed(bytes)
        default: break
        }
        if start > 0 {
            input.removeFirst(start)
            start = 0
        }
        input.append(contentsOf: bytes)
    }

    /// Returns what comes next, or nil if more bytes are needed.
    package mutating func next() throws(SourceError) -> Event? {
        while true {
            switch stage {
            case .handshake:
                guard let line = try line() else { return nil }
                if let event = try answered(line) { return event }
            case .transferHead:
                guard let line = try line() else { return nil }
                guard !line.isEmpty else { continue }
                guard line.hasPrefix("$") else { throw .malformed("expected a snapshot, got \"\(line.prefix(80))\"") }
                mark = line.hasPrefix("$EOF:") ? Array(line.utf8.dropFirst(5)) : []
                beginSnapshot()
            case .detection:
                guard let first = input.first, input.count >= 4 else { return nil }
                // Commands of an AOF file, and comments.
                if first == UInt8(ascii: "*") || first == UInt8(ascii: "#") {
                    stage = .commands
                    return .fullCopy
                }
                if let command = SourceReader.unpacker(of: input) { throw .packed(with: command) }
                beginSnapshot()
            case .snapshotHead:
                do throws(RDBFileError) { guard try snapshot.readHead() else { return nil } } catch {
                    throw .file(error)
                }
                position = announced
                stage = .snapshot
                return .fullCopy
            case .snapshot: return try nextRecord()
            case .endMark(let expected):
                guard input.count - start >= expected.count else { return nil }
                guard input[start...].starts(with: expected) else { throw .malformed("the snapshot's end is missing") }
                start += expected.count
                stage = .commands
            case .commands:
                guard let words = try command() else { return nil }
                guard let first = words.first?.first else { continue }
                guard parser.isInline else { return .command(words) }
                // Lines that begin with # are comments of AOF files. A CSV may begin with one, too.
                if first != UInt8(ascii: "#") { throw .malformed("this is neither an RDB file nor an AOF file") }
            }
        }
    }

    // MARK: Handshake

    /// Returns a line without its terminator.
    private mutating func line() throws(SourceError) -> String? {
        guard let end = input[start...].firstIndex(of: 10) else {
            guard input.count - start < 64 << 10 else { throw .malformed("this is not a Redis server") }
            return nil
        }
        let text = input[start..<end]
        start = end + 1
        return String(decoding: text.last == 13 ? text.dropLast() : text, as: UTF8.self)
    }

    private mutating func answered(_ line: String) throws(SourceError) -> Event? {
        // A server sends empty lines while it prepares its answer to PSYNC.
        guard !line.isEmpty else { return nil }
        let request = requests[0].name
        if line.hasPrefix("-"), request != "REPLCONF" {
            let text = String(line.dropFirst())
            let isTemporary = ["LOADING", "NOMASTERLINK", "TRYAGAIN", "MASTERDOWN", "BUSY"].contains {
                text.hasPrefix($0)
            }
            if isTemporary { throw .notReady(text) }
            throw .refused(text)
        }
        guard request == "PSYNC" else {
            requests.removeFirst()
            RESPCommandEncoder.append(requests[0], to: &output)
            return nil
        }
        let words = line.split(separator: " ")
        switch words.first {
        case "+FULLRESYNC" where words.count == 3:
            guard let offset = Int64(words[2]) else { throw .malformed("the replication offset is not a number") }
            announced = ReplicationPosition(id: String(words[1]), offset: offset)
            stage = .transferHead
            return nil
        case "+CONTINUE":
            // After a failover of the source, the replication ID changes.
            if words.count > 1 { position?.id = String(words[1]) }
            stage = .commands
            return .resumed
        default: throw .malformed("the answer to PSYNC is \"\(line.prefix(80))\"")
        }
    }

    // MARK: Content

    private mutating func beginSnapshot() {
        snapshot = RDBFileReader(limit: limit)
        input[start...].withUnsafeBytes { snapshot.feed($0) }
        input = []
        start = 0
        stage = .snapshotHead
    }

    /// The command that decompresses a file with these first bytes, or nil if it is not compressed.
    private static func unpacker(of bytes: [UInt8]) -> String? {
        let programs: [(command: String, magic: [UInt8])] = [
            ("gunzip", [0x1f, 0x8b]), ("unzstd", [0x28, 0xb5, 0x2f, 0xfd]), ("unxz", [0xfd, 0x37, 0x7a, 0x58]),
            ("bunzip2", [0x42, 0x5a, 0x68]), ("unlz4", [0x04, 0x22, 0x4d, 0x18]), ("unzip", [0x50, 0x4b, 0x03, 0x04]),
        ]
        return programs.first { bytes.starts(with: $0.magic) }?.command
    }

    private mutating func nextRecord() throws(SourceError) -> Event? {
        do throws(RDBFileError) {
            guard let event = try snapshot.next() else { return nil }
            if event == .end {
                input = Array(snapshot.remainder)
                snapshot = RDBFileReader(limit: limit)
                stage = .endMark(mark)
            }
            return .record(event)
        } catch {
            throw .file(error)
        }
    }

    private mutating func command() throws(SourceError) -> [[UInt8]]? {
        var limits = RESPLimits()
        limits.bulk = 1 << 40
        limits.arguments = .max
        do {
            let (from, words) = try input.withUnsafeBytes { raw -> (Int, [[UInt8]]?) in
                let rest = UnsafeRawBufferPointer(rebasing: raw[start...])
                guard case .command(let consumed) = try parser.parse(rest, limits: limits) else { return (0, nil) }
                let words = parser.arguments.map { parser.isInline ? Array(parser.inline[$0]) : Array(rest[$0]) }
                return (consumed, words)
            }
            start += from
            position?.offset += Int64(from)
            return words
        } catch {
            throw .malformed("a command is damaged")
        }
    }
}
