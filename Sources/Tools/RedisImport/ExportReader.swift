import Keys

/// Extracts the RDB file from a node's reply to SYNC, and verifies its structure and checksum on the way.
package struct ExportReader {
    package private(set) var keys = 0
    package private(set) var isComplete = false
    /// The name of the first stream that a server with short back lengths (`BackLength`) cannot read from this file.
    package private(set) var ambiguousStream: [UInt8]?
    /// What the file holds, for comparing it with the cluster.
    package let contents = FileKeys()
    /// The line that precedes the file. Nil once it has been read.
    private var header: [UInt8]? = []
    private var file = RDBFileReader(limit: 4 << 20)

    package init() {}

    /// Returns those of the bytes that belong to the file.
    package mutating func take(_ bytes: [UInt8]) throws(SourceError) -> ArraySlice<UInt8> {
        precondition(!isComplete, "nothing is read after the end of the file")
        let content = try skipHeader(bytes)
        content.withUnsafeBytes { file.feed($0) }
        do throws(RDBFileError) {
            while let event = try file.next() {
                if ambiguousStream == nil { ambiguousStream = ExportReader.ambiguousStream(in: event) }
                contents.take(event)
                switch event {
                case .value, .completed, .refused(_, .some, _): keys += 1
                case .end: isComplete = true
                default: break
                }
            }
        } catch {
            throw .file(error)
        }
        return content.dropLast(isComplete ? file.remainder.count : 0)
    }

    private static func ambiguousStream(in event: RDBFileReader.Event) -> [UInt8]? {
        switch event {
        case .value(let key, let payload):
            return (RedisDump.withShortBackLengths(payload) ?? payload) == payload ? nil : key.name
        case .commands(let key, let commands):
            let words = commands.filter { $0[0].elementsEqual("XADD".utf8) }.flatMap { $0.dropFirst(3) }
            return words.contains { BackLength.isAmbiguous(forStringOf: $0.count) } ? key.name : nil
        default: return nil
        }
    }

    private mutating func skipHeader(_ bytes: [UInt8]) throws(SourceError) -> ArraySlice<UInt8> {
        guard var line = header else { return bytes[...] }
        let part = bytes.prefix { $0 != UInt8(ascii: "\n") }
        line += part
        guard line.count <= 4096 else { throw .malformed("expected a snapshot") }
        header = part.count == bytes.count ? line : nil
        if header == nil, line.first != UInt8(ascii: "$") {
            throw .refused(String(decoding: line.dropFirst().dropLast(), as: UTF8.self))
        }
        return bytes.dropFirst(part.count + 1)
    }
}
