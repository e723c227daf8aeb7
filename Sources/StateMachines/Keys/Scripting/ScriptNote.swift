import Primitives

/// A command that removes all keys, called by a script.
package enum ScriptFlush: UInt8, Sendable {
    case database, all

    package var command: String { self == .all ? "FLUSHALL" : "FLUSHDB" }
}

/// Information about a batch's scripts that is appended to its replies, for the client's node.
package enum ScriptNote: Equatable, Sendable {
    package enum Reason: UInt8, Sendable {
        case command, key, channel
    }

    /// A call that a script was refused because its user may not make it, with the command, key or channel. For ACL
    /// LOG.
    case refusal(Reason, [UInt8])
    /// A call that a script has made. For MONITOR, if the batch asks for it (`ScriptCaller.telling`).
    case call(database: Int, [[UInt8]])
    /// For the audit trail. The owner adds it, so it is not part of what replicas remember. Since feature level 4.
    case flush(ScriptFlush)

    /// The maximum numbers of refusals and calls that one batch reports.
    static let refusalsMax = 16
    static let callsMax = 1000
    private static let objectMax = 1024
    /// The maximum size of a reported call in bytes. Longer ones are truncated.
    private static let callBytesMax = 4096
    /// No reply ends with this byte.
    private static let mark: UInt8 = 0
    /// Comes after the reasons.
    private static let callTag: UInt8 = 3
    private static let flushTag: UInt8 = 4

    static func refused(_ reason: Reason, _ object: some Sequence<UInt8>) -> ScriptNote {
        .refusal(reason, Array(object.prefix(objectMax)))
    }

    static func made(_ call: Call) -> ScriptNote {
        var left = callBytesMax
        var shown: [[UInt8]] = []
        for argument in call.arguments where left > 0 {
            shown.append(Array(argument.prefix(left)))
            left -= argument.count + 1
        }
        return .call(database: call.database, shown)
    }

    /// Returns the effects with a note of each flush in the replies of its batch.
    package static func notingFlushes(_ effects: [KeyPartition.Effect]) -> [KeyPartition.Effect] {
        var noted = effects
        for row in effects.indices.dropFirst() {
            guard case .flushed(let flushes) = effects[row],
                case .decided(let relay, let sequence, .replied(var replies)) = effects[row - 1]
            else { continue }
            let earlier = take(from: &replies)
            replies += encode(earlier + flushes.map(ScriptNote.flush))
            noted[row - 1] = .decided(relay: relay, sequence: sequence, .replied(replies))
        }
        return noted
    }

    /// Returns what follows the replies, for at least one note.
    static func encode(_ notes: [ScriptNote]) -> [UInt8] {
        var writer = ByteWriter()
        for note in notes {
            switch note {
            case .refusal(let reason, let object):
                writer.write(reason.rawValue)
                writer.writeBytes(object)
            case .flush(let flush):
                writer.write(flushTag)
                writer.writeBytes([flush.rawValue])
            case .call(let database, let arguments):
                writer.write(callTag)
                var call = ByteWriter()
                call.writeVarint(UInt64(database))
                for argument in arguments { call.writeBytes(argument) }
                writer.writeBytes(call.bytes)
            }
        }
        writer.write(UInt32(writer.count))
        writer.write(mark)
        return writer.take()
    }

    /// Removes the notes from the end of a batch's replies.
    package static func take(from replies: inout [UInt8]) -> [ScriptNote] {
        guard replies.last == mark, replies.count >= 5 else { return [] }
        let size = replies.withUnsafeBytes { raw in
            Int(UInt32(littleEndian: raw.loadUnaligned(fromByteOffset: raw.count - 5, as: UInt32.self)))
        }
        precondition(size <= replies.count - 5, "the notes of scripts are not what the owner has written")
        let own = replies.count - 5 - size
        var notes: [ScriptNote] = []
        replies.withUnsafeBytes { raw in
            var reader = ByteReader(UnsafeRawBufferPointer(rebasing: raw[own..<(own + size)]))
            while !reader.isAtEnd, let tag = try? reader.readByte(),
                let object = try? reader.readBytes(limit: size, "note")
            {
                if let reason = Reason(rawValue: tag) {
                    notes.append(.refusal(reason, object))
                } else if tag == flushTag, let flush = object.first.flatMap(ScriptFlush.init) {
                    notes.append(.flush(flush))
                } else if tag == callTag, let call = call(decoding: object) {
                    notes.append(call)
                }
            }
        }
        replies.removeLast(size + 5)
        return notes
    }

    private static func call(decoding bytes: [UInt8]) -> ScriptNote? {
        bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            guard let database = try? reader.readVarint() else { return nil }
            var arguments: [[UInt8]] = []
            while !reader.isAtEnd {
                guard let argument = try? reader.readBytes(limit: raw.count, "argument") else { return nil }
                arguments.append(argument)
            }
            return .call(database: Int(clamping: database), arguments)
        }
    }
}
