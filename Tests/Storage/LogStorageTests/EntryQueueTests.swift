import Primitives
import Testing

@testable import LogStorage

@Suite("Queue of entries") struct EntryQueueTests {
    private func entries(_ indices: Range<LogIndex>, bytes: Int = 0) -> ArraySlice<Entry> {
        indices.map { Entry(term: 1, index: $0, data: [UInt8](repeating: 1, count: bytes)) }[...]
    }

    @Test("after any changes at both ends, it holds what an array would, and so does every copy made before")
    func asAnArray() {
        var random = Xoshiro256(seed: 3)
        var queue = EntryQueue()
        var model: [Entry] = []
        var next: LogIndex = 1
        var copies: [(EntryQueue, [Entry])] = []
        for step in 0..<2000 {
            switch random.below(6) {
            case 0..<3:
                let count = random.below(random.chance(1, in: 8) ? 5000 : 60)
                for entry in entries(next..<next + count) { queue.append(entry) }
                model += entries(next..<next + count)
                next += count
            case 3, 4:
                let count = Int(random.below(UInt64(model.count) + 1))
                queue.removeFirst(count)
                model.removeFirst(count)
            default:
                let count = Int(random.below(UInt64(min(model.count, 1500)) + 1))
                queue.removeLast(count)
                model.removeLast(count)
            }
            #expect(queue.count == model.count && queue.elementsEqual(model), "step \(step)")
            if step % 100 == 0 { copies.append((queue, model)) }
        }
        for (queue, model) in copies { #expect(queue.elementsEqual(model)) }
    }

    @Test("a prefix ends with the entry that reaches the byte limit, or at the count limit", arguments: [0, 700, 1030])
    func first(removed: Int) {
        var queue = EntryQueue()
        for entry in entries(1..<4001, bytes: 84) { queue.append(entry) }
        queue.removeFirst(removed)
        func first(_ limit: Int, _ bytes: Int) -> [LogIndex] {
            queue.first(limit, bytes: bytes).entries.joined().map(\.index)
        }
        let start = LogIndex(removed) + 1
        #expect(first(4000, .max) == Array(start..<4001))
        #expect(first(10, .max) == Array(start..<start + 10))
        #expect(first(4000, 0) == [start])
        #expect(first(4000, 1000) == Array(start..<start + 10))
        #expect(first(4000, 1001) == Array(start..<start + 11))
        #expect(first(4000, 150_000).count <= 1500)
        #expect(first(4000, 150_000).count > 400)
        #expect(first(0, .max) == [])
    }
}
