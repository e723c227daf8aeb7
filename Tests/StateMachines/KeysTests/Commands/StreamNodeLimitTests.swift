import Keys
import Testing

struct StreamNodeLimitTests {
    @Test("from feature level 4 on, the nodes of a stream are bounded whatever is configured", arguments: [3, 4])
    func bounded(level: UInt16) {
        var session = KeyspaceSession(level: level)
        session.keys.configuration.streamNodeMaxEntries = 0
        session.keys.configuration.streamNodeMaxBytes = 0
        let words = KeyspaceSession.split("XADD stream * a b")
        for _ in 0..<4100 { _ = session.raw(words) }
        let trimmed = session.raw(KeyspaceSession.split("XTRIM stream MAXLEN ~ 1"))
        #expect(trimmed == Array((level == 4 ? ":4096\r\n" : ":0\r\n").utf8))
    }
}
