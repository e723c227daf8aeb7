import Glibc
import LocalRESP
import RESPServer
import TestKit
import Testing

/// Replies that clients do not read immediately.
@Suite(.ownThread) struct OutputTests {
    @Test("A client gets replies of any length. While it leaves too much unread, its next commands wait")
    func unreadReplies() async throws {
        var settings = RESPSettings()
        settings.normalOutput = RESPSettings.OutputLimit(hard: 200_000, soft: 0, seconds: 0)
        settings.batchCommands = 4
        let server = try await LocalRESPServer.start(settings: settings)
        let (slow, other) = (try RESPClient(server, receiveBuffer: 4096), try RESPClient(server))
        #expect(other("SETRANGE k 299999 x") == ":300000")
        let rounds = 50
        for _ in 0..<rounds {
            slow.send("GET k")
            slow.send("INCR c")
        }
        var (count, before) = ("", "none")
        while count != before {
            before = count
            try await Task.sleep(for: .milliseconds(100))
            count = other("GET c")
        }
        // How many replies the kernel takes depends on how its buffers grow: 17, 23 and more than 24 were seen.
        #expect(try #require(Int(count)) < rounds - 5)
        // Half-close immediately, as `nc` does.
        slow.socket.finish()
        for number in 1...rounds {
            #expect(slow.reply().utf8.count >= 300_000)
            #expect(slow.reply() == ":\(number)")
        }
        #expect(try await server.onLoop { _, edge in edge.metrics.slowNormal } == 0)
        await server.stop()
    }
}
