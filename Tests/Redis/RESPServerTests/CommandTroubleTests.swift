import Testing

@testable import RESPServer

@Suite struct CommandTroubleTests {
    private func reason(_ error: String, to command: String?) -> String? {
        CommandTrouble.reason(Array("-\(error)\r\n+OK\r\n".utf8), to: command)
    }

    @Test func `an error is reported with its command, and without the arguments that it quotes`() {
        #expect(reason("WRONGTYPE Operation against a key", to: "get") == "get: WRONGTYPE Operation against a key")
        #expect(reason("ERR bad modifier '>secret'", to: "acl") == "acl: ERR bad modifier ")
        let unknown = "ERR unknown command 'JSON.SET'"
        #expect(reason(unknown + ", with args beginning with: 'secret'", to: nil) == unknown)
    }

    @Test func `errors that libraries provoke on purpose are not reported`() {
        #expect(reason("NOSCRIPT No matching script.", to: "evalsha") == nil)
        #expect(reason("ERR unknown subcommand 'MAINT_NOTIFICATIONS'", to: nil) == nil)
    }
}
