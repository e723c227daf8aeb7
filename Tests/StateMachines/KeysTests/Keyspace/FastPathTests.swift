import Primitives
import Testing

@testable import Keys

@Suite("Fast paths of commands") struct FastPathTests {
    @Test("a batch written from the input has the usual encoding, whatever the length of a command")
    func writesBatches() {
        for length in 0...140 {
            let arguments = [Array("set".utf8), [], [UInt8](repeating: 7, count: length)]
            var writer = KeyBatchWriter()
            writer.begin(KeyBatch.Head(isRESP3: false))
            Array(arguments.joined()).withUnsafeBytes { input in
                [0..<3, 3..<3, 3..<input.count].withUnsafeBufferPointer { writer.command(database: 9, $0, of: input) }
            }
            var batch = KeyBatch(kind: .commands)
            batch.items = [.command(database: 9, arguments: arguments)]
            #expect(writer.buffer.array == batch.encoded())
        }
    }

    @Test("a counter that changes in place keeps its deadline, trips WATCH, and leaves snapshots alone")
    func incrementsInPlace() {
        var redis = KeyspaceSession()
        #expect(redis("SET a 5 EX 10") == "OK")
        var snapshot = redis
        #expect(redis("INCRBY a -7") == "-2")
        #expect(redis("GET a") == "\"-2\"")
        #expect(redis("TTL a") == "10")
        #expect(snapshot("GET a") == "\"5\"")
        #expect(redis.keys.watchVersion(0, [97]) != snapshot.keys.watchVersion(0, [97]))
    }

    @Test("a push onto a long list counts its memory, trips WATCH, and leaves snapshots alone")
    func pushesInPlace() {
        var redis = KeyspaceSession()
        #expect(redis("RPUSH a" + String(repeating: " x", count: 600)) == "600")
        var snapshot = redis
        #expect(redis("LPUSH a y z") == "602")
        #expect(redis("LRANGE a 0 2") == #"["z", "y", "x"]"#)
        #expect(snapshot("LLEN a") == "600")
        #expect(redis.keys.watchVersion(0, [97]) != snapshot.keys.watchVersion(0, [97]))
        #expect(redis("DEL a") == "1")
        #expect(redis.keys.keyBytes == 0)
    }
}
