import LocalRESP
import TestKit
import Testing

@Suite("Client filters, histograms and WAITAOF", .ownThread)
struct IntrospectionTests {
    @Test("the newer server commands answer as in Redis and Valkey")
    func replies() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        _ = other("CLIENT SETNAME worker")
        for (line, part) in [
            ("HSETEX h EX 100 FIELDS 1 f v", ":1"), ("INFO keyspace", "keys_with_volatile_items=1"),
            ("LATENCY HISTOGRAM hsetex nosuch", "[hsetex [calls :1 histogram_usec ["), ("WAITAOF 1 0 0", "[:1 :"),
            ("WAITAOF 2 0 0", "-ERR value is out of range"), ("COMMAND GETKEYS MSETEX 2 a 1 b 2 NX", "[a b]"),
            ("COMMAND GETKEYS MSETEX 3 a 1 b 2", "-ERR"), ("CLIENT KILL MAXAGE 9999", ":0"),
            ("CLIENT KILL MAXAGE 0", "-ERR maxage"), ("CLIENT KILL NOT-NAME worker", ":0"),
            ("CLIENT LIST SKIPME yes DB 0", "name=worker"),
        ] {
            let reply = client(line)
            #expect(reply.contains(part), "\(line)")
        }
        for _ in 0..<600 {
            if client("CLIENT KILL MAXAGE 1") != ":0" { break }
            try await Task.sleep(for: .milliseconds(50))
        }
        #expect(other.reply() == "end")
        await server.stop()
    }
}
