import RESP
import RedisImport

/// Asks a source server questions, beside its replication stream: above all, its replication offset.
final class ImportProbe {
    let endpoint: RedisEndpoint
    private var client: BlockingRedisClient?
    /// The last offset that the source has reported. Nil if it does not report it.
    private(set) var offset: Int64?

    init(_ endpoint: RedisEndpoint) { self.endpoint = endpoint }

    /// Connects if necessary. A connection that fails is dropped.
    func ask(_ commands: [[[UInt8]]], seconds: Int32) throws(ImportSocketError) -> [RESPValue] {
        let connection = if let known = client.take() { known } else { try BlockingRedisClient(endpoint) }
        let replies = try connection.ask(commands, seconds: seconds)
        client = connection
        return replies
    }

    /// Returns the source's current offset, or nil if it does not answer.
    @discardableResult
    func readOffset(seconds: Int32 = 1) -> Int64? {
        let text = (try? ask([["INFO", "replication"].map { Array($0.utf8) }], seconds: seconds))?[0].text ?? ""
        let line = text.split(whereSeparator: \.isNewline).first { $0.hasPrefix("master_repl_offset:") }
        let found = line.flatMap { Int64($0.dropFirst("master_repl_offset:".count)) }
        offset = found ?? offset
        return found
    }

    /// Returns how much the source has written since `position`, or nil if that is not known.
    func bytesBehind(_ position: ReplicationPosition?) -> Int? {
        guard let offset, let position else { return nil }
        return max(0, Int(offset - position.offset))
    }
}
