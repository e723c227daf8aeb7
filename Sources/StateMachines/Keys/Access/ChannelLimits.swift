import Primitives
import RESP

/// The largest payloads that a script may publish, in bytes. Nodes may be configured with different limits, but a
/// script must have the same result on all replicas, so the limits of the client's node travel with the command.
package struct ChannelLimits: Sendable {
    package struct Row: Sendable {
        var name: [UInt8]
        /// True if the row is for all channels that begin with `name`.
        var isPrefix: Bool
        var bytes: Int

        package init(_ name: [UInt8], isPrefix: Bool, bytes: Int) {
            self.name = name
            self.isPrefix = isPrefix
            self.bytes = bytes
        }
    }

    /// The hidden command that carries them: `.sizes rows command [argument …]`. Since feature level 3.
    static let command = Array(".sizes".utf8)

    private var rows: [Row]

    /// The first row that matches a channel applies. Without one, there is no limit.
    package init(_ rows: [Row]) { self.rows = rows }

    /// The arguments that go before a call, so that its script keeps to these limits.
    package var arguments: [[UInt8]] {
        var writer = ByteWriter(capacity: 64)
        for row in rows {
            writer.writeBytes(row.name)
            writer.write(UInt8(row.isPrefix ? 1 : 0))
            writer.writeVarint(UInt64(row.bytes))
        }
        return [ChannelLimits.command, writer.bytes]
    }

    /// Returns the error for a payload that the channel does not take, or nil. Most scripts publish nothing, so the
    /// rows are only decoded here.
    static func refusal(of publication: KeyPublication, by encoded: BorrowedBytes) -> String? {
        var reader = ByteReader(UnsafeRawBufferPointer(encoded))
        while let name = try? reader.readBytesInPlace(), let isPrefix = try? reader.readByte(),
            let limit = try? reader.readVarint()
        {
            guard isPrefix != 0 || name.count == publication.channel.count, publication.channel.starts(with: name)
            else { continue }
            return publication.payload.count > limit ? refusal(limit: Int(limit)) : nil
        }
        return nil
    }

    package static func refusal(limit: Int) -> String {
        "ERR message too large: the limit of this channel is \(limit) bytes"
    }
}

extension Keyspace {
    /// Runs the command that follows the limits. They apply to what scripts publish until the end of the batch, so that
    /// a pipeline of scripts carries them once.
    mutating func runSized(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count > 2 else { throw .syntax }
        scriptEngine().channelLimits = call[1]
        execute(call.inner(after: 2), &reply)
    }
}
