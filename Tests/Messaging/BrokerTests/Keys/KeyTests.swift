import Broker
import Keys
import PeerProtocol
import Primitives
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct KeyTests {
    static func start() throws -> (MiniCluster, [MiniClient]) {
        try ChannelTests.start { $0.keyPartitions = 1 }
    }

    @Test("every node proxies to the owner of the keys, and reads see what was acknowledged")
    func proxied() throws {
        let (cluster, clients) = try KeyTests.start()
        for number in 0..<3 {
            let set = clients[number].execute("SET key value\(number)")
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, clients)
            #expect(clients[number].reply(set) == "+OK\r\n")
            let reads = clients.map { $0.execute("GET key", isReadOnly: true) }
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, clients)
            for (client, read) in zip(clients, reads) { #expect(client.reply(read) == "$6\r\nvalue\(number)\r\n") }
        }
    }

    @Test("the keys' replicas follow new rules from one entry of the log on, once all members know them")
    func levels() throws {
        let (cluster, clients) = try KeyTests.start()
        let partition = PartitionID(UInt32(cluster.broker(1).settings.partitions))
        func levels() -> [UInt16?] { (1...3).map { cluster.broker($0).keyPartition(partition)?.keyspace.level } }
        clients[0].execute("SET key value")
        cluster.run(milliseconds: 1000)
        #expect(levels() == [6, 6, 6] && cluster.broker(1).featureLevel == 6)
        cluster.announceLevels([1: 7, 2: 7, 3: 7])
        cluster.run(milliseconds: 3000)
        #expect(levels() == [7, 7, 7] && cluster.broker(1).featureLevel == 7)
        let owner = try #require(cluster.keyOwner())
        let others = try #require(cluster.broker(owner).keyProgress(0)).others
        #expect(others.count == 2 && others.allSatisfy { $0.index > 0 && $0.silence < .seconds(2) })
        #expect(cluster.broker(owner % 3 + 1).keyProgress(0)?.others.isEmpty == true, "only the leader knows")
        // The level is written to the log only once.
        let index = try #require(cluster.broker(owner).keyProgress(0)).index
        cluster.run(milliseconds: 500)
        #expect(try #require(cluster.broker(owner).keyProgress(0)).index < index + 5)
    }

    @Test("what a script publishes reaches the rooms once, whatever their class, and all replicas ran the script")
    func scripts() throws {
        let (cluster, clients) = try KeyTests.start()
        cluster.run(milliseconds: 3000)
        for room in ["be:x", "x"] { clients[0].subscribe(room) }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        let script = "redis.call('publish',KEYS[1],'hello')return(redis.call('publish',KEYS[2],'hello'))"
        let command = clients[1].execute("EVAL \(script) 2 be:x x")
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, clients)
        #expect(clients[1].reply(command) == ":1\r\n")
        for room in ["be:x", "x"] { #expect(clients[0].received[room]?.map(\.text) == ["hello"], "\(room)") }
        let partition = PartitionID(UInt32(cluster.broker(1).settings.partitions))
        let states = (1...3).map { cluster.broker($0).keyPartition(partition)?.encodeSnapshot() }
        #expect(states[0] != nil && states[0] == states[1] && states[1] == states[2])
    }

    @Test("only the sole replica of the keys answers reads synchronously")
    func readsAtOnce() throws {
        let batch = KeyTests.batch
        let single = try MiniCluster(nodes: 1, partitions: 4) { $0.keyPartitions = 1 }
        #expect(single.broker(1).read(keyPartition: 0, batch: batch("GET key")) == nil, "it does not lead yet")
        single.run(milliseconds: 3000)
        MiniClient(single, on: 1).execute("SET key value")
        single.settle()
        #expect(
            single.broker(1).read(keyPartition: 0, batch: batch("GET key")) == .replied(Array("$5\r\nvalue\r\n".utf8))
        )
        #expect(single.broker(1).read(keyPartition: 1, batch: batch("GET key")) == nil, "there is no such partition")

        // An owner that others may have deposed asks them first.
        let (cluster, _) = try KeyTests.start()
        #expect(cluster.keyOwner() != nil)
        for number in 1...3 { #expect(cluster.broker(number).read(keyPartition: 0, batch: batch("GET key")) == nil) }
    }

    @Test("the sole replica of the keys writes synchronously if nothing else is in flight")
    func writesAtOnce() throws {
        let single = try MiniCluster(nodes: 1, partitions: 4) { $0.keyPartitions = 1 }
        let broker = single.broker(1)
        let log = single.writeDirectly()
        #expect(broker.write(keyPartition: 0, batch: KeyTests.batch("INCR key")) == nil, "it does not lead yet")
        single.run(milliseconds: 3000)
        let client = MiniClient(single, on: 1)
        let restarts = broker.counters.streamsRestarted
        var expected = 0
        func next() -> String {
            expected += 1
            return ":\(expected)\r\n"
        }
        // Alternate with commands that take the regular path.
        for _ in 0..<3 {
            for _ in 0..<2 {
                let outcome = broker.write(keyPartition: 0, batch: KeyTests.batch("INCR key"))
                #expect(outcome == .replied(Array(next().utf8)) && !broker.hasWork)
            }
            let command = client.execute("INCR key")
            #expect(broker.write(keyPartition: 0, batch: KeyTests.batch("INCR key")) == nil, "a command is under way")
            single.settle()
            MiniClient.deliver(single, [client])
            #expect(client.reply(command) == next())
        }
        // A write that the log rejects has no effect.
        log.isBroken = true
        #expect(broker.write(keyPartition: 0, batch: KeyTests.batch("INCR key")) == nil)
        log.isBroken = false
        #expect(broker.write(keyPartition: 0, batch: KeyTests.batch("INCR key")) == .replied(Array(next().utf8)))
        #expect(broker.counters.streamsRestarted == restarts)
        // After a restart, the node reads the same state from disk.
        let disk = single.disk(1)
        single.kill(1)
        try single.revive(1, disk)
        single.run(milliseconds: 3000)
        let value = "$\(String(expected).count)\r\n\(expected)\r\n"
        #expect(
            single.broker(1).read(keyPartition: 0, batch: KeyTests.batch("GET key")) == .replied(Array(value.utf8))
        )
    }

    @Test("a node does not write synchronously if the keys have other replicas")
    func asksOthersBeforeWriting() throws {
        let (cluster, _) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        _ = cluster.writeDirectly(owner)
        #expect(cluster.broker(owner).write(keyPartition: 0, batch: KeyTests.batch("INCR key")) == nil)
    }

    static func batch(_ line: String) -> [UInt8] {
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: line.split(separator: " ").map { Array($0.utf8) })]
        return batch.encoded()
    }

    @Test("data that exceeds a frame is refused, and does not block later commands")
    func tooLong() throws {
        let (cluster, clients) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        let other = clients[owner % 3]
        func replies(_ line: String, isReadOnly: Bool = false) -> [String] {
            let asked = [clients[owner - 1], other].map { ($0, $0.execute(line, isReadOnly: isReadOnly)) }
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, clients)
            return asked.map { $0.0.reply($0.1) }
        }
        let long = String(repeating: "x", count: KeyBatch.byteLimit)
        #expect(replies("SET key \(long)") == ["tooLong", "tooLong"])
        #expect(replies("APPEND key x") == [":1\r\n", ":2\r\n"], "in either order of the two nodes")
        // Replies of several clients at once are more than a frame holds, too.
        #expect(replies("SETRANGE key 19999999 x") == [":20000000\r\n", ":20000000\r\n"])
        let both = [other.execute("GETEX key PERSIST"), other.execute("GETEX key PERSIST")]
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, clients)
        #expect(both.map { other.reply($0).utf8.count } == [20_000_013, 20_000_013])
    }

    @Test("replies to reads and writes that exceed a frame arrive in parts")
    func inParts() throws {
        let (cluster, clients) = try KeyTests.start()
        cluster.run(milliseconds: 3000)
        let owner = try #require(cluster.keyOwner())
        let other = clients[owner % 3]
        func bytes(_ line: String, isReadOnly: Bool = false) -> Int {
            let asked = other.execute(line, isReadOnly: isReadOnly)
            cluster.run(milliseconds: 50)
            MiniClient.deliver(cluster, clients)
            return other.reply(asked).utf8.count
        }
        // A multiple of a part's length, and another one.
        for count in [(40 << 20) - 13, 40_000_000] {
            #expect(bytes("SETRANGE key \(count - 1) x") == 11)
            #expect(bytes("GET key", isReadOnly: true) == count + 13)
            #expect(bytes("GETDEL key") == count + 13)
            #expect(bytes("EXISTS key", isReadOnly: true) == 4)
        }
        // The owner dies while the parts are on their way: a read begins again, and a write has happened.
        #expect(bytes("SETRANGE key 39999999 x") == 11 && bytes("SETRANGE other 39999999 x") == 11)
        let asked = [other.execute("GET key", isReadOnly: true), other.execute("GETDEL other")]
        cluster.settle(times: 8)
        MiniClient.deliver(cluster, clients)
        #expect(asked.map { other.reply($0) } == ["no answer", "no answer"], "neither is complete")
        cluster.kill(owner)
        cluster.run(milliseconds: 4000)
        MiniClient.deliver(cluster, [other])
        #expect(other.reply(asked[0]).utf8.count == 40_000_013)
        #expect(other.reply(asked[1]) == "unknown")
    }

    @Test("a read's long replies come in small parts, between which other commands are answered")
    func longRead() throws {
        let (cluster, clients) = try KeyTests.start()
        cluster.run(milliseconds: 3000)
        let other = clients[try #require(cluster.keyOwner()) % 3]
        let value = (0..<600_000).map { "\(10_000_000 + $0)" }.joined()
        for half in [value.prefix(2_400_000), value.dropFirst(2_400_000)] { _ = other.execute("APPEND key \(half)") }
        cluster.run(milliseconds: 100)
        let asked = ["GET key", "STRLEN key"].map { other.execute($0, isReadOnly: true) }
        cluster.settle(times: 8)
        MiniClient.deliver(cluster, clients)
        #expect(other.reply(asked[0]).utf8.count == "no answer".utf8.count && other.reply(asked[1]) == ":4800000\r\n")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, clients)
        let isEqual = other.reply(asked[0]).utf8.elementsEqual("$4800000\r\n\(value)\r\n".utf8)
        #expect(isEqual)
    }

    @Test("the configured key categories take effect, and outlive a failover")
    func categories() throws {
        let (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            $0.keyCategories = KeyCategories([
                KeyCategory(name: "c", prefix: Array("c:".utf8), timeToLive: 60_000, maxTimeToLive: 0, spread: 0)
            ])
        }
        func reply(_ line: String) -> String {
            let asked = clients[0].execute(line)
            cluster.run(milliseconds: 20)
            MiniClient.deliver(cluster, clients)
            return clients[0].reply(asked)
        }
        #expect(reply("SET c:a 1") == "+OK\r\n" && reply("TTL c:a") == ":60\r\n")
        cluster.kill(try #require(cluster.keyOwner()) == 1 ? 2 : try #require(cluster.keyOwner()))
        cluster.run(milliseconds: 4000)
        #expect(reply("SET c:b 1") == "+OK\r\n" && reply("TTL c:b") == ":60\r\n")
    }

    @Test("FAILOVER moves the keys away from whoever owns them, and says so when there is nobody to take them")
    func handOver() throws {
        let (cluster, clients) = try KeyTests.start()
        var owners: Set<Int> = []
        for _ in 0..<6 {
            let owner = try #require(cluster.keyOwner())
            owners.insert(owner)
            let command = clients[owner % 3].handOver()
            cluster.run(milliseconds: 3000)
            MiniClient.deliver(cluster, clients)
            #expect(clients[owner % 3].reply(command) == ":1\r\n")
            #expect(cluster.keyOwner() != owner)
        }
        #expect(owners.count > 1)
        let single = try MiniCluster(nodes: 1, partitions: 4) { $0.keyPartitions = 1 }
        single.run(milliseconds: 3000)
        let client = MiniClient(single, on: 1)
        let command = client.handOver()
        single.run(milliseconds: 100)
        MiniClient.deliver(single, [client])
        #expect(client.reply(command) == ":0\r\n")
    }

    @Test("FAILOVER is never retried: if the reply is lost, the client gets an error and the keys do not move again")
    func handOverOnce() throws {
        let (cluster, clients) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        let client = clients[owner % 3]
        cluster.hold(owner)
        let command = client.handOver()
        let read = client.execute("GET key", isReadOnly: true)
        // The owner receives nothing, and another node succeeds it.
        cluster.run(milliseconds: 2500)
        MiniClient.deliver(cluster, clients)
        #expect(cluster.keyOwner() != owner)
        #expect(client.reply(command) == "timeout")
        #expect(client.reply(read) == "$-1\r\n", "reads are retried at the next owner")
    }

    @Test("the owner of the keys dies in the middle of increments: none is lost, none is done twice")
    func failover() throws {
        let (cluster, clients) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        let left = (1...3).filter { $0 != owner }.map { clients[$0 - 1] }
        var commands: [(MiniClient, UInt64)] = []
        for round in 0..<20 {
            for client in left { commands.append((client, client.execute("INCR counter"))) }
            if round == 10 { cluster.kill(owner) }
            // Fewer turns than an answer takes: some are in flight whenever the owner dies.
            cluster.settle(times: 1)
        }
        cluster.run(milliseconds: 4000)
        MiniClient.deliver(cluster, left)
        let replies = commands.map { $0.0.reply($0.1) }
        #expect(Set(replies) == Set((1...40).map { ":\($0)\r\n" }), "each number once")
    }

    @Test("a connection's batches in flight keep their order when the owner dies")
    func order() throws {
        let (cluster, clients) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        let client = clients[owner % 3]
        var pushes: [UInt64] = []
        for round in 0..<40 {
            for _ in 0..<5 { pushes.append(client.execute("RPUSH list \(pushes.count)")) }
            if round == 15 { cluster.kill(owner) }
            cluster.settle(times: 1)
        }
        cluster.run(milliseconds: 4000)
        MiniClient.deliver(cluster, [client])
        #expect(pushes.map { client.reply($0) } == (1...pushes.count).map { ":\($0)\r\n" })
        let list = client.execute("LRANGE list 0 -1", isReadOnly: true)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        let items = client.reply(list).split(separator: "\r\n").dropFirst().filter { !$0.hasPrefix("$") }
        #expect(items.map { Int($0) } == Array(pushes.indices))
    }

    @Test("a blocked command survives a failover, is served once, and ends on timeout or disconnect")
    func waits() throws {
        let (cluster, clients) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        let left = (1...3).filter { $0 != owner }.map { clients[$0 - 1] }
        let other = MiniClient(cluster, on: left[0].number)
        let all = left + [other]
        let pop = left[0].execute("BLPOP list 0", waits: true)
        let gone = other.execute("BLPOP list 0", waits: true)
        let timed = left[1].execute("BLPOP other 0.2", waits: true)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, all)
        #expect([left[0].reply(pop), other.reply(gone), left[1].reply(timed)] == ["waits", "waits", "waits"])
        let ticket = try #require(left[0].tickets.first)
        cluster.broker(other.number).cancel(ticket: try #require(other.tickets.first), keyPartition: 0)
        cluster.run(milliseconds: 400)
        MiniClient.deliver(cluster, all)
        #expect(left[1].served[try #require(left[1].tickets.first)] == Array("*-1\r\n".utf8))
        cluster.kill(owner)
        cluster.run(milliseconds: 3000)
        let push = left[1].execute("RPUSH list a b")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, all)
        #expect(left[1].reply(push) == ":2\r\n")
        #expect(left[0].served[ticket] == Array("*2\r\n$4\r\nlist\r\n$1\r\na\r\n".utf8))
        #expect(other.served.isEmpty)
        let rest = left[1].execute("LRANGE list 0 -1", isReadOnly: true)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, all)
        #expect(left[1].reply(rest) == "*1\r\n$1\r\nb\r\n")
    }

    @Test("the file's memory limit is in the log; reads at the owner count; CONFIG SET outlives the owner")
    func memory() throws {
        let (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            $0.keyMemory = MemoryLimit(bytes: 100 << 10, policy: .allKeysLRU)
        }
        let partition = PartitionID(UInt32(cluster.broker(1).settings.partitions))
        func keyspace(_ number: Int) -> Keyspace? { cluster.broker(number).keyPartition(partition)?.keyspace }
        func run(_ line: String, isReadOnly: Bool = false) -> String {
            let command = clients[0].execute(line, isReadOnly: isReadOnly)
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, clients)
            return clients[0].reply(command)
        }
        #expect(keyspace(1)?.configuration.maxMemory == 100 << 10)
        #expect(run(".configure maxmemory-samples 64") == "+OK\r\n")
        let value = String(repeating: "v", count: 380)
        for number in 0..<100 { #expect(run("SET key\(number) \(value)") == "+OK\r\n") }
        cluster.run(milliseconds: 3000)
        for number in 0..<20 { #expect(run("GET key\(number)", isReadOnly: true) == "$380\r\n\(value)\r\n") }
        for number in 0..<90 { #expect(run("SET more\(number) \(value)") == "+OK\r\n") }
        for number in 0..<20 { #expect(run("EXISTS key\(number)", isReadOnly: true) == ":1\r\n") }
        cluster.run(milliseconds: 200)
        for number in 1...3 {
            let keys = try #require(keyspace(number))
            #expect(keys.statistics.total.evicted > 20)
            #expect(keys.keyCount(0) < 170)
            #expect(keys.memoryEstimate < 101 << 10)
        }
        #expect(run(".configure maxmemory 5mb") == "+OK\r\n")
        let owner = try #require(cluster.keyOwner())
        if owner != 1 { cluster.kill(owner) } else { _ = clients[0].handOver() }
        cluster.run(milliseconds: 4000)
        #expect(cluster.keyOwner() != owner)
        #expect(run("SET after value") == "+OK\r\n")
        #expect(keyspace(1)?.configuration.maxMemory == 5 << 20)
        #expect(cluster.broker(1).status().keys.maxMemory == 5 << 20)
    }

    @Test(
        "with keys.ack owner a write is answered before a majority has it; with quorum it is not",
        arguments: [false, true]
    )
    func answeredEarly(isEarly: Bool) throws {
        let (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            $0.keyAck = isEarly ? .owner : .quorum
        }
        let owner = try #require(cluster.keyOwner())
        let client = clients[owner - 1]
        let before = client.execute("SET key before")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, clients)
        #expect(client.reply(before) == "+OK\r\n")
        #expect(cluster.broker(owner).keyEntriesAhead == 0, "a majority has it by now")
        cluster.blackhole(owner)
        let writes = (0..<3).map { client.execute("RPUSH list \($0)") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        if isEarly {
            #expect(writes.map { client.reply($0) } == [":1\r\n", ":2\r\n", ":3\r\n"])
            #expect(cluster.broker(owner).keyEntriesAhead > 0)
        } else {
            for write in writes { #expect(client.keys[write] == nil) }
        }
    }

    @Test("an owner sends each outcome once, whether or not it waits for a majority", arguments: [false, true])
    func outcomesSent(isEarly: Bool) throws {
        let (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            $0.keyAck = isEarly ? .owner : .quorum
        }
        let owner = try #require(cluster.keyOwner())
        let client = clients[owner % 3]
        var sent: [UInt64] = []
        cluster.isLost = { _, _, message in
            if case .keyResults(let results) = message { sent += results.results.map(\.sequence) }
            return false
        }
        let writes = (0..<3).map { client.execute("RPUSH list \($0)") }
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, clients)
        #expect(writes.map { client.reply($0) } == [":1\r\n", ":2\r\n", ":3\r\n"])
        #expect(sent.count == 3)
        #expect(Set(sent).count == 3)
    }

    @Test("only writes acknowledged early are lost with the owner: replicas agree and clients continue")
    func lostEarly() throws {
        let (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            $0.keyAck = .owner
        }
        let partition = PartitionID(UInt32(cluster.broker(1).settings.partitions))
        let owner = try #require(cluster.keyOwner())
        let client = clients[owner - 1]
        let other = clients[owner % 3]
        func run(_ client: MiniClient, _ line: String, isReadOnly: Bool = false) -> String {
            let command = client.execute(line, isReadOnly: isReadOnly)
            cluster.run(milliseconds: 20)
            MiniClient.deliver(cluster, clients)
            return client.keys[command] == nil ? "nothing" : client.reply(command)
        }
        func version(_ number: Int) -> UInt64? {
            cluster.broker(number).keyPartition(partition)?.keyspace.watchVersion(0, Array("key".utf8))
        }
        #expect(run(client, "SET key before") == "+OK\r\n")
        #expect(run(other, "SET key again") == "+OK\r\n")
        let versionBefore = try #require(version(owner))
        cluster.blackhole(owner)
        for number in 0..<5 { #expect(run(client, "SET key lost\(number)") == "+OK\r\n") }
        #expect(version(owner) == versionBefore, "what stays is what a majority has")
        cluster.run(milliseconds: 5000)
        #expect(cluster.broker(owner).counters.keyEntriesUnconfirmed > 0)
        #expect(cluster.keyOwner().map { $0 != owner } == true)
        #expect(run(other, "GET key", isReadOnly: true) == "$5\r\nagain\r\n")
        #expect(run(other, "SET key after") == "+OK\r\n")
        let now = try #require(version(owner % 3 + 1))
        #expect(now > versionBefore + 1 << 32, "the version of a lost change is never reused")
        cluster.heal()
        cluster.run(milliseconds: 3000)
        // Its relay continues after the commands that were acknowledged and then lost.
        for number in 0..<3 { #expect(run(client, "RPUSH list \(number)") == ":\(number + 1)\r\n") }
        #expect(run(client, "GET key", isReadOnly: true) == "$5\r\nafter\r\n")
        cluster.run(milliseconds: 500)
        let states = (1...3).map { cluster.broker($0).keyPartition(partition)?.encodeSnapshot() }
        #expect(states[0] != nil && states[0] == states[1] && states[1] == states[2])
    }

    @Test("the blocked commands of a node that is gone for good pop nothing")
    func deadNode() throws {
        let (cluster, clients) = try KeyTests.start()
        let owner = try #require(cluster.keyOwner())
        let left = (1...3).filter { $0 != owner }.map { clients[$0 - 1] }
        left[0].execute("BLPOP list 0", waits: true)
        cluster.run(milliseconds: 50)
        cluster.kill(left[0].number)
        cluster.run(milliseconds: 7000)
        let push = left[1].execute("RPUSH list a")
        let length = left[1].execute("LLEN list")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [left[1]])
        #expect(left[1].reply(push) == ":1\r\n")
        #expect(left[1].reply(length) == ":1\r\n")
    }
}
