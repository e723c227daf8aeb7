import Primitives
import Testing

@testable import Broker

/// How a node learns from the memory of others that its disk went back in time.
@Suite struct DiskWatermarkTests {
    private func mark(_ start: UInt64, _ record: UInt64, random: UInt64 = 7) -> DiskWatermark {
        DiskWatermark(incarnation: start << 32 | random, record: record)
    }

    private func reopened(_ history: StartHistory) throws -> StartHistory {
        try history.encoded.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            return try StartHistory(from: &reader)
        }
    }

    @Test("a disk is behind if a start had synced more than the next one found, however far the log has grown since")
    func behind() throws {
        var history = StartHistory()
        for start in [mark(1, 0), mark(2, 700), mark(3, 5000)] {
            history = try reopened(history)
            history.begin(start)
        }
        #expect(history.compare(mark(1, 700)) == nil)
        #expect(history.compare(mark(3, 9000)) == nil, "this is the running process")
        #expect(history.compare(mark(1, 701))?.contains("had synced record 701") == true)
    }

    @Test("a disk is behind if it knows nothing of a start, even if it has had one with the same number")
    func forgottenStart() {
        var history = StartHistory()
        history.begin(mark(1, 0))
        history.begin(mark(2, 700))
        #expect(history.compare(mark(2, 1, random: 8)) != nil)
        #expect(history.compare(mark(5, 1)) != nil)
    }

    @Test("a loss is dealt with once, and a later one is noticed again")
    func once() throws {
        var history = StartHistory()
        history.begin(mark(1, 0))
        history.begin(mark(2, 700))
        #expect(history.compare(mark(5, 900)) != nil)
        history.distrust()
        #expect(history.compare(mark(6, 900)) == nil)
        history = try reopened(history)
        #expect(history.number(after: 2) == 7)
        history.begin(mark(7, 800))
        for old in [mark(1, 900), mark(5, 900), mark(6, 900)] { #expect(history.compare(old) == nil) }
        #expect(history.compare(mark(2, 801)) != nil)
    }

    @Test("a peer that was away for hundreds of starts raises no alarm, and the history stays small")
    func manyStarts() {
        var history = StartHistory()
        for start: UInt64 in 1...1000 { history.begin(mark(start, start * 10)) }
        #expect(history.compare(mark(3, 35)) == nil)
        #expect(history.encoded.count < 5000)
    }

    @Test("marks of peers are saved once a second at most, and only if there is news")
    func saving() throws {
        let now = Instant(nanoseconds: 1_000_000_000)
        var marks = PeerWatermarks()
        #expect(marks.takeUnsaved(at: now) == nil)
        marks.hear(mark(1, 10), from: NodeID(2))
        #expect(marks.takeUnsaved(at: now) != nil)
        marks.hear(mark(1, 20), from: NodeID(2))
        #expect(marks.takeUnsaved(at: now + .milliseconds(900)) == nil)
        let saved = marks.takeUnsaved(at: now + .seconds(1)) ?? []
        #expect(PeerWatermarks(decoding: saved)[NodeID(2)] == mark(1, 20))
        #expect(PeerWatermarks(decoding: saved.dropLast())[NodeID(2)] == nil)
        marks.hear(mark(1, 20), from: NodeID(2))
        #expect(marks.takeUnsaved(at: now + .seconds(60)) == nil)
    }
}
