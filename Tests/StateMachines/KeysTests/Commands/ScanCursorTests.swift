import Primitives
import Testing

@testable import Keys

/// Cursors as clients keep them: a double holds whole numbers up to 2^53.
@Suite("Cursors of SCAN and related commands") struct ScanCursorTests {
    private static let makers: [(command: String, fill: @Sendable (Int) -> String)] = [
        ("SCAN #", { "SET element\($0) 1" }), ("HSCAN k #", { "HSET k element\($0) 1" }),
        ("SSCAN k #", { "SADD k element\($0)" }), ("ZSCAN k #", { "ZADD k 1 element\($0)" }),
    ]

    private func next(_ redis: inout KeyspaceSession, _ command: String, _ cursor: UInt64) throws -> (UInt64, [String])
    {
        let reply = redis(command.replacing("#", with: String(cursor)) + " COUNT 50")
        let words = reply.split(separator: "\"").map(String.init).filter { $0.contains { $0.isLetter || $0.isNumber } }
        return (try #require(UInt64(words[0])), words.dropFirst().filter { $0.hasPrefix("element") })
    }

    @Test(
        "every cursor is below 2^53, and a scan returns everything that exists throughout it",
        arguments: 0..<4
    )
    func walks(_ row: Int) throws {
        let (command, fill) = ScanCursorTests.makers[row]
        var redis = KeyspaceSession()
        for number in 0..<3000 { _ = redis(fill(number)) }
        var seen: Set<String> = []
        var (cursor, calls) = (UInt64(0), 0)
        repeat {
            let (following, elements) = try next(&redis, command, cursor)
            #expect(following < 1 << 53 && UInt64(Double(following)) == following)
            seen.formUnion(elements)
            // The table grows on the way.
            if calls < 20 { for number in 0..<300 { _ = redis(fill(10_000 + calls * 300 + number)) } }
            cursor = following
            calls = calls + 1
        } while cursor != 0 && calls < 10_000
        #expect(cursor == 0)
        #expect((0..<3000).allSatisfy { seen.contains("element\($0)") })
    }

    @Test("a scan continues when ownership moves to or from a node of version 0.1.0")
    func versions() throws {
        var redis = KeyspaceSession()
        for number in 0..<3000 { _ = redis("SET element\(number) 1") }
        let keys = redis.keys.databases[0].objects
        for change in [3, 10, 40] {
            for isNewFirst in [true, false] {
                var seen: Set<String> = []
                var (cursor, calls) = (UInt64(0), 0)
                repeat {
                    if (calls < change) == isNewFirst {
                        let (following, elements) = try next(&redis, "SCAN #", cursor)
                        seen.formUnion(elements)
                        cursor = following
                    } else {
                        // That version reads any number as a position, ignoring the partition bits.
                        cursor = keys.scan(cursor & ~0xffff, 50) {
                            seen.insert(String(decoding: keys.key(at: $0), as: UTF8.self))
                        }
                    }
                    calls += 1
                } while cursor != 0 && calls < 1000
                #expect(cursor == 0 && seen.count == 3000, "\(change) \(isNewFirst)")
            }
        }
    }

    @Test("cursors name the positions that they were made of, and leave 16 bits to the partition")
    func places() {
        var random = Xoshiro256(seed: 3)
        for _ in 0..<10_000 {
            let place = random.next() << (33 + random.below(30))
            let cursor = ScanCursor.cursor(at: place)
            #expect(cursor < 1 << 53 && cursor & 0xffff == 0 && (cursor == 0) == (place == 0))
            #expect(ScanCursor.place(of: cursor) == place)
            #expect(ScanCursor.place(of: place) == place, "of version 0.1.0")
        }
    }
}
