import Primitives
import Testing

@testable import Raft

@Suite("ShortQueue")
struct ShortQueueTests {
    @Test("after any changes at both ends, it holds what an array would")
    func asAnArray() {
        var random = Xoshiro256(seed: 7)
        var (queue, model) = (ShortQueue<Int>(), [Int]())
        for step in 0..<3000 {
            if random.chance(2, in: 3) {
                queue.append(step)
                model.append(step)
            } else {
                let count = Int(random.below(UInt64(min(model.count, 4)) + 1))
                queue.remove(before: queue.startIndex + count)
                model.removeFirst(count)
            }
            #expect(Array(queue) == model, "step \(step)")
        }
    }

    @Test("a queue that never runs empty reuses its slots")
    func bounded() {
        var queue = ShortQueue<Int>()
        queue.append(0)
        for step in 1...1000 {
            queue.append(step)
            queue.remove(before: queue.startIndex + 1)
        }
        #expect(Array(queue) == [1000])
        #expect(queue.endIndex < 8)
    }
}
