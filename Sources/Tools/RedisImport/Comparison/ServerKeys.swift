import Primitives
import RESP

/// The keys of a server, or of all masters of a Redis Cluster, as a side of a `Comparison`. It only reads.
package final class ServerKeys: ComparedSide {
    /// Sends commands over a connection that has database 0 selected, and returns their replies, errors included.
    package typealias Server = ([[[UInt8]]]) throws -> [RESPValue]

    private static let start = Array("0".utf8)
    private static let pageSize = 1000

    package private(set) var hasExactDeadlines = true
    private let name: String
    private let servers: [Server]
    private let hidden: [[UInt8]]
    private let owner: ([UInt8]) -> Int

    /// - Parameters:
    ///   - name: what to call this side in a sentence.
    ///   - hidden: the keys in database 0 that hold the state of the import or export. They never expire.
    ///   - owner: the index of the server that has a key.
    package init(
        _ name: String,
        servers: [Server],
        hiding hidden: [[UInt8]] = [],
        owner: @escaping ([UInt8]) -> Int = { _ in 0 }
    ) {
        self.name = name
        self.servers = servers
        self.hidden = hidden
        self.owner = owner
    }

    package var isFile: Bool { false }
    package var knowsAllKeys: Bool { true }

    package func time() throws -> Int64? {
        let parts = try servers[0]([ServerKeys.words("TIME")])[0].elements?.compactMap(\.number) ?? []
        return parts.count == 2 ? parts[0] * 1000 + parts[1] / 1000 : nil
    }

    package func counts() throws -> [Int: KeyCounts] {
        var counts: [Int: KeyCounts] = [:]
        for server in servers.indices {
            let text = try require([ServerKeys.words("INFO", "keyspace")], of: server, in: 0)[0].text ?? ""
            counts.merge(KeyCounts.parse(text), uniquingKeysWith: +)
        }
        for key in hidden {
            counts[0]?.keys -= Int(try require([[Array("EXISTS".utf8), key]], of: owner(key), in: 0)[0].number ?? 0)
        }
        return counts.filter { $0.value.keys > 0 }
    }

    /// SCAN returns keys in the order of their hashes, so its first pages are as good as a random choice.
    package func sample(_ database: Int, count: Int) throws -> [[UInt8]] {
        let share = count / servers.count + (count % servers.count == 0 ? 0 : 1)
        return try servers.indices.flatMap { server in
            var keys: [[UInt8]] = []
            _ = try scan(database, of: server) { page in
                keys += page
                return keys.count < share
            }
            return keys.prefix(share)
        }
    }

    package func scan(_ database: Int, _ take: ([[UInt8]]) throws -> Bool) throws -> Bool {
        try servers.indices.allSatisfy { try scan(database, of: $0, take) }
    }

    private func scan(_ database: Int, of server: Int, _ take: ([[UInt8]]) throws -> Bool) throws -> Bool {
        var cursor = ServerKeys.start
        repeat {
            let command = [Array("SCAN".utf8), cursor] + ServerKeys.words("COUNT", String(ServerKeys.pageSize))
            let page = try require([command], of: server, in: database)[0].elements ?? []
            guard page.count == 2, let next = page[0].bytes else { throw Unanswered("\(name) does not answer SCAN") }
            let keys = (page[1].elements ?? []).compactMap(\.bytes).filter { database != 0 || !hidden.contains($0) }
            guard try take(keys) else { return false }
            cursor = next
        } while cursor != ServerKeys.start
        return true
    }

    package func read(_ keys: [[UInt8]], in database: Int, withValues: Bool) throws -> [KeyState?] {
        var states = [KeyState?](repeating: nil, count: keys.count)
        for (server, rows) in Dictionary(grouping: keys.indices, by: { owner(keys[$0]) }) {
            let names = rows.map { keys[$0] }
            var found = try deadlines(names, of: server, in: database)
            if withValues { try addValues(to: &found, names, of: server, in: database) }
            for (row, state) in zip(rows, found) { states[row] = state }
        }
        return states
    }

    private func deadlines(_ keys: [[UInt8]], of server: Int, in database: Int) throws -> [KeyState?] {
        let command = Array((hasExactDeadlines ? "PEXPIRETIME" : "PTTL").utf8)
        let replies = try ask(keys.map { [command, $0] }, of: server, in: database)
        if hasExactDeadlines, replies.first?.errorText?.hasPrefix("ERR unknown command") == true {
            hasExactDeadlines = false
            return try deadlines(keys, of: server, in: database)
        }
        try refuseErrors(replies)
        guard let base = hasExactDeadlines ? 0 : try time() else { throw Unanswered("\(name) does not answer TIME") }
        return replies.map { reply in
            guard let number = reply.number, number >= -1 else { return nil }
            return KeyState(deadline: number == -1 ? nil : base + min(number, .max - base))
        }
    }

    /// Reads the values in batches of bounded size. A server that does not tell the sizes gets a single batch.
    private func addValues(to states: inout [KeyState?], _ keys: [[UInt8]], of server: Int, in database: Int) throws {
        let rows = keys.indices.filter { states[$0] != nil }
        let sizes = try ask(rows.map { ServerKeys.words("MEMORY", "USAGE") + [keys[$0]] }, of: server, in: database)
        var (batches, room): ([[Int]], Int) = ([], -1)
        for (row, reply) in zip(rows, sizes) {
            let size = Int(reply.number ?? 0)
            guard size <= KeyState.valueBytesMax else { continue }
            if size > room {
                batches.append([])
                room = KeyState.valueBytesMax
            }
            batches[batches.count - 1].append(row)
            room -= size
        }
        for batch in batches {
            let dumps = try require(batch.map { [Array("DUMP".utf8), keys[$0]] }, of: server, in: database)
            for (row, reply) in zip(batch, dumps) {
                guard let dump = reply.bytes else {
                    states[row] = nil
                    continue
                }
                states[row]?.value = CopiedValue(comparing: dump)
                states[row]?.bytes = dump.count
            }
        }
    }

    // MARK: Commands

    private static func words(_ texts: String...) -> [[UInt8]] { texts.map { Array($0.utf8) } }

    private func ask(_ commands: [[[UInt8]]], of server: Int, in database: Int) throws -> [RESPValue] {
        guard !commands.isEmpty else { return [] }
        guard database != 0 else { return try servers[server](commands) }
        let (enter, leave) = (ServerKeys.words("SELECT", String(database)), ServerKeys.words("SELECT", "0"))
        let replies = try servers[server]([enter] + commands + [leave])
        try refuseErrors([replies[0]])
        return Array(replies.dropFirst().dropLast())
    }

    private func require(_ commands: [[[UInt8]]], of server: Int, in database: Int) throws -> [RESPValue] {
        let replies = try ask(commands, of: server, in: database)
        try refuseErrors(replies)
        return replies
    }

    private func refuseErrors(_ replies: [RESPValue]) throws(Unanswered) {
        if let error = replies.lazy.compactMap(\.errorText).first { throw Unanswered("\(name) answers: \(error)") }
    }
}
