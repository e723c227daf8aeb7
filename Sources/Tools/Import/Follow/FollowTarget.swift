import RESP
import RedisImport

/// The Redis or Valkey server that `vencejo export --follow` keeps up to date.
///
/// A Lua script writes the keys in batches (`GuardedWrites`). The script refuses a batch if another client has written
/// to the server since the previous batch. It keeps a *record* in a key on the server, which includes the server's
/// `run_id` and the number of the last batch.
final class FollowTarget {
    private(set) var client: BlockingRedisClient
    private let script: [UInt8]
    /// The server's `evicted_keys` when the connection was made.
    private var evictions = ""
    /// The code of the Redis function libraries that the export has installed on the server. Nil until then.
    private var libraries: Set<[UInt8]>?
    /// The number of the first batch that was sent after `libraries` were installed.
    private var firstBatchAfterLibraries = 0
    /// Digests of the confirmed writes, against which `reconnect` checks a server that has restarted or failed over.
    private var copied = CopiedKeys()
    /// The `run_id` of the process that last accepted a batch.
    private var run = ""
    /// Whether the server's listpacks have short back lengths (`BackLength`). Nil until a stream depends on it.
    private var hasShortBackLengths: Bool?
    /// The number of the last batch of writes that was sent. Batches are numbered from 1.
    private var sent = 0
    /// The changes of the last batch, until the server confirms them.
    private var unconfirmed: [CopiedKeys.KeyDigest] = []

    /// Connects, checks that the server can be a target, and stores the record.
    ///
    /// - Parameter replaces: accept a server that has keys or function libraries but no record (`--replace`).
    init(_ endpoint: RedisEndpoint, replaces: Bool) throws(FollowFailure) {
        client = try FollowTarget.connect(endpoint)
        guard try client.info("vencejo_version").isEmpty else { throw .fatal("\(endpoint.name) is a Vencejo node") }
        guard try client.info("redis_mode") != "cluster", try client.info("server_mode") != "cluster" else {
            throw .fatal("\(endpoint.name) is part of a Redis Cluster, which cannot be a target")
        }
        let writing = try client.require("COMMAND", "LIST", "FILTERBY", "ACLCAT", "write").elements ?? []
        script = GuardedWrites.script(writing: writing.compactMap(\.text))
        _ = try readMark()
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
        run = try client.info("run_id")
        // Without digests, this export cannot check what an earlier one left in another process.
        if let record = try readRecord(), record.run != run { throw conflict(hasRestarted: true) }
        try write(GuardedWrites(), .unused)
    }

    /// Connects to a primary. During a failover, the address may lead to a replica for a while.
    private static func connect(_ endpoint: RedisEndpoint) throws(FollowFailure) -> BlockingRedisClient {
        let client: BlockingRedisClient
        do { client = try BlockingRedisClient(endpoint) } catch { throw .interrupted("\(endpoint.name): \(error)") }
        guard try client.info("role", in: "replication") == "slave" else { return client }
        throw .interrupted("\(endpoint.name) is a replica. Run vencejo export --follow with the address of its primary")
    }

    private func readRecord() throws(FollowFailure) -> (run: String, number: Int)? {
        try client.require("GET", GuardedWrites.record).text.flatMap { GuardedWrites.parse(record: $0) }
    }

    /// See `GuardedWrites.markCommand`.
    private func readMark() throws(FollowFailure) -> String {
        do { return try client.require([GuardedWrites.markCommand(script)])[0].text ?? "" } catch {
            guard case .fatal(let reason) = error else { throw error }
            throw .fatal(
                "the target does not allow a script that calls INFO, which the export needs to detect other writers. "
                    + "Allow that, or export to a file. \(reason)"
            )
        }
    }

    /// Connects again. Throws `conflict` unless the server has only what this export wrote. A server that has restarted
    /// or failed over may lack the newest batches, or all keys.
    func reconnect() throws(FollowFailure) {
        client = try FollowTarget.connect(client.endpoint)
        evictions = try client.info("evicted_keys", in: "stats")
        hasShortBackLengths = nil
        // The mark comes first, so that the script notices any write during the checks that follow.
        let (mark, current, record) = (try readMark(), try client.info("run_id"), try readRecord())
        if record?.number == sent { confirmWrites() }
        let found = try readLibraries()
        // Libraries may be missing only if a restart has also lost the batches that were sent after them. A restart
        // never adds a library, so an unknown one means that somebody else has written.
        let mustHaveLibraries = record.map { $0.number >= firstBatchAfterLibraries } ?? false
        guard mustHaveLibraries ? found == libraries ?? found : found.isSubset(of: libraries ?? found) else {
            throw conflict(hasRestarted: current != run)
        }
        libraries = libraries.map { _ in found }
        if let record, record.run == current {
            // This writes, so that a server that refuses writes does not count as recovered.
            try write(GuardedWrites(), .renumbered)
        } else if let record {
            guard copied.rewind(to: record.number), try hasOnlyCopiedKeys() else { throw conflict(hasRestarted: true) }
            try write(GuardedWrites(), .checked(mark: mark))
        } else {
            copied = CopiedKeys()
            try write(GuardedWrites(), .emptied)
        }
        run = current
    }

    /// Whether the server's keys and values are exactly those in `copied`, apart from keys that have expired.
    private func hasOnlyCopiedKeys() throws(FollowFailure) -> Bool {
        var missing = copied
        for database in try client.keyCounts().keys {
            var cursor: String? = "0"
            while let from = cursor {
                let page = try client.scan(database, from: from)
                cursor = page.next
                let (keys, time) = (try client.dumps(of: page.keys, in: database), try client.readTime())
                for (key, dump, deadline) in keys where dump != nil {
                    let found = CopiedKeys.KeyDigest(key, in: database, dump: dump, deadline: deadline)
                    guard copied.contains(found, at: time) else { return false }
                    missing.remove(found)
                }
            }
        }
        return missing.haveAllExpired(at: try client.readTime())
    }

    /// Whether the batch has a change that an application has made, rather than expiry by `time`.
    func hasNews(_ writes: GuardedWrites, at time: Int64) -> Bool {
        writes.changes.contains { copied.isNews($0, at: time) }
    }

    private func confirmWrites() { copied.apply(exchange(&unconfirmed, with: []), number: sent) }

    /// Sends a batch, and throws `conflict` if somebody else has written. An empty batch with the default `expected`
    /// only makes that check.
    ///
    /// - Parameter expected: the state in which the script may find the server.
    func write(_ writes: GuardedWrites, _ expected: GuardedWrites.ExpectedState = .unchanged) throws(FollowFailure) {
        var writes = writes
        if writes.dependsOnBackLengths, try needsShortBackLengths() { writes.shortenBackLengths() }
        _ = try send(writes, expected)
    }

    private func needsShortBackLengths() throws(FollowFailure) -> Bool {
        if let hasShortBackLengths { return hasShortBackLengths }
        let dump = try send(.backLengthProbe, .renumbered).bytes ?? []
        guard let isShort = GuardedWrites.hasShortBackLengths(probe: dump) else {
            throw .fatal("\(client.endpoint.name) dumps streams in an unknown format, and may not read ours")
        }
        hasShortBackLengths = isShort
        return isShort
    }

    private func send(_ writes: GuardedWrites, _ expected: GuardedWrites.ExpectedState) throws(FollowFailure)
        -> RESPValue
    {
        if expected != .unchanged || !writes.changes.isEmpty {
            sent += 1
            unconfirmed = writes.changes
        }
        let reply: RESPValue
        do { reply = try client.require([writes.command(script, expected, number: sent)])[0] } catch {
            guard case .fatal(let reason) = error else { throw error }
            if reason.contains("Unknown"), reason.hasSuffix("(HPEXPIREAT)") {
                throw .fatal("\(client.endpoint.name) is too old: expiring hash fields need Redis 7.4 or Valkey 9.0")
            }
            // A proxy may keep the connection open through a failover.
            if reason.contains("answered: " + GuardedWrites.otherRun) {
                throw .interrupted("a restart or failover of \(client.endpoint.name)")
            }
            guard reason.contains("answered: " + GuardedWrites.conflict) else { throw error }
            try checkEvictions()
            throw conflict(hasRestarted: try client.info("run_id") != run)
        }
        if expected != .unchanged || !writes.changes.isEmpty { confirmWrites() }
        return reply
    }

    private func conflict(hasRestarted: Bool) -> FollowFailure {
        let name = client.endpoint.name
        let reason =
            hasRestarted
            ? "\(name) has restarted or failed over, and the export cannot rule out that somebody else has written"
            : "somebody else has written to \(name), or called a command that may write, such as BLPOP or SORT, "
                + "or CONFIG RESETSTAT"
        return .fatal(
            "\(reason), so it is left alone. If no application uses it, run DEL \(GuardedWrites.record) there, "
                + "and then vencejo export --follow with --replace"
        )
    }

    /// Throws if the server has evicted keys, or its libraries have changed. The script in `write` notices neither.
    func check() throws(FollowFailure) {
        try checkEvictions()
        guard let libraries else { return }
        guard try libraries == readLibraries() else { throw conflict(hasRestarted: false) }
    }

    private func checkEvictions() throws(FollowFailure) {
        // A count that has changed to 0 means that the statistics were reset, not that keys were evicted.
        guard ![evictions, "0"].contains(try client.info("evicted_keys", in: "stats")) else { return }
        throw .fatal("\(client.endpoint.name) evicts keys, so it cannot hold them all. Raise its maxmemory")
    }

    private func readLibraries() throws(FollowFailure) -> Set<[UInt8]> {
        Set(try client.require("FUNCTION", "LIST", "WITHCODE").elements?.compactMap { $0.elements?.last?.bytes } ?? [])
    }

    /// Replaces all of the server's function libraries.
    ///
    /// - Parameter dump: the result of FUNCTION DUMP.
    func replaceFunctions(with dump: [UInt8]) throws(FollowFailure) {
        try write(GuardedWrites())
        _ = try client.require([["FUNCTION", "RESTORE"].map { Array($0.utf8) } + [dump, Array("FLUSH".utf8)]])
        libraries = try readLibraries()
        firstBatchAfterLibraries = sent + 1
        // Stores `firstBatchAfterLibraries` in the server's record, so that `reconnect` can tell whether a restart has
        // kept the libraries.
        try write(GuardedWrites(), .renumbered)
    }
}
