import Glibc
import Locks
import LogStorage
import Testing

@Suite struct WorkerQueueTests {
    @Test("jobs run serially, even after the queue was idle", .timeLimit(.minutes(1)))
    func order() async throws {
        let (queue, done) = (WorkerQueue(name: "test"), Done())
        for round in 1...3 {
            for number in (round - 1) * 500..<round * 500 {
                queue.add {
                    if number % 100 == 0 { usleep(1000) }
                    done.numbers.withLock { $0.append(number) }
                }
            }
            while done.numbers.withLock({ $0.count }) < round * 500 { try await Task.sleep(for: .milliseconds(5)) }
        }
        #expect(done.numbers.withLock { $0 } == Array(0..<1500))
    }

    private final class Done: Sendable {
        let numbers = Lock<[Int]>([])
    }
}
