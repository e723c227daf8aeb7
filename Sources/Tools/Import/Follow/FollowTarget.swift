import RESP
import RedisImport

/// The Redis or Valkey server that an export keeps up to date.
final class FollowTarget {
    /// A restart resets the statistics that show the writes of others. A server that comes back with keys is therefore
    /// only trusted if it was checked at most this many seconds before it failed.
    private static let unwatchedMax = 1.0

    private(set) var client: BlockingRedisClient
    private let script: [UInt8]
    /// When it was last certain that nobody else had written.
    private var checkedAt = 0.0
    /// For how long nothing was checked before the current failure was noticed.
    private var unwatched: Double?
    /// The server's `evicted_keys` when the connection was made.
    private var evictions = ""
    /// The code of the libraries that the export has put there. Nil until then.
    private var libraries: Set<[UInt8]>?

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
        let hasLibraries = try !readLibraries().isEmpty
        guard replaces || !hasLibraries || wasTarget else {
            throw .fatal("\(endpoint.name) has functions. To overwrite or delete them all: --replace")
        }
        evictions = try client.info("evicted_keys", in: "stats")
        try write(GuardedWrites(), .unused)
    }

    private static func connect(_ endpoint: RedisEndpoint) throws(FollowFailure) -> BlockingRedisClient {
        do { return try BlockingRedisClient(endpoint) } catch { throw .interrupted("\(endpoint.name): \(error)") }
    }

    func reconnect() throws(FollowFailure) {
        let gap = unwatched ?? ImportClock.now - checkedAt
        unwatched = gap
        client = try FollowTarget.connect(client.endpoint)
        evictions = try client.info("evicted_keys", in: "stats")
        try write(GuardedWrites(), gap <= FollowTarget.unwatchedMax ? .restarted : .emptied)
        // A restart may lose libraries, but only somebody else adds one.
        let found = try readLibraries()
        guard found.isSubset(of: libraries ?? found) else { throw conflict }
        (unwatched, libraries) = (nil, libraries.map { _ in found })
    }

    /// Without any writes, this only checks that nobody else has written.
    func write(_ writes: GuardedWrites, _ start: GuardedWrites.Start = .unchanged) throws(FollowFailure) {
        do { _ = try client.require([writes.command(script, start)]) } catch {
            guard case .fatal(let reason) = error else { throw error }
            if reason.contains("Unknown Redis command") {
                throw .fatal("\(client.endpoint.name) is too old: expiring hash fields need Redis 7.4 or Valkey 9.0")
            }
            guard reason.contains("answered: " + GuardedWrites.conflict) else { throw error }
            try checkEvictions()
            throw conflict
        }
        checkedAt = ImportClock.now
    }

    private var conflict: FollowFailure {
        .fatal(
            "somebody else has written to \(client.endpoint.name), or it has restarted or reset its statistics, "
                + "so it is left alone. If no application uses it, delete its key \(GuardedWrites.record) "
                + "and use --replace"
        )
    }

    /// Looks for the changes that `write` cannot notice.
    func check() throws(FollowFailure) {
        try checkEvictions()
        guard let libraries else { return }
        guard try libraries == readLibraries() else { throw conflict }
    }

    private func checkEvictions() throws(FollowFailure) {
        // A reset of the statistics is no eviction.
        guard ![evictions, "0"].contains(try client.info("evicted_keys", in: "stats")) else { return }
        throw .fatal("\(client.endpoint.name) evicts keys, so it cannot hold them all. Raise its maxmemory")
    }

    private func readLibraries() throws(FollowFailure) -> Set<[UInt8]> {
        Set(try client.require("FUNCTION", "LIST", "WITHCODE").elements?.compactMap { $0.elements?.last?.bytes } ?? [])
    }

    /// - Parameter dump: the result of FUNCTION DUMP.
    func replaceFunctions(with dump: [UInt8]) throws(FollowFailure) {
        try write(GuardedWrites())
        _ = try client.require([["FUNCTION", "RESTORE"].map { Array($0.utf8) } + [dump, Array("FLUSH".utf8)]])
        libraries = try readLibraries()
    }

    /// The number of keys in each database that has any, without the export's own.
    func keyCounts() throws(FollowFailure) -> [Int: Int] {
        var counts = try client.keyCounts()
        counts[0, default: 0] -= 1
        return counts.filter { $0.value > 0 }
    }
}
