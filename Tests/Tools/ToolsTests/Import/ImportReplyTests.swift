import Foundation
import RESP
import RedisImport
import ServerKit
import TestKit
import Testing

@testable import Import
@testable import Restore

/// What an import and a restore of keys make of their servers' replies.
@Suite(.ownThread, .timeLimit(.minutes(5))) struct ImportReplyTests {
    /// A server for one connection, which replies by a word in the request, or with OK. `|` separates lines.
    private func server(_ replies: [String: String]) throws -> RedisEndpoint {
        let listener = try RawSocket(listeningOn: 0)
        Thread.detachNewThread {
            guard let client = listener.accept() else { return }
            while let bytes = client.receive(), !bytes.isEmpty {
                let request = String(decoding: bytes, as: UTF8.self)
                let reply: String = replies.first(where: { request.contains($0.key) })?.value ?? "+OK"
                client.send("\(reply)|".replacingOccurrences(of: "|", with: "\r\n"))
            }
        }
        return RedisEndpoint(try RedisURL("redis://127.0.0.1:\(listener.localPort)"))
    }

    @Test("the keys of all databases count, except the import's own")
    func keyCount() throws {
        let info = "$41|db0:keys=3,expires=1\ndb5:keys=4,expires=0"
        for (progress, expected) in [("$-1", 7), ("+? 0 0 exact a", 6)] {
            let count = try ImportTarget([server(["GET": "+OK|\(progress)", "INFO": info])]).countKeys()
            #expect(count == expected)
        }
    }

    @Test("a node without a majority is tried again, and one that refuses is not")
    func failures() throws {
        for (reply, kind) in [("-LOADING", "targetLost("), ("-CLUSTERDOWN", "targetLost("), ("-NOPERM", "target(")] {
            let target = try ImportTarget([server(["PING": reply])])
            let failure: String = BackupSample.failure { try target.ask("PING") }
            #expect(failure.hasPrefix(kind))
        }
        #expect("\(ImportFailure(SourceError.notReady("a")))".hasPrefix("sourceLost("))
        #expect("\(ImportFailure(TargetFailure.interrupted("a")))".hasPrefix("mustRestart("))
    }

    @Test("the lag is what the source has written beyond the import's position")
    func lag() throws {
        // A probe waits only a second for its reply.
        var answered: ImportProbe?
        for _ in 0..<60 where answered == nil {
            let attempt = ImportProbe(try server(["INFO": "+master_repl_offset:100"]))
            attempt.readOffset()
            if attempt.offset != nil { answered = attempt }
        }
        let probe = try #require(answered)
        #expect(probe.bytesBehind(ReplicationPosition(id: "a", offset: 30)) == 70)
        #expect(probe.bytesBehind(ReplicationPosition(id: "a", offset: 101)) == 0)
    }

    @Test("users are counted or reported as refused, except the default user")
    func users() throws {
        let source = try server(["LIST": "*4|+user default on|+user ann on|+user bob on|+user eve on"])
        let outcome = try ImportUsers.copy(from: source, to: server(["bob": "-ERR no"]))
        #expect(outcome.count == 2)
        #expect(outcome.refusals == ["user bob: ERR no"])
    }

    @Test("a restore counts copied, present and refused keys of all 16 databases, and skips expired ones")
    func restoredKeys() async throws {
        let source = try server(["SCAN": "*2|+0|*4|+a|+b|+c|+d", "DUMP": "+v|:-1|+v|:5|+v|:5|+v|:-2"])
        let target = try server(["RESTORE": "+OK|-BUSYKEY|-OOM"])
        let counts = try await KeyRestore(source: source, targets: [target], pattern: "*", replaces: false).run()
        #expect("\(counts.copied) \(counts.kept) \(counts.failures) \(counts.reason)" == "16 16 16 OOM")
    }
}
