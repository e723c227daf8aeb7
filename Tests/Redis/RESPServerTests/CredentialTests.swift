import LocalRESP
import RESPServer
import TestKit
import Testing

@Suite(.ownThread)
struct CredentialTests {
    @Test("nobody can log in as a locked default user", arguments: [RESPListenerKind.cluster, .sentinel])
    func locked(kind: RESPListenerKind) async throws {
        var settings = RESPSettings()
        settings.locksDefaultUser = true
        let server = try await LocalRESPServer.start(settings: settings, roles: [kind])
        let client = try RESPClient(server)
        #expect(client("ACL SETUSER eve on nopass +@all").hasPrefix("-NOAUTH"))
        #expect(client.call([Array("AUTH".utf8), []]).hasPrefix("-WRONGPASS"))
        await server.stop()
    }

    @Test("a restricted default user has no dangerous commands, not even in scripts, but can create an operator")
    func restricted() async throws {
        var settings = RESPSettings()
        settings.restrictsDefaultUser = true
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        #expect(client("SET a 1") == "OK" && client("INFO server").contains("redis_version"))
        for command in ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "KEYS *", "CONFIG GET save", "CONFIG SET hz 1", "MONITOR"]
        {
            #expect(client(command).hasPrefix("-NOPERM"), "\(command)")
        }
        #expect(client("EVAL redis.call('flushall') 0").hasPrefix("-") && client("GET a") == "1")
        #expect(client("ACL SETUSER ops on >p ~* +@all") == "OK" && client("ACL SETUSER default -acl") == "OK")
        #expect(client("ACL SETUSER default +@all").hasPrefix("-NOPERM"))
        #expect(client("AUTH ops p") == "OK" && client("FLUSHALL") == "OK")
        await server.stop()
    }

    @Test("SLOWLOG and MONITOR show no passwords")
    func redaction() async throws {
        let server = try await LocalRESPServer.start()
        let (client, monitor) = (try RESPClient(server), try RESPClient(server))
        #expect(client("CONFIG SET slowlog-log-slower-than 0") == "OK" && monitor("MONITOR") == "OK")
        for command in [
            "CONFIG SET masterauth s3cret", "config set timeout 0 REQUIREPASS s3cret", "ACL SETUSER ann >s3cret",
            "CONFIG SET tls-key-file-pass s3cret", "AUTH s3cret", "HELLO 2 AUTH ann s3cret", "MULTI",
            "CONFIG SET masterauth s3cret", "EXEC", "ECHO done",
        ] {
            #expect(!client(command).contains("s3cret"))
        }
        let log = client("SLOWLOG GET 100")
        #expect(log.contains("masterauth (redacted)") && !log.contains("s3cret"), "\(log)")
        var shown = ""
        for _ in 0..<10 where !shown.contains("done") { shown += monitor.reply() }
        #expect(shown.contains("done") && !shown.contains("s3cret"), "\(shown)")
        await server.stop()
    }

    @Test("MONITOR hides administrative subcommands, and shows other subcommands and QUIT")
    func administrative() async throws {
        let server = try await LocalRESPServer.start()
        let (client, monitor) = (try RESPClient(server), try RESPClient(server))
        #expect(monitor("MONITOR") == "OK")
        for command in ["CONFIG SET timeout 0", "client list", "ACL WHOAMI", "QUIT"] { _ = client(command) }
        #expect(monitor.reply().contains("WHOAMI"))
        #expect(monitor.reply().contains("QUIT"))
        await server.stop()
    }
}
