import Keys
import Primitives
import RESP
import RedisImport

/// An error that ends or interrupts `vencejo export --follow`.
enum FollowFailure: Error {
    case fatal(String)
    /// A server is unreachable or busy. The export reconnects, and then copies all keys again (a *pass*, see
    /// `FollowRun`), because it may have missed changes.
    case interrupted(String)
}

extension BlockingRedisClient {
    /// Like `ask`, but an error reply is a failure too.
    func require(_ commands: [[[UInt8]]]) throws(FollowFailure) -> [RESPValue] {
        let replies: [RESPValue]
        do { replies = try ask(commands) } catch { throw .interrupted("\(endpoint.name): \(error)") }
        guard let error = replies.lazy.compactMap(\.errorText).first else { return replies }
        // Not fatal, because a primary also lacks replicas for a moment after a failover.
        if error.hasPrefix("NOREPLICAS") {
            throw .interrupted(
                "\(endpoint.name) refuses writes, because it has fewer replicas than its min-replicas-to-write. "
                    + "If you raised that to stop the writers, run CONFIG SET min-replicas-to-write 0 there"
            )
        }
        throw Self.isTemporary(error)
            ? .interrupted("\(endpoint.name): \(error)") : .fatal("\(endpoint.name) has answered: \(error)")
    }

    private static func isTemporary(_ error: String) -> Bool {
        ["LOADING", "TRYAGAIN", "BUSY ", "READONLY", "MASTERDOWN"].contains { error.hasPrefix($0) }
    }

    func require(_ words: String...) throws(FollowFailure) -> RESPValue {
        try require([words.map { Array($0.utf8) }])[0]
    }

    /// Asks one database, and selects database 0 again.
    func require(_ commands: [[[UInt8]]], in database: Int) throws(FollowFailure) -> [RESPValue] {
        func select(_ number: Int) -> [[[UInt8]]] { [["SELECT", String(number)].map { Array($0.utf8) }] }
        return Array(try require(select(database) + commands + select(0)).dropFirst().dropLast())
    }

    func info(_ field: String, in section: String = "server") throws(FollowFailure) -> String {
        let lines = try require("INFO", section).text?.split(whereSeparator: \.isNewline) ?? []
        return lines.first { $0.hasPrefix(field + ":") }.map { String($0.dropFirst(field.count + 1)) } ?? ""
    }

    /// The number of keys in each database that has any.
    func keyCounts() throws(FollowFailure) -> [Int: Int] {
        KeyCounts.parse(try require("INFO", "keyspace").text ?? "").mapValues(\.keys)
    }

    /// The server's time in milliseconds, rounded up.
    func readTime() throws(FollowFailure) -> Int64 {
        let parts = try require("TIME").elements?.compactMap(\.number) ?? []
        guard parts.count == 2 else { throw .fatal("\(endpoint.name) does not answer TIME") }
        return parts[0] * 1000 + parts[1] / 1000 + 1
    }

    /// The server as a side of a comparison. The source has the export's record too if it was imported from the target
    /// of an earlier export.
    func keys(called name: String) -> ServerKeys {
        let server: ServerKeys.Server = { commands in
            let replies: [RESPValue]
            do { replies = try self.ask(commands) } catch {
                throw FollowFailure.interrupted("\(self.endpoint.name): \(error)")
            }
            guard let error = replies.lazy.compactMap(\.errorText).first(where: Self.isTemporary) else {
                return replies
            }
            throw FollowFailure.interrupted("\(self.endpoint.name): \(error)")
        }
        return ServerKeys(name, servers: [server], hiding: [Array(GuardedWrites.record.utf8)])
    }

    /// Returns each key's `DUMP` and expiry time. The dump is nil if the key does not exist. Skips `vencejo:export`,
    /// the key in which the export keeps its own state.
    func dumps(of keys: [[UInt8]], in database: Int) throws(FollowFailure)
        -> [(key: [UInt8], dump: [UInt8]?, deadline: Int64?)]
    {
        let keys = keys.filter { database != 0 || !$0.elementsEqual(GuardedWrites.record.utf8) }
        let commands = keys.flatMap { key in ["PEXPIRETIME", "DUMP"].map { [Array($0.utf8), key] } }
        let replies = try require(commands, in: database)
        return keys.enumerated().map { row, key in
            (key, replies[2 * row + 1].bytes, replies[2 * row].number.flatMap { $0 > 0 ? $0 : nil })
        }
    }

    /// Returns the next cursor, or nil at the end.
    func scan(_ database: Int, from cursor: String) throws(FollowFailure) -> (next: String?, keys: [[UInt8]]) {
        let reply =
            try require([["SCAN", cursor, "COUNT", "1000"].map { Array($0.utf8) }], in: database)[0].elements ?? []
        guard reply.count == 2, let next = reply[0].text else { throw .fatal("\(endpoint.name) does not answer SCAN") }
        return (next == "0" ? nil : next, reply[1].elements?.compactMap(\.bytes) ?? [])
    }
}

/// The connection to the node that an export follows. The node tells it of every key that changes.
final class FollowSource {
    let client: BlockingRedisClient
    let clusterID: String

    /// Connects to the first node that serves clients. A draining one accepts connections, but refuses their commands.
    static func connect(_ endpoints: [RedisEndpoint]) throws(FollowFailure) -> FollowSource {
        var reasons: [String] = []
        for endpoint in endpoints {
            do { return try FollowSource(endpoint) } catch {
                guard case .interrupted(let reason) = error else { throw error }
                reasons.append(reason)
            }
        }
        throw .interrupted("no node answers: " + reasons.joined(separator: "; "))
    }

    private init(_ endpoint: RedisEndpoint) throws(FollowFailure) {
        do { client = try BlockingRedisClient(endpoint) } catch { throw .interrupted("\(endpoint.name): \(error)") }
        _ = try client.require("HELLO", "3", "SETNAME", "vencejo-export")
        guard try client.info("redis_mode") == "standalone" else { throw .fatal("--from must be a node's resp_port") }
        clusterID = try client.info("vencejo_cluster_id")
        guard !clusterID.isEmpty else { throw .interrupted("\(client.endpoint.name) does not know its cluster yet") }
        _ = try client.require("CLIENT", "TRACKING", "ON", "BCAST")
    }

    /// A standby may lack writes that the primary has acknowledged.
    func isStandby() throws(FollowFailure) -> Bool { try client.info("vencejo_standby") == "1" }

    /// Adds the commands that make these keys of the target equal to the source's. Returns the size of each key's
    /// dump, summed over `databases`. Every key is read in all of `databases`, because the node's report of a change
    /// does not name the key's database.
    func read(_ keys: [[UInt8]], in databases: [Int], into writes: inout GuardedWrites) throws(FollowFailure)
        -> [[UInt8]: Int]
    {
        var sizes: [[UInt8]: Int] = [:]
        for database in databases {
            for (key, dump, deadline) in try client.dumps(of: keys, in: database) {
                writes.set(key, in: database, to: dump, deadline: deadline)
                sizes[key, default: 0] += dump?.count ?? 0
            }
        }
        return sizes
    }
}
