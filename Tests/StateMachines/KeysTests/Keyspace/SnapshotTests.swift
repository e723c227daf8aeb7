import Primitives
import RESP
import TestKit
import Testing

@testable import Keys

@Suite struct SnapshotTests {
    private func digest(_ keys: Keyspace) -> [UInt8] {
        var writer = ByteWriter()
        keys.encodeSnapshot(into: &writer)
        return writer.bytes
    }

    /// What a replica does with one entry of its log, and everything that can be seen of it.
    private func apply(_ keys: inout Keyspace, _ call: StoredCall, now: Int64, seed: UInt64, version: UInt8)
        -> [[UInt8]]
    {
        keys.now = now
        keys.random = Xoshiro256(seed: seed)
        var seen: [[UInt8]] = []
        if seed % 16 == 0 {
            keys.timeOutWaiters()
            while seed % 32 == 0, keys.expireDue(limit: 3) {}
            _ = keys.expireDue(limit: 2)
        }
        var writer = RESPWriter(version: version)
        keys.execute(call, &writer)
        keys.serveWaiters()
        seen.append(writer.bytes)
        for served in keys.served { seen.append(Array("\(served.waiter)".utf8) + served.reply) }
        for event in keys.notifications { seen.append(Array("\(event)".utf8)) }
        keys.served = []
        keys.notifications = []
        return seen
    }

    @Test(
        "a replica that starts from a snapshot replies as the others do, for ever",
        arguments: 1...Effort.of(UInt64(4), thorough: 12)
    )
    func replicas(seed: UInt64) throws {
        var commands = RandomCommands(seed: seed)
        var random = Xoshiro256(seed: seed &* 31)
        var old = Keyspace(seed: seed, level: seed % 4 == 0 ? 1 : 2)
        old.configuration.hashMaxListpackEntries = 4
        old.configuration.setMaxIntsetEntries = 4
        try old.configurationSet("notify-keyspace-events", "KEAmn")
        if seed % 4 == 1 { try old.configurationSet("maxmemory-policy", "allkeys-lfu") }
        var fresh: Keyspace?
        // A snapshot that is being written while the keyspace goes on.
        var frozen: (keys: Keyspace, digest: [UInt8])?
        var now: Int64 = 1_700_000_000_000
        var steps = 0
        let count = Effort.of(2400, thorough: 6000)
        for step in 0..<count {
            now += Int64(random.below(40))
            let words = random.chance(1, in: 10) ? commands.nonsense() : commands.next()
            guard KeyspaceSession.command(words)?.accepts(argumentCount: words.count) == true else { continue }
            let client = WaiterID(relay: 1 + random.below(2), session: random.below(6))
            if random.chance(1, in: 500) {
                old.forget(client)
                fresh?.forget(client)
            }
            // A client that waits sends nothing.
            let isWaiting = old.waiters.waiters[client] != nil
            let call = StoredCall(words, database: Int(random.below(2)), waiter: isWaiting ? nil : client)
            let version: UInt8 = random.chance(1, in: 2) ? 2 : 3
            let chance = random.next()
            let seen = apply(&old, call, now: now, seed: chance, version: version)
            if var replica = fresh {
                fresh = nil
                let line = words.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ")
                let other = apply(&replica, call, now: now, seed: chance, version: version)
                // The time of the last use is each replica's own.
                if !line.lowercased().hasPrefix("object idletime") {
                    #expect(seen == other, "step \(step): \(line)")
                    if seen != other { return }
                }
                fresh = replica
            }
            if step % 700 == 350 {
                let bytes = digest(old)
                if let fresh { #expect(digest(fresh) == bytes) }
                fresh = try Keyspace(snapshot: bytes)
                if let frozen { #expect(digest(frozen.keys) == frozen.digest) }
                frozen = (old, bytes)
            }
            steps += 1
        }
        #expect(steps > count * 5 / 6)
        #expect(digest(try #require(fresh)) == digest(old))
    }

    @Test(
        "keys with the same deadline expire in the same order at a replica from a snapshot",
        arguments: 1...2 as ClosedRange<UInt16>
    )
    func equalDeadlines(level: UInt16) throws {
        var old = KeyspaceSession(level: level)
        var random = Xoshiro256(seed: 3)
        let midnight = old.keys.now + 60_000
        /// Like counters that expire at midnight: some are deleted, recreated or persisted.
        func change(_ sessions: inout [KeyspaceSession]) {
            let key = "k\(random.below(300))"
            let deadline = midnight + Int64(random.below(3))
            let line = [
                "SET \(key) v PXAT \(deadline)", "DEL \(key)", "PERSIST \(key)", "PEXPIREAT \(key) \(deadline)",
            ][
                Int(random.below(4))
            ]
            for index in sessions.indices { _ = sessions[index](line) }
        }
        var sessions = [old]
        for _ in 0..<2000 { change(&sessions) }
        old = sessions[0]
        #expect(digest(old.keys).first == (level == 1 ? 2 : 6), "version 0.1.0 reads the former")
        var fresh = old
        fresh.keys = try Keyspace(snapshot: digest(old.keys))
        sessions = [old, fresh]
        for _ in 0..<2000 { change(&sessions) }
        var left = sessions[0].keys.keyCount(0)
        #expect(left > 100)
        for index in sessions.indices { sessions[index].keys.now = midnight + 5 }
        while true {
            let more = sessions.indices.map { sessions[$0].keys.expireDue(limit: 1) }
            #expect(more[0] == more[1] && digest(sessions[0].keys) == digest(sessions[1].keys))
            guard more[0] else { break }
        }
        left -= sessions[0].keys.keyCount(0)
        #expect(left > 50)
    }

    @Test("a key that no longer expires may be deleted at a replica from a snapshot, and saved again")
    func formerDeadline() throws {
        var redis = KeyspaceSession(level: 1)
        #expect(redis("SET k v EX 86400") == "OK" && redis("PERSIST k") == "1")
        redis.keys = try Keyspace(snapshot: digest(redis.keys))
        #expect(redis("DEL k") == "1")
        #expect(digest(try Keyspace(snapshot: digest(redis.keys))) == digest(redis.keys))
    }

    @Test("what is not a snapshot is refused, not trapped on")
    func damage() throws {
        var commands = RandomCommands(seed: 77)
        var session = KeyspaceSession()
        session.client = 3
        for _ in 0..<800 {
            _ = session(words: commands.next())
            session.keys.forget(WaiterID(relay: 1, session: 3))
        }
        _ = session("DEL waited")
        _ = session("BLPOP waited 0")
        let bytes = digest(session.keys)
        #expect(digest(try Keyspace(snapshot: bytes)) == bytes)
        var random = Xoshiro256(seed: 5)
        for _ in 0..<300 {
            let length = Int(random.below(UInt64(bytes.count)))
            #expect(throws: DecodeError.self) { try Keyspace(snapshot: Array(bytes[..<length])) }
        }
        #expect(throws: DecodeError.trailingBytes(1)) { try Keyspace(snapshot: bytes + [0]) }
        for _ in 0..<300 {
            var damaged = bytes
            // After the version, the seed, the time and the removals.
            let place = 4100 + Int(random.below(UInt64(bytes.count - 4100)))
            damaged[place] = UInt8(truncatingIfNeeded: random.next())
            guard var keys = try? Keyspace(snapshot: damaged) else { continue }
            for _ in 0..<20 {
                var writer = RESPWriter()
                let words = commands.next()
                keys.execute(StoredCall(words), &writer)
            }
            keys.serveWaiters()
            _ = keys.expireDue(limit: 100)
        }
    }

    @Test("random arguments to any command never trap", arguments: 1...Effort.of(UInt64(2), thorough: 6))
    func nonsense(seed: UInt64) {
        var commands = RandomCommands(seed: seed)
        var session = KeyspaceSession(version: seed % 2 == 0 ? 2 : 3)
        try? session.keys.configurationSet("proto-max-bulk-len", "1mb")
        for step in 0..<Effort.of(7000, thorough: 20_000) {
            session.keys.now += Int64(step % 7)
            session.keys.random = Xoshiro256(seed: UInt64(step))
            let words = step % 3 == 0 ? commands.next() : commands.nonsense()
            let reply = session.raw(words)
            #expect(!reply.isEmpty)
            session.keys.notifications = []
        }
    }
}
