import LocalRESP
import Primitives
import TestKit
import Testing

@testable import RESPServer

@Suite("ACL users", .ownThread)
struct AccessTests {
    @Test("a user's rules take effect as soon as they are set")
    func permissions() async throws {
        let server = try await LocalRESPServer.start()
        let (admin, ann) = (try RESPClient(server), try RESPClient(server))
        #expect(admin("ACL WHOAMI") == "default")
        #expect(admin("ACL SETUSER ann on >secret ~a:* &a.* +@all -@dangerous +sort") == "OK")
        #expect(ann("AUTH ann wrong").hasPrefix("-WRONGPASS"))
        #expect(ann("AUTH ann secret") == "OK")
        #expect(ann("ACL WHOAMI") == "ann")
        #expect(ann("SET a:1 x") == "OK")
        #expect(ann("SET b:1 x") == "-NOPERM this user has no permissions to access one of the keys used as arguments")
        #expect(ann("KEYS *") == "-NOPERM this user has no permissions to run the 'keys' command")
        #expect(ann("CONFIG GET save") == "-NOPERM this user has no permissions to run the 'config|get' command")
        #expect(ann("PUBLISH b.1 x").hasSuffix("one of the channels used as arguments"))
        #expect(ann("PUBLISH a.1 x") == ":0")
        #expect(ann("EVAL return{redis.call('get','a:1'),redis.acl_check_cmd('get','b:1')} 0") == "[x nil]")
        #expect(ann("GEORADIUS a:g 0 0 1 km STORE a:x STORE b:y").hasPrefix("-NOPERM"))
        #expect(ann("SORT a:l BY w*") == "-ERR BY option of SORT denied due to insufficient ACL permissions.")

        #expect(admin("ACL SETUSER ann resetkeys ~b:*") == "OK")
        #expect(ann("GET a:1").hasPrefix("-NOPERM"))
        #expect(ann("SET b:1 x") == "OK")
        #expect(ann("MULTI") == "OK" && ann("SET b:1 y") == "QUEUED")
        #expect(admin("ACL SETUSER ann -set") == "OK")
        #expect(ann("EXEC").hasPrefix("-EXECABORT"))
        #expect(ann("GET b:1") == "x")
        #expect(ann("RESET") == "RESET" && ann("ACL WHOAMI") == "default")
        await server.stop()
    }

    @Test("ACL LIST, GETUSER and USERS describe users in a form that ACL SETUSER accepts")
    func descriptions() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let hash = "81b637d8fcd2c6da6359e6963113a1170de795e4b725b84d1e0b4cfd9ec58ce9"
        let text = "on #\(hash) ~a %R~b resetchannels &c -@all +@read -get (~d resetchannels -@all +set)"
        #expect(client("ACL SETUSER bob on >bob ~a %R~b &c +@read -get (~d +set)") == "OK")
        #expect(client("ACL LIST") == "[user bob \(text) user default on nopass ~* &* +@all]")
        #expect(client("ACL SETUSER carl \(text)") == "OK")
        #expect(client("ACL USERS") == "[bob carl default]")
        let bob = client("ACL GETUSER bob")
        #expect(bob == client("ACL GETUSER carl"))
        #expect(
            bob == "[flags [on] passwords [\(hash)] commands -@all +@read -get keys ~a %R~b channels &c "
                + "selectors [[commands -@all +set keys ~d channels ]]]"
        )
        #expect(client("ACL GETUSER nobody") == "nil")
        #expect(client("ACL SETUSER bob (~a").contains("Unmatched parenthesis"))
        #expect(client("ACL SETUSER bob +nosuch").contains("Error in ACL SETUSER modifier '+nosuch': Unknown command"))
        let ambiguous = client.call(["ACL", "SETUSER", "bob", "(~a(b) +get)"].map { Array($0.utf8) })
        #expect(ambiguous.contains("without ambiguity"))
        #expect(client("ACL SETUSER bob <nosuch").contains("does not exist"))
        #expect(client("ACL GETUSER bob") == bob)
        #expect(client("ACL DELUSER bob carl nobody") == ":2")
        #expect(client("ACL DELUSER default") == "-ERR The 'default' user cannot be removed")
        await server.stop()
    }

    @Test("a stored user with a rule that this version cannot read is disabled, unless the rule can be ignored safely")
    func unknownRules() {
        let rules = ["+nosuch", "-nosuch", "+@nosuch", "-@nosuch", "nosuch", "(~a"]
        let usable = rules.filter { RedisUser(Array("ann".utf8), text: Array("on nopass +@all \($0)".utf8)).isOpen }
        #expect(usable == ["+nosuch", "-nosuch", "+@nosuch"])
    }

    @Test("clients on every shard are disconnected when they lose their user or a subscribed channel")
    func revocation() async throws {
        let server = try await LocalRESPServer.start(shardCount: 2)
        let admin = try RESPClient(server)
        #expect(admin("ACL SETUSER ann on nopass &* +@all ~*") == "OK")
        let listeners = try ["subscribe", "subscribe", "psubscribe", "ssubscribe"].map { command in
            let client = try RESPClient(server)
            #expect(client("AUTH ann x") == "OK" && client("\(command) news") == "[\(command) news :1]")
            return client
        }
        let others = try (0..<2).map { _ in try RESPClient(server) }
        for client in others { #expect(client("AUTH ann x") == "OK") }
        #expect(admin("ACL SETUSER ann resetchannels &news &more") == "OK")
        for client in listeners { #expect(client("PING") == "[pong ]") }
        #expect(admin("ACL SETUSER ann resetchannels &more") == "OK")
        for client in listeners { #expect(client.reply() == "end") }
        #expect(others[0]("PING") == "PONG")
        // The client that removes its own user gets its reply first.
        #expect(others[0]("ACL DELUSER ann") == ":1")
        for client in others { #expect(client.reply() == "end") }
        await server.stop()
    }

    @Test(
        "a blocked command fails when its user loses the permission for it, and the next element stays",
        arguments: [
            ("BLPOP q 0", "resetkeys", "RPUSH q x"), ("BLPOP q 0", "-blpop", "RPUSH q x"),
            ("BLPOP q other 0", "resetkeys ~q", "RPUSH q x"), ("BLMOVE q to LEFT LEFT 0", "resetkeys ~q", "RPUSH q x"),
            ("BZPOPMIN q 0", "resetkeys %R~q", "ZADD q 1 x"), ("XREAD BLOCK 0 STREAMS q $", "-@read", "XADD q * a b"),
        ]
    )
    func deniedWait(command: String, rules: String, push: String) async throws {
        let server = try await LocalRESPServer.start()
        let (admin, ann) = (try RESPClient(server), try RESPClient(server))
        #expect(admin("ACL SETUSER ann on nopass +@all ~*") == "OK" && ann("AUTH ann x") == "OK")
        ann.send(command)
        let isBlocked = (0..<20_000).contains { _ in field(admin("INFO clients"), "blocked_clients") == "1" }
        #expect(isBlocked && admin("ACL SETUSER ann \(rules)") == "OK")
        #expect(!admin(push).hasPrefix("-"))
        #expect(ann.reply().hasPrefix("-NOPERM"))
        #expect(admin("EXISTS q") == ":1" && ann("PING") == "PONG")
        #expect(admin("ACL LOG").contains("username ann"))
        await server.stop()
    }

    @Test("a blocked command is served after a change that leaves its permissions", arguments: ["resetkeys ~q", "off"])
    func allowedWait(rules: String) async throws {
        let server = try await LocalRESPServer.start()
        let (admin, ann) = (try RESPClient(server), try RESPClient(server))
        #expect(admin("ACL SETUSER ann on nopass +@all ~*") == "OK" && ann("AUTH ann x") == "OK")
        ann.send("BLPOP q 0")
        let isBlocked = (0..<20_000).contains { _ in field(admin("INFO clients"), "blocked_clients") == "1" }
        #expect(isBlocked && admin("ACL SETUSER ann \(rules)") == "OK")
        #expect(admin("RPUSH q x") == ":1")
        #expect(ann.reply() == "[q x]")
        await server.stop()
    }

    @Test("the default user needs its password; another user can log in directly")
    func defaultUser() async throws {
        var settings = RESPSettings()
        settings.password = Array("old".utf8)
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        #expect(client("GET a").hasPrefix("-NOAUTH"))
        #expect(client("AUTH old") == "OK")
        #expect(client("ACL SETUSER ann on >a +@all ~*") == "OK")
        #expect(client("ACL SETUSER default resetpass >new") == "OK")
        let other = try RESPClient(server)
        #expect(other("AUTH old").hasPrefix("-WRONGPASS"))
        #expect(other("HELLO 3 AUTH ann a").contains("proto :3"))
        #expect(other("ACL WHOAMI") == "ann")
        let third = try RESPClient(server)
        #expect(third("GET a").hasPrefix("-NOAUTH"))
        #expect(other("ACL SETUSER default nopass") == "OK")
        #expect(third("GET a") == "nil")
        #expect(other("ACL SETUSER default off") == "OK")
        #expect(try RESPClient(server)("GET a").hasPrefix("-NOAUTH"), "a disabled user cannot log in")
        #expect(other("ACL SETUSER default on >new") == "OK")
        #expect(try RESPClient(server)("AUTH old").hasPrefix("-WRONGPASS"), "a password ends nopass")
        #expect(other("ACL SETUSER default nopass") == "OK")
        #expect(other("CLIENT LIST").contains("user=ann"))
        #expect(other("CLIENT KILL USER default") == ":2")
        #expect(client.reply() == "end")
        await server.stop()
    }

    @Test("ACL LOG counts refusals, and ACL DRYRUN predicts them")
    func log() async throws {
        let server = try await LocalRESPServer.start()
        let (admin, ann) = (try RESPClient(server), try RESPClient(server))
        #expect(admin("ACL SETUSER ann on nopass +get +auth ~a") == "OK")
        #expect(admin("ACL DRYRUN ann GET a") == "OK")
        #expect(admin("ACL DRYRUN ann GET b") == "This user has no permissions to access the 'b' key")
        #expect(admin("ACL DRYRUN ann CONFIG GET b") == "This user has no permissions to run the 'config|get' command")
        #expect(admin("ACL DRYRUN ann GET") == "-ERR wrong number of arguments for 'get' command")
        #expect(admin("ACL DRYRUN bob GET a") == "-ERR User 'bob' not found")
        #expect(ann("AUTH ann x") == "OK")
        for _ in 0..<3 { #expect(ann("GET b").hasPrefix("-NOPERM")) }
        #expect(ann("SET a 1").hasPrefix("-NOPERM"))
        #expect(ann("AUTH nobody x").hasPrefix("-WRONGPASS"))
        let log = admin("ACL LOG")
        #expect(log.contains("count :3 reason key context toplevel object b username ann"))
        #expect(log.hasPrefix("[[count :1 reason auth context toplevel object AUTH username nobody"))
        #expect(admin("ACL LOG 1").contains("reason auth") && !admin("ACL LOG 1").contains("reason key"))
        #expect(admin("CONFIG SET acllog-max-len 1") == "OK" && !admin("ACL LOG").contains("reason key"))
        #expect(admin("CONFIG GET acllog-max-len") == "[acllog-max-len 1]")
        #expect(admin("ACL LOG RESET") == "OK" && admin("ACL LOG") == "[]")
        #expect(admin("ACL GENPASS").utf8.count == 64 && admin("ACL GENPASS 5").utf8.count == 2)
        await server.stop()
    }

    @Test("ACL LOG records refusals inside scripts without changing their replies")
    func scriptLog() async throws {
        let server = try await LocalRESPServer.start()
        let (admin, ann) = (try RESPClient(server), try RESPClient(server))
        #expect(admin("ACL SETUSER ann on nopass +eval +eval_ro +get +publish +multi +exec ~a") == "OK")
        #expect(ann("AUTH ann x") == "OK")
        func run(_ command: String, _ script: String) -> String {
            ann.call([command, script, "0"].map { Array($0.utf8) })
        }
        #expect(run("EVAL", "redis.pcall('incr', 'a') return 1") == ":1")
        #expect(run("EVAL_RO", "redis.pcall('get', 'b') return 2") == ":2")
        #expect(run("EVAL", "return redis.call('publish', 'news', 'x')").contains("can't publish to the channel"))
        // A long command takes a different code path.
        let long = "redis.pcall('del', 'a') return 4 --" + String(repeating: "x", count: 5 << 20)
        #expect(run("EVAL", long) == ":4")
        #expect(ann("GET a") == "nil")
        #expect(ann("MULTI") == "OK")
        #expect(run("EVAL", "redis.pcall('set', 'a', '1') return 3") == "QUEUED")
        #expect(ann("GET a") == "QUEUED")
        #expect(ann("EXEC") == "[:3 nil]")
        let log = admin("ACL LOG")
        for (reason, object) in [
            ("command", "incr"), ("key", "b"), ("channel", "news"), ("command", "del"), ("command", "set"),
        ] {
            #expect(log.contains("reason \(reason) context lua object \(object) username ann"), "\(log)")
        }
        await server.stop()
    }

    @Test("a change of users takes about as long with ten times as many of them")
    func manyUsers() {
        let actions = RESPActions(
            save: { _, done in done(.done) },
            process: { ProcessStatistics() },
            persistence: { RESPPersistence(lastSave: 0) },
            digest: { $0 }
        )
        var nodes: [Int: RESPNode] = [:]
        for count in [300, 3000] {
            let node = RESPNode(settings: RESPSettings(), actions: actions, now: .zero)
            let all = (0..<count).map { RESPUserChange(name: Array("u\($0)".utf8), rules: Array("on +@all".utf8)) }
            node.setUsers(all, revision: 1)
            nodes[count] = node
        }
        var revision: UInt64 = 1
        let factor = growth(from: 300, to: 3000) { count in
            for _ in 0..<200 {
                revision += 1
                let change = RESPUserChange(name: Array("u0".utf8), rules: Array("on ~\(revision) +@all".utf8))
                nodes[count]?.setUsers([change], revision: revision)
            }
        }
        #expect(factor < 4)
    }
}
