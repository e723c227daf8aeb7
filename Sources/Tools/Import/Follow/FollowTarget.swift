import RESP
import RedisImport

/// The Redis or Valkey server that an export keeps up to date.
final class FollowTarget {
    private(set) var client: BlockingRedisClient
    private let script: [UInt8]

    /// - Parameter replaces: the server may have keys that no export has written.
    init(_ endpoint: RedisEndpoint, replaces: Bool) throws(FollowFailure) {
        client = try FollowTarget.connect(endpoint)
        guard try client.info("vencejo_version").isEmpty else { throw .fatal("\(endpoint.name) is a Vencejo node") }
        guard try client.info("redis_mode") != "cluster", try client.info("server_mode") != "cluster" else {
            throw .fatal("\(endpoint.name) is part of a Redis Cluster, which cannot be a target")
        }
        let writing = try client.require("COMMAND", "LIST", "FILTERBY", "ACLCAT", "write").elements ?? []
        script = GuardedWrites.script(writing: writing.compactMap(\.text))
        let count = try client.keyCounts().values.reduce(0, +)
        let wasTarget = try client.require("EXISTS", GuardedWrites.record).number == 1
        guard replaces || count == 0 || wasTarget else {
            throw .fatal("\(endpoint.name) has \(count) keys. To overwrite or delete them all: --replace")
        }
        try write(GuardedWrites(), .unused)
    }

    private static func connect(_ endpoint: RedisEndpoint) throws(FollowFailure) -> BlockingRedisClient {
        do { return try BlockingRedisClient(endpoint) } catch { throw .interrupted("\(endpoint.name): \(error)") }
    }

    func reconnect() throws(FollowFailure) {
        client = try FollowTarget.connect(client.endpoint)
        try write(GuardedWrites(), .restarted)
    }

    /// Without any writes, this only checks that nobody else has written.
    func write(_ writes: GuardedWrites, _ start: GuardedWrites.Start = .unchanged) throws(FollowFailure) {
        do { _ = try client.require([writes.command(script, start)]) } catch {
            guard case .fatal(let reason) = error, reason.contains("answered: " + GuardedWrites.conflict) else {
                throw error
            }
            throw .fatal(
                "somebody else has written to \(client.endpoint.name), or it has restarted or reset its statistics, "
                    + "so it is left alone. If no application uses it, delete its key \(GuardedWrites.record) "
                    + "and use --replace"
            )
        }
    }

    /// - Parameter dump: the result of FUNCTION DUMP.
    func replaceFunctions(with dump: [UInt8]) throws(FollowFailure) {
        try write(GuardedWrites())
        _ = try client.require([["FUNCTION", "RESTORE"].map { Array($0.utf8) } + [dump, Array("FLUSH".utf8)]])
    }

    /// The number of keys in each database that has any, without the export's own.
    func keyCounts() throws(FollowFailure) -> [Int: Int] {
        var counts = try client.keyCounts()
        counts[0, default: 0] -= 1
        return counts.filter { $0.value > 0 }
    }
}
