import Keys
import Primitives
import RESP

/// Key partitions with a value of each type and encoding.
enum SampleKeys {
    static let now: Timestamp = 1_700_000_000_000

    private static let long = String(repeating: "long", count: 20)
    private static let commands = [
        "SET string hello EX 100", "SET number -7", "RPUSH list 1 two \(long)", "HSET hash f v n 12",
        "HSET table f \(long)", "HSET expiring f v g w", "HEXPIRE expiring 100 FIELDS 1 f", "SADD integers 1 2 70000",
        "SADD set x y 1", "SADD large x \(long)", "ZADD scores 1.5 x -inf y", "ZADD ranks 1 \(long) 2 z",
        "PFADD counter a b c", "XADD stream 1-1 f v", "XADD stream 2-1 f w g 5", "XADD stream 3-1 f x",
        "XDEL stream 2-1", "XGROUP CREATE stream g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS stream >",
        "EVAL return(1) 0", "FUNCTION LOAD #!lua\tname=a\nredis.register_function('f',function()end)", "BLPOP none 0",
    ]

    /// Commands that are newer than `level` have no effect.
    static func partition(level: UInt16 = FeatureLevel.newest) throws -> KeyPartition {
        var entry = KeyEntryWriter(timestamp: now, randomSeed: 1)
        entry.begin(seed: 1)
        if level > FeatureLevel.initial { entry.level(level) }
        for (sequence, line) in zip(UInt64(0)..., commands) {
            var batch = KeyBatch(kind: .commands)
            batch.items = [.command(database: 0, arguments: words(line))]
            batch.ticket = sequence + 1
            entry.batch(
                relay: RelayID(rawValue: 9),
                sequence: sequence,
                acknowledgedBelow: sequence,
                batch.encoded()[...]
            )
        }
        var (partition, effects) = (KeyPartition(partition: PartitionID(0)), [KeyPartition.Effect]())
        try partition.apply(index: 1, data: entry.bytes, into: &effects)
        return partition
    }

    fileprivate static func words(_ line: String) -> [[UInt8]] {
        line.utf8.split(separator: UInt8(ascii: " ")).map { Array($0) }
    }
}

extension Keyspace {
    /// Runs the command that consists of the words of `line` and the `last` arguments.
    @discardableResult
    mutating func reply(to line: String, _ last: [UInt8]...) -> RESPValue? {
        var (writer, parser, position) = (RESPWriter(), RESPReplyParser(), 0)
        execute(StoredCall(SampleKeys.words(line) + last), &writer)
        return writer.bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
    }
}
