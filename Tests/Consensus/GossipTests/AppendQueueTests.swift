import Primitives
import Testing

@testable import Node

@Suite struct AppendQueueTests {
    /// Like a real log, an append replaces everything from its first entry on.
    private struct Log {
        var entries: [Int] = []

        mutating func append(_ new: ClosedRange<Int>) {
            entries.removeAll { $0 >= new.lowerBound }
            entries.append(contentsOf: new)
        }
    }

    @Test("a failed append is retried with all later ones, and confirmations stay in order")
    func order() {
        var queue = AppendQueue<ClosedRange<Int>>()
        var log = Log()
        let ranges = [1...3, 4...6, 7...9]
        var isTaken = ranges.indices.map { queue.add(UInt64($0 + 1), ranges[$0], at: .zero) }
        #expect(isTaken == [true, true, true])
        // The sync after the first append found the disk full. The others succeeded.
        for range in ranges { log.append(range) }
        queue.failed(1)
        var confirmed = [queue.succeeded(2), queue.succeeded(3)]
        #expect(confirmed == [nil, nil])
        #expect(queue.isBlocked && !queue.isUnderWay && queue.count == 3)
        isTaken = [queue.add(4, 10...10, at: .zero + .seconds(1))]
        #expect(isTaken == [false], "it waits for its turn")
        confirmed = []
        for (ticket, range) in queue.retry() {
            log.append(range)
            confirmed.append(queue.succeeded(ticket))
        }
        #expect(confirmed == [1, 2, 3, 4])
        #expect(log.entries == Array(1...10))
        #expect(!queue.isBlocked && queue.count == 0 && queue.oldest == nil)
    }

    @Test("appends that arrive during a retry on a full disk are queued after it")
    func late() {
        var queue = AppendQueue<Int>()
        for ticket in UInt64(1)...2 { _ = queue.add(ticket, 0, at: .zero) }
        queue.failed(1)
        queue.failed(2)
        var tried = [queue.retry().map(\.ticket)]
        queue.failed(2)
        _ = queue.succeeded(1)
        #expect(queue.isBlocked)
        _ = queue.add(3, 0, at: .zero)
        tried.append(queue.retry().map(\.ticket))
        _ = queue.add(4, 0, at: .zero)
        for ticket in UInt64(2)...3 { _ = queue.succeeded(ticket) }
        #expect(queue.isBlocked && !queue.isUnderWay)
        tried.append(queue.retry().map(\.ticket))
        #expect(tried == [[1, 2], [2, 3], [4]])
        let last = [queue.succeeded(4), queue.succeeded(4)]
        #expect(last == [4, nil], "a late answer changes nothing")
        #expect(!queue.isBlocked)
    }
}
