import Primitives

/// The Redis commands of a log entry, for inspection. They include those that have failed.
package struct LoggedCommands {
    package private(set) var time: Timestamp = 0
    package private(set) var commands: [(database: Int, arguments: [[UInt8]])] = []

    package init(entry: [UInt8]) throws {
        try entry.withUnsafeBytes { raw in
            var head = ByteReader(raw)
            _ = try head.readByte()
            time = try head.readVarint()
            var batches: [UnsafeRawBufferPointer] = []
            try KeyEntryWriter.forEachBatch(in: raw) { batch, _ in batches.append(batch) }
            for item in try batches.flatMap({ try KeyBatch(decoding: $0).items }) {
                switch item {
                case .command(let database, let arguments): commands.append((database, arguments))
                case .transaction(_, let queued): commands += queued
                }
            }
        }
    }
}
