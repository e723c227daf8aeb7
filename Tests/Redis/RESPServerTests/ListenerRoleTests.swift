import LocalRESP
import RESPServer
import TestKit
import Testing

@Suite("Listener roles", .ownThread)
struct ListenerRoleTests {
    /// Three nodes, of which the first is this one.
    static func topology(owners: [Int?]) -> RESPTopology {
        let nodes = (0..<3).map { number in
            RESPTopology.Node(
                id: String(repeating: "\(number)", count: 40),
                host: "10.0.0.\(number + 1)",
                port: 6379,
                clusterPort: 6479,
                sentinelPort: 26379,
                isAlive: true
            )
        }
        let partitions = owners.map { owner in
            RESPTopology.KeyPartition(
                owner: owner,
                replicas: (0..<3).filter { $0 != owner },
                epoch: 7
            )
        }
        return RESPTopology(nodes: nodes, me: 0, partitions: partitions, epoch: 9)
    }

    @Test("A replica that admits no clients is not offered, but a master is")
    func refusingNodes() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 1, roles: [.cluster])
        let client = try RESPClient(server)
        var topology = ListenerRoleTests.topology(owners: [0])
        for index in [0, 1] { topology.nodes[index].admitsClients = false }
        server.node.setTopology(topology)
        func health() -> [Substring] {
            client("CLUSTER SHARDS").split(separator: "health ").dropFirst().map { $0.prefix(while: \.isLetter) }
        }
        func offered() -> [Int] { (1...3).filter { client("CLUSTER SLOTS").contains("10.0.0.\($0) ") } }
        #expect(offered() == [1, 3] && health() == ["online", "loading", "online"])
        #expect(client("CLUSTER NODES").split(separator: "\n").map { $0.contains("fail") } == [false, true, false])
        topology.nodes[2].isAlive = false
        server.node.setTopology(topology)
        #expect(offered() == [1] && health() == ["online", "loading", "failed"])
        await server.stop()
    }

    @Test("The cluster listener: topology, MOVED, CROSSSLOT, and a slot without an owner")
    func cluster() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 3, roles: [.cluster])
        let client = try RESPClient(server)
        #expect(client("CLUSTER SLOTS").hasPrefix("-CLUSTERDOWN"))
        server.node.setTopology(ListenerRoleTests.topology(owners: [0, 1, nil]))
        let me = String(repeating: "0", count: 40)
        #expect(client("CLUSTER MYID") == me)
        #expect(client("CLUSTER MYSHARDID") == me)
        #expect(client("CLUSTER KEYSLOT {a}b") == client("CLUSTER KEYSLOT a"))
        // To clients, a node is either a master or a replica. The second node is a master, so it is not listed as a
        // replica.
        let second = "[10.0.0.2 :6479 \(String(repeating: "1", count: 40)) []]"
        let third = "[10.0.0.3 :6479 \(String(repeating: "2", count: 40)) []]"
        #expect(
            client("CLUSTER SLOTS") == "[[:0 :5461 [10.0.0.1 :6479 \(me) []] \(third)] [:5462 :10922 \(second)]]"
        )
        #expect(client("CLUSTER SHARDS").hasPrefix("[[slots [:0 :5461] nodes [[id \(me) port :6479 ip 10.0.0.1"))
        #expect(client("CLUSTER NODES").hasPrefix("\(me) 10.0.0.1:6479@16479 myself,master - 0 0 7 connected 0-5461\n"))
        #expect(client("CLUSTER INFO").contains("cluster_state:fail"))
        #expect(client("SET b 1") == "OK")  // slot 3300
        #expect(client("SET c 1") == "-MOVED 7365 10.0.0.2:6479")
        #expect(client("SET a 1") == "-CLUSTERDOWN Hash slot not served")  // slot 15495
        #expect(client("MSET b 1 f 2") == "-CROSSSLOT Keys in request don't hash to the same slot")
        #expect(client("MSET {b}1 1 {b}2 2") == "OK")
        #expect(client("DBSIZE") == ":3")
        #expect(client("CLUSTER COUNTKEYSINSLOT 3300") == ":3")
        #expect(client("SELECT 1") == "-ERR SELECT is not allowed in cluster mode")
        #expect(client("READONLY") == "OK")
        #expect(client("SSUBSCRIBE a b") == "-CROSSSLOT Keys in request don't hash to the same slot")
        _ = client("MULTI")
        #expect(client("SET c 1").hasPrefix("-MOVED"))
        #expect(client("EXEC").hasPrefix("-EXECABORT"))
        _ = client("MULTI")
        _ = client("SET b 2")
        _ = client("SET f 2")
        #expect(client("EXEC").hasPrefix("-CROSSSLOT"))
        await server.stop()
    }

    @Test("A master sends only the events of its own keys, whether or not it redirects", arguments: [false, true])
    func splitEvents(proxiesKeys: Bool) async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 3, roles: [.cluster], proxiesKeys: proxiesKeys)
        server.node.setTopology(ListenerRoleTests.topology(owners: [0, 1, 2]))
        let (listener, client) = (try RESPClient(server), try RESPClient(server))
        _ = listener("SUBSCRIBE __keyevent@0__:set")
        for key in ["c", "b"] { _ = client("PUBLISH __keyevent@0__:set \(key)") }
        #expect(listener.reply() == "[message __keyevent@0__:set b]")
        await server.stop()
    }

    /// CRC-16/XMODEM, bit by bit; source: https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/
    private static func crc16(_ bytes: [UInt8]) -> UInt16 {
        bytes.reduce(0) { crc, byte in
            (0..<8).reduce(crc ^ UInt16(byte) << 8) { crc, _ in crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
        }
    }

    @Test("CLUSTER KEYSLOT is CRC16 modulo 16384, and keys of one {tag} share a slot")
    func slots() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 3, roles: [.cluster], proxiesKeys: true)
        server.node.setTopology(ListenerRoleTests.topology(owners: [0, 1, 2]))
        let client = try RESPClient(server)
        #expect(ListenerRoleTests.crc16(Array("123456789".utf8)) == 0x31C3, "the specification's own check value")
        func slot(_ key: [UInt8]) -> String { client.call([Array("CLUSTER".utf8), Array("KEYSLOT".utf8), key]) }
        func expected(_ hashed: [UInt8]) -> String { ":\(ListenerRoleTests.crc16(hashed) % 16384)" }
        for number in 0..<300 {
            let key = (0..<(number % 41)).map { UInt8(truncatingIfNeeded: $0 &* 89 &+ number &* 7) }
                .map { $0 == UInt8(ascii: "{") ? 0 : $0 }
            #expect(slot(key) == expected(key), "\(key)")
        }
        // The specification's examples: the first non-empty pair of braces counts, and only that.
        let hashed = [
            "{user1000}.following": "user1000", "{user1000}.followers": "user1000", "foo{}{bar}": "foo{}{bar}",
            "foo{{bar}}zap": "{bar", "foo{bar}{zap}": "bar", "foo{bar": "foo{bar", "foo}bar{": "foo}bar{",
        ]
        for (key, part) in hashed { #expect(slot(Array(key.utf8)) == expected(Array(part.utf8)), "\(key)") }
        // Commands use the same slot mapping.
        #expect(client("MSET {t}a 1 b{t} 2 {t} 3 t 4") == "OK")
        #expect(client("MSET {t}a 1 {u}a 2") == "-CROSSSLOT Keys in request don't hash to the same slot")
        let home = slot(Array("t".utf8)).dropFirst()
        #expect(client("CLUSTER COUNTKEYSINSLOT \(home)") == ":4")
        await server.stop()
    }

    @Test("A proxying cluster listener serves all keys; several key partitions look like one server")
    func proxying() async throws {
        let server = try await LocalRESPServer.start(
            keyPartitions: 3,
            roles: [.cluster, .standalone],
            proxiesKeys: true
        )
        server.node.setTopology(ListenerRoleTests.topology(owners: [1, 1, 2]))
        let client = try RESPClient(server)
        for number in 0..<100 { #expect(client("SET k\(number) \(number)") == "OK") }
        #expect(client("DBSIZE") == ":100")
        var seen: Set<String> = []
        var cursor = "0"
        repeat {
            client.send("SCAN \(cursor) COUNT 7")
            let reply = client.reply().dropFirst().dropLast()
            let words = reply.split(separator: " ").map { $0.filter { $0 != "[" && $0 != "]" } }
            cursor = words[0]
            for key in words.dropFirst() where !key.isEmpty { #expect(seen.insert(key).inserted) }
        } while cursor != "0"
        #expect(seen.count == 100)
        // A pipeline over partitions keeps its order.
        let bytes = (0..<100).flatMap { RESPClient.encoded([Array("get".utf8), Array("k\($0)".utf8)]) }
        client.raw(bytes)
        for number in 0..<100 { #expect(client.reply() == "\(number)") }
        let standalone = try RESPClient(server.port(1))
        #expect(standalone("KEYS k9*").split(separator: " ").count == 11)
        #expect(standalone("CONFIG SET hash-max-listpack-entries 5") == "OK")
        #expect(standalone("WATCH k1 k2") == "OK")
        #expect(standalone("FLUSHALL") == "OK")
        #expect(standalone("DBSIZE") == ":0")
        await server.stop()
    }

    @Test("after READONLY, a cluster replica serves reads, and it reports its role consistently")
    func replica() async throws {
        let server = try await LocalRESPServer.start(roles: [.cluster, .standalone])
        let (client, plain) = (try RESPClient(server), try RESPClient(server.port(1)))
        server.node.setTopology(ListenerRoleTests.topology(owners: [1]))
        server.node.setReplication(RESPReplication(offset: 77))
        #expect(plain("SET b 1") == "OK")
        #expect(client("GET b") == "-MOVED 3300 10.0.0.2:6479")
        #expect(client("READONLY") == "OK")
        #expect(client("GET b") == "1")
        #expect(client("SET b 2") == "-MOVED 3300 10.0.0.2:6479")
        #expect(client("MSET b 2") == "-MOVED 3300 10.0.0.2:6479")
        #expect(client("FLUSHALL") == "-READONLY You can't write against a read only replica.")
        #expect(client("DBSIZE") == ":1")
        _ = client("MULTI")
        #expect(client("GET b") == "QUEUED")
        #expect(client("EXEC") == "[1]")
        for end in ["READWRITE", "RESET"] {
            #expect(client("READONLY") == "OK")
            #expect(client("GET b") == "1")
            #expect(!client(end).hasPrefix("-"))
            #expect(client("GET b") == "-MOVED 3300 10.0.0.2:6479")
        }

        #expect(client("ROLE") == "[slave 10.0.0.2 :6479 connected :77]")
        #expect(client("HELLO 2").contains("role replica"))
        let info = client("INFO replication")
        for row in [
            "role:slave", "master_host:10.0.0.2", "master_port:6479", "master_link_status:up", "slave_repl_offset:77",
            "connected_slaves:0",
        ] { #expect(info.contains(row + "\r\n"), "\(row)") }
        // Programs that look for a master before they write find one at the plain port of every node.
        #expect(plain("ROLE") == "[master :77 []]")
        #expect(plain("HELLO 2").contains("role master"))
        #expect(plain("INFO replication").contains("role:master\r\nconnected_slaves:2\r\nmaster_failover_state"))

        // The owner knows the replicas' offsets.
        server.node.setTopology(ListenerRoleTests.topology(owners: [0]))
        let second = RESPReplication.Replica(id: String(repeating: "1", count: 40), offset: 70, lag: 3)
        server.node.setReplication(RESPReplication(offset: 78, replicas: [second]))
        #expect(client("ROLE") == "[master :78 [[10.0.0.2 6479 70] [10.0.0.3 6479 0]]]")
        let owner = client("INFO replication")
        #expect(owner.contains("slave0:ip=10.0.0.2,port=6479,state=online,offset=70,lag=3\r\n"))
        #expect(owner.contains("slave1:ip=10.0.0.3,port=6479,state=online\r\n"))
        var elsewhere = ListenerRoleTests.topology(owners: [1])
        elsewhere.partitions[0].replicas = [2]
        server.node.setTopology(elsewhere)
        #expect(client("READONLY") == "OK" && client("GET b").hasPrefix("-MOVED"), "this node has no replica")
        server.node.setTopology(ListenerRoleTests.topology(owners: [0]))
        #expect(client("SET b 2") == "OK")
        await server.stop()
    }

    @Test("Sentinel lists replica ports that report the replica role and refuse writes")
    func sentinelReplica() async throws {
        var settings = RESPSettings()
        settings.replicaPortOffset = 1000
        let server = try await LocalRESPServer.start(settings: settings, roles: [.replica, .sentinel, .standalone])
        let (client, sentinel, plain) = (
            try RESPClient(server), try RESPClient(server.port(1)), try RESPClient(server.port(2))
        )
        server.node.setTopology(ListenerRoleTests.topology(owners: [1]))
        #expect(sentinel("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == "[10.0.0.2 6379]")
        #expect(sentinel("SENTINEL REPLICAS mymaster").hasPrefix("[[name 10.0.0.1:7379 ip 10.0.0.1 port 7379 "))
        #expect(plain("SET a 1") == "OK")
        #expect(client("GET a") == "1")
        #expect(client("ROLE") == "[slave 10.0.0.2 :6379 connected :0]")
        #expect(client("HELLO 2").contains("mode standalone role replica"))
        #expect(client("INFO replication").contains("role:slave\r\nmaster_host:10.0.0.2\r\nmaster_port:6379\r\n"))
        for command in ["SET a 2", "FLUSHALL", "BLPOP l 0"] {
            #expect(client(command) == "-READONLY You can't write against a read only replica.")
        }
        let script = "EVAL return(redis.call('set','a',2)) 0"
        #expect(client(script).hasPrefix("-") && client("WAITAOF 0 0 1").contains("replica"))
        for line in ["MULTI", script, "EXEC"] { _ = client(line) }
        #expect(client("GET a") == "1")
        #expect(client("SELECT 3") == "OK")
        // The keys have no owner for a while, and then this node takes over.
        server.node.setTopology(ListenerRoleTests.topology(owners: [nil]))
        #expect(client("ROLE") == "[slave 10.0.0.2 :6379 connect :0]")
        #expect(client("INFO replication").contains("master_link_status:down"))
        server.node.setTopology(ListenerRoleTests.topology(owners: [0]))
        #expect(client("ROLE") == "[slave 10.0.0.1 :6379 connected :0]")
        #expect(client("SET a 2") == "-READONLY You can't write against a read only replica.")
        await server.stop()
    }

    /// What `INFO replication` says.
    private struct Said: Equatable {
        var master: String?
        var replicas: Set<String> = []

        init(_ client: RESPClient) {
            let info = client("INFO replication")
            if field(info, "role") == "slave" {
                master = "\(field(info, "master_host") ?? ""):\(field(info, "master_port") ?? "")"
            }
            for number in 0..<3 {
                let words = (field(info, "slave\(number)") ?? "").split { "=,".contains($0) }
                if words.count > 3 { replicas.insert("\(words[1]):\(words[3])") }
            }
        }
    }

    private func client(at address: String, _ clients: [String: RESPClient]) throws -> RESPClient {
        try #require(clients[address], "\(address)")
    }

    @Test(
        "every advertised address has the role that it was advertised with",
        arguments: [0, 1000]
    )
    func onePicture(replicaPortOffset: Int) async throws {
        var settings = RESPSettings()
        settings.replicaPortOffset = replicaPortOffset
        let roles: [(kind: RESPListenerKind, port: Int)] = [
            (.standalone, 6379), (.replica, 7379), (.cluster, 6479), (.sentinel, 26379),
        ]
        var servers: [LocalRESPServer] = []
        var clients: [String: RESPClient] = [:]
        for number in 0..<3 {
            let server = try await LocalRESPServer.start(settings: settings, roles: roles.map(\.kind))
            servers.append(server)
            for (row, role) in roles.enumerated()
            where role.kind != .replica || replicaPortOffset > 0 {
                clients["10.0.0.\(number + 1):\(role.port)"] = try RESPClient(server.port(row))
            }
        }
        for owner in 0..<3 {
            for (number, server) in servers.enumerated() {
                var topology = ListenerRoleTests.topology(owners: [owner])
                topology.me = number
                server.node.setTopology(topology)
            }
            for (address, client) in clients where !address.hasSuffix(":26379") {
                let said = Said(client)
                let role = client("ROLE")
                let (word, hello) = said.master == nil ? ("[master", "role master") : ("[slave", "role replica")
                #expect(role.hasPrefix(word), "\(address)")
                #expect(client("HELLO 2").contains(hello), "\(address)")
                for replica in said.replicas {
                    let its = Said(try self.client(at: replica, clients))
                    #expect(its.master == address, "\(replica) of \(address)")
                    let shown = replica.split(separator: ":").joined(separator: " ")
                    #expect(role.contains(shown), "\(address)")
                }
                guard let master = said.master else { continue }
                let its = Said(try self.client(at: master, clients))
                #expect(its.master == nil, "\(master), master of \(address)")
            }
            for number in 1...3 {
                // The cluster ports agree with CLUSTER NODES.
                let cluster = try client(at: "10.0.0.\(number):6479", clients)
                for line in cluster("CLUSTER NODES").split(separator: "\n") {
                    let words = line.split(separator: " ").map { String($0) }
                    let address = words[1].split(separator: "@").map { String($0) }[0]
                    let isMaster = Said(try client(at: address, clients)).master == nil
                    #expect(isMaster == words[2].hasSuffix("master"), "\(line)")
                }
                let sentinel = try client(at: "10.0.0.\(number):26379", clients)
                let named = sentinel("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").dropFirst().dropLast()
                let master = named.split(separator: " ").joined(separator: ":")
                let said = Said(try client(at: master, clients))
                #expect(said.master == nil)
                guard replicaPortOffset > 0 else { continue }
                let rows = sentinel("SENTINEL REPLICAS mymaster").split(separator: "[")
                let replicas = Set(rows.map { String($0.split(separator: " ")[1]) })
                #expect(replicas == said.replicas)
                #expect(replicas.count == 2)
            }
        }
        for server in servers { await server.stop() }
    }

    @Test("SCAN's cursors stay below 2^53 with several key partitions")
    func cursors() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 3)
        let client = try RESPClient(server)
        for number in 0..<2000 { #expect(client("SET k\(number) \(number)") == "OK") }
        var (cursor, seen) = ("0", Set<String>())
        repeat {
            let words = client("SCAN \(cursor) COUNT 50").split(separator: " ")
                .map { $0.filter { $0 != "[" && $0 != "]" } }
            cursor = words[0]
            #expect(try #require(UInt64(cursor)) < 1 << 53)
            seen.formUnion(words.dropFirst())
        } while cursor != "0"
        #expect(seen.count == 2000)
        await server.stop()
    }

    @Test("CLUSTER FAILOVER and SENTINEL FAILOVER ask the node to hand over")
    func failover() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 3, roles: [.cluster, .sentinel])
        try await server.onLoop { broker, _ in broker.replicas = 2 }
        server.node.setTopology(ListenerRoleTests.topology(owners: [1, 0, 0]))
        let (cluster, sentinel) = (try RESPClient(server), try RESPClient(server.port(1)))
        #expect(cluster("CLUSTER FAILOVER") == "OK")
        #expect(cluster("CLUSTER FAILOVER TAKEOVER") == "OK")
        #expect(cluster("CLUSTER FAILOVER NOPE") == "-ERR syntax error")
        #expect(sentinel("SENTINEL FAILOVER mymaster") == "OK")
        #expect(try await server.onLoop { broker, _ in broker.handedOver } == [1, 1, 0])
        try await server.onLoop { broker, _ in broker.replicas = 0 }
        #expect(sentinel("SENTINEL FAILOVER mymaster") == "-NOGOODSLAVE No suitable replica to promote")
        await server.stop()
    }

    @Test("The Sentinel listener reports the owner and announces a new one")
    func sentinel() async throws {
        let server = try await LocalRESPServer.start(roles: [.sentinel])
        server.node.setTopology(ListenerRoleTests.topology(owners: [0]))
        let (client, listener) = (try RESPClient(server), try RESPClient(server))
        #expect(client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == "[10.0.0.1 6379]")
        #expect(client("SENTINEL GET-PRIMARY-ADDR-BY-NAME mymaster") == "[10.0.0.1 6379]")
        #expect(client("SENTINEL GET-MASTER-ADDR-BY-NAME other") == "nil")
        #expect(client("SENTINEL MASTER other") == "-ERR No such master with that name")
        #expect(client("SENTINEL MASTERS").hasPrefix("[[name mymaster ip 10.0.0.1 port 6379 runid"))
        #expect(client("SENTINEL REPLICAS mymaster").contains("role-reported slave"))
        #expect(client("SENTINEL SENTINELS mymaster").contains("port 26379"))
        #expect(client("SENTINEL CKQUORUM mymaster").hasPrefix("OK 3 usable"))
        #expect(client("SENTINEL IS-MASTER-DOWN-BY-ADDR a 1 2 3").hasPrefix("-ERR Unknown sentinel subcommand"))
        #expect(client("ROLE") == "[sentinel [mymaster]]")
        #expect(client("INFO").contains("master0:name=mymaster,status=ok"))
        #expect(client("SET a 1").hasPrefix("-ERR unknown command"))
        #expect(client("HELLO 2").contains("mode sentinel modules"))
        #expect(listener("SUBSCRIBE +switch-master") == "[subscribe +switch-master :1]")
        #expect(listener("PSUBSCRIBE *") == "[psubscribe * :2]")
        server.node.setTopology(ListenerRoleTests.topology(owners: [1]))
        #expect(listener.reply() == "[message +switch-master mymaster 10.0.0.1 6379 10.0.0.2 6379]")
        #expect(listener.reply() == "[pmessage * +switch-master mymaster 10.0.0.1 6379 10.0.0.2 6379]")
        #expect(client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == "[10.0.0.2 6379]")
        // The keys have no owner for a while. Then the previous owner returns, or another one takes over.
        server.node.setTopology(ListenerRoleTests.topology(owners: [nil]))
        server.node.setTopology(ListenerRoleTests.topology(owners: [1]))
        server.node.setTopology(ListenerRoleTests.topology(owners: [nil]))
        server.node.setTopology(ListenerRoleTests.topology(owners: [2]))
        #expect(listener.reply() == "[message +switch-master mymaster 10.0.0.2 6379 10.0.0.3 6379]")
        #expect(listener.reply() == "[pmessage * +switch-master mymaster 10.0.0.2 6379 10.0.0.3 6379]")
        await server.stop()
    }
}
