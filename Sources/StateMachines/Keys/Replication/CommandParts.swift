import Primitives
import RESP

/// Commands that are too long for one entry of the log. A server sends their arguments in parts, which wait here, and
/// then asks to run the command. Until then, it has changed nothing.
struct CommandParts: Sendable {
    private struct Row {
        var bytes: [UInt8]
        /// When the last part came, in milliseconds since 1970.
        var changedAt: Int64
    }

    /// A server that is gone leaves its parts behind. They are removed after this time, in milliseconds.
    static let timeout: Int64 = 60_000
    /// The limit for all commands together.
    static let bytesMax = 1 << 30

    /// By the relay and its ticket.
    private var rows: [WaiterID: Row] = [:]
    private(set) var byteCount = 0

    var isEmpty: Bool { rows.isEmpty }

    /// Adds a part that begins at `offset`. Returns false if a part before it is missing, which the log may have lost
    /// together with an owner, or if there is no space.
    mutating func append(_ part: some ByteString, at offset: Int, to id: WaiterID, _ now: Int64) -> Bool {
        guard offset == rows[id]?.bytes.count ?? 0, byteCount + part.count <= CommandParts.bytesMax else {
            return false
        }
        rows[id, default: Row(bytes: [], changedAt: now)].bytes += part
        rows[id]?.changedAt = now
        byteCount += part.count
        return true
    }

    /// Removes the parts of a command, and returns its arguments.
    mutating func take(_ id: WaiterID) -> [[UInt8]]? {
        guard let bytes = rows.removeValue(forKey: id)?.bytes else { return nil }
        byteCount -= bytes.count
        return bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            let arguments = try? KeyBatch.readArguments(&reader)
            return reader.isAtEnd ? arguments : nil
        }
    }

    mutating func forget(_ id: WaiterID) { remove { other, _ in other == id } }
    mutating func forget(relay: UInt64) { remove { id, _ in id.relay == relay } }
    mutating func expire(_ now: Int64) { remove { _, row in row.changedAt + CommandParts.timeout <= now } }

    func hasDue(_ now: Int64) -> Bool { rows.values.contains { $0.changedAt + CommandParts.timeout <= now } }

    private mutating func remove(where isGone: (WaiterID, Row) -> Bool) {
        for (id, row) in rows where isGone(id, row) {
            rows[id] = nil
            byteCount -= row.bytes.count
        }
    }

    // MARK: Snapshot

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(rows.count))
        for (id, row) in rows.sorted(by: { $0.key < $1.key }) {
            writer.write(id.relay)
            writer.writeVarint(id.session)
            writer.writeVarint(UInt64(bitPattern: row.changedAt))
            writer.writeBytes(row.bytes)
        }
    }

    init() {}

    init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "parts of commands")) {
            let relay = try reader.read(UInt64.self)
            let id = WaiterID(relay: relay, session: try reader.readVarint())
            let time = Int64(bitPattern: try reader.readVarint())
            let bytes = try reader.readBytes(limit: reader.remaining, "part of a command")
            guard append(bytes, at: 0, to: id, time) else { throw .malformed("parts of commands") }
        }
    }
}

extension Keyspace {
    private static let partIsMissing = CommandError.message("TRYAGAIN a part of the command was lost, nothing was done")

    /// `.part offset bytes` adds a part to the command of this ticket, and returns the command's name for `.run`.
    mutating func addPart(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let id = call.waiter, call.count == 3, !isReading else { throw .syntax }
        guard parts.append(call[2], at: Int(clamping: try call.integer(1)), to: id, now) else {
            parts.forget(id)
            throw Keyspace.partIsMissing
        }
        var name = ByteWriter()
        name.write(id.relay)
        name.write(id.session)
        reply.bulk(name.bytes)
    }

    /// `.run name` runs the command whose parts have come.
    mutating func runParts(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let arguments = takeParts(of: call.arguments.owned) else { throw Keyspace.partIsMissing }
        guard arguments[0].borrow({ admits($0) }) else { throw .message(Keyspace.outOfMemory) }
        execute(StoredCall(arguments, database: call.database), &reply)
    }

    /// True if the command stands for one whose arguments have come in parts.
    func isRun(_ name: some ByteString) -> Bool {
        name.count == 4 && name.elementsEqual(".run".utf8) && level >= FeatureLevel.largeCommands
    }

    /// Removes the parts that `.run` names, and returns their command. Nil if they are missing.
    mutating func takeParts(of run: [[UInt8]]) -> [[UInt8]]? {
        guard run.count == 2, run[1].count == 16, !isReading else { return nil }
        recorder.abandon()
        let words = run[1].withUnsafeBytes { raw in
            (0..<2).map { UInt64(littleEndian: raw.loadUnaligned(fromByteOffset: $0 * 8, as: UInt64.self)) }
        }
        return parts.take(WaiterID(relay: words[0], session: words[1]))
    }
}
