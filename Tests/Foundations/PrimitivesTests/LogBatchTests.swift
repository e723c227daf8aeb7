import Primitives
import Testing

@Suite("LogBatch")
struct LogBatchTests {
    @Test("a batch returns its items as they were added, including those without entries")
    func items() {
        let entries = (1...3).map { Entry(term: 1, index: $0, data: [UInt8](repeating: 7, count: Int($0))) }
        let items = [
            LogItem(group: .control, hardState: HardState(term: 2)),
            LogItem(group: GroupID(rawValue: 4), entries: entries),
            LogItem(group: GroupID(rawValue: 2), hardState: HardState(term: 1, commit: 1), entries: [entries[1]]),
        ]
        let batch = LogBatch(items)
        #expect(batch.items == items)
        #expect(batch.dataBytes == 8)
        #expect(LogBatch(sizedLike: batch).items == [])
    }

    @Test("draining an array hands over its elements in order, and leaves its copies alone", arguments: [0, 1, 2, 5])
    func drain(count: Int) {
        let original = (0..<count).map { [$0] }
        var (source, taken) = (original, [[Int]]())
        source.drain { taken.append($0) }
        #expect(source.isEmpty)
        #expect(taken == (0..<count).map { [$0] })
        #expect(taken == original)
    }
}
