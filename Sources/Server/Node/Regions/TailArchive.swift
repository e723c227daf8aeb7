import Admin
import Broker
import Glibc
import Keys
import LogStorage
import Logging
import Primitives
import Rooms

/// Saves what a former primary or a forked replica committed and its successor lacks, as JSON Lines with one log entry
/// per line. Nodes never read or remove these files.
struct TailArchive: Sendable {
    /// A string if it is valid UTF-8, and otherwise `{"base64": …}`.
    private struct Text: Encodable {
        private let bytes: [UInt8]

        init(_ bytes: some Sequence<UInt8>) { self.bytes = Array(bytes) }

        var base64: String { String(decoding: Base64.standard.encode(bytes), as: UTF8.self) }

        func encode(to encoder: any Encoder) throws {
            if let text = String(validating: bytes, as: UTF8.self) { return try text.encode(to: encoder) }
            try ["base64": base64].encode(to: encoder)
        }
    }

    private struct Message: Encodable {
        let room, data: Text
        let key, idempotencyKey: Text?
        let removed: Bool?
        /// The kind of a change, and the offset of its message.
        let change: String?
        let message: UInt64?

        init(_ command: PublishCommand) throws {
            let body = try MessageBody(decoding: command.body)
            room = Text(command.room.bytes)
            data = Text(body.payload)
            key = body.key.map { Text($0) }
            idempotencyKey = command.idempotencyKey.isEmpty ? nil : Text(command.idempotencyKey)
            removed = body.isRemoval ? true : nil
            (change, message) = (body.change?.kind.name, body.change?.message)
        }
    }

    private struct RedisCommand: Encodable {
        let database: Int
        let arguments: [Text]
    }

    private struct Line: Encodable {
        let index: LogIndex
        /// The whole entry, which also has cursors and scheduled messages.
        let entry: String
        var time: Timestamp?
        var messages: [Message]?
        var commands: [RedisCommand]?
    }

    private static let forkPrefix = "fork-"

    let path: String
    private let dataDirectory: String
    private let roomPartitions: Int
    private let logger: Logger
    private let queue = WorkerQueue(name: "tail archive")

    init(in dataDirectory: String, roomPartitions: Int, logger: Logger) {
        path = dataDirectory + "/diverged"
        self.dataDirectory = dataDirectory
        self.roomPartitions = roomPartitions
        self.logger = logger
    }

    var exists: Bool { access(path, F_OK) == 0 }

    /// The files with entries of forked replicas, which remain until an operator removes them.
    var forkFileCount: Int {
        guard exists, let names = try? PosixDisk().list(path) else { return 0 }
        return names.count { $0.hasPrefix(TailArchive.forkPrefix) && $0.hasSuffix(".jsonl") }
    }

    /// Calls `saved` on another thread once the file is durable. After a failure, the broker offers the tail again.
    func save(_ tail: DivergedTail, then saved: @escaping @Sendable () -> Void) {
        queue.add {
            let first = String(tail.entries.first?.index ?? 0)
            let padded = String(repeating: "0", count: max(0, 12 - first.count)) + first
            let history = tail.forkedTerm.map { "\(TailArchive.forkPrefix)t\($0)" } ?? "g\(tail.generation)"
            let successor = tail.forkedTerm == nil ? "the new primary" : "the partition's owner"
            let file = "\(path)/\(history)-p\(tail.partition.rawValue)-\(padded).jsonl"
            do {
                let disk = PosixDisk()
                if !exists { try disk.makeDirectory(path) }
                try disk.synchronizeDirectory(dataDirectory)
                try disk.replace(file, in: path, with: Array(text(of: tail).utf8))
                logger.notice("saved log entries that \(successor) lacks", metadata: ["file": "\(file)"])
                saved()
            } catch {
                logger.error("cannot save log entries that \(successor) lacks", metadata: ["reason": "\(error)"])
            }
        }
    }

    private func text(of tail: DivergedTail) -> String {
        let hasRooms = Int(tail.partition.rawValue) < roomPartitions
        let lines = tail.entries.map { AdminJSON.encode(line(for: $0, hasRooms: hasRooms)) + "\n" }
        return (tail.isTruncated ? "{\"truncated\":true}\n" : "") + lines.joined()
    }

    /// An entry that cannot be decoded is still saved.
    private func line(for entry: Entry, hasRooms: Bool) -> Line {
        var line = Line(index: entry.index, entry: Text(entry.data).base64)
        if hasRooms, let logged = try? LoggedPublishes(entry: entry.data) {
            line.time = logged.time
            line.messages = logged.commands.compactMap { try? Message($0) }
        } else if !hasRooms, let logged = try? LoggedCommands(entry: entry.data) {
            line.time = logged.time
            line.commands = logged.commands.map { RedisCommand(database: $0, arguments: $1.map { Text($0) }) }
        }
        return line
    }
}
