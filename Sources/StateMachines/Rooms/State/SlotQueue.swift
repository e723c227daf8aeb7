import Primitives

/// A priority queue of slots. The key of a slot is, for example, the time at which something in a room expires, or the
/// log entry at which the room begins. The heap tracks the position of each slot, so that its key can change.
///
/// The queue is not part of the replicated state but derived from it. Replicas with the same rooms may store it in a
/// different order.
struct SlotQueue: Sendable {
    private struct Row {
        var key: UInt64
        var slot: Int32
        /// Breaks ties between equal keys.
        var rank: UInt32

        func precedes(_ other: Row) -> Bool { key != other.key ? key < other.key : rank < other.rank }
    }

    private var heap = GroupedArray<Row>()
    /// By slot: its position in the heap, or -1.
    private var positions = GroupedArray<Int32>()

    var count: Int { heap.count }

    /// The slot with the smallest key.
    var first: (slot: Int, key: UInt64)? { heap.count == 0 ? nil : (Int(heap[0].slot), heap[0].key) }

    @inline(__always) private func position(of slot: Int) -> Int? {
        let position = slot < positions.count ? positions[slot] : -1
        return position < 0 ? nil : Int(position)
    }

    @inline(__always) func key(of slot: Int) -> UInt64? { position(of: slot).map { heap[$0].key } }

    /// - Parameter rank: ignored if the slot is already in the queue.
    mutating func set(_ slot: Int, to key: UInt64, rank: UInt32 = 0) {
        while positions.count <= slot { positions.append(-1) }
        if positions[slot] < 0 {
            positions[slot] = Int32(heap.count)
            heap.append(Row(key: key, slot: Int32(slot), rank: rank))
            siftUp(heap.count - 1)
        } else {
            let position = Int(positions[slot])
            let before = heap[position].key
            heap[position].key = key
            if key < before { siftUp(position) } else { siftDown(position) }
        }
    }

    @inline(__always) mutating func remove(_ slot: Int) {
        if let position = position(of: slot) { remove(slot, at: position) }
    }

    private mutating func remove(_ slot: Int, at position: Int) {
        positions[slot] = -1
        let last = heap.removeLast()
        guard position < heap.count else { return }
        heap[position] = last
        positions[Int(last.slot)] = Int32(position)
        siftUp(position)
        siftDown(Int(positions[Int(last.slot)]))
    }

    /// Up to `limit` slots whose keys are at most `key`. Does not visit all others.
    func slots(upTo key: UInt64, limit: Int) -> [Int] {
        var found: [Int] = []
        var positions = [0]
        while let position = positions.popLast(), found.count < limit {
            guard position < heap.count, heap[position].key <= key else { continue }
            found.append(Int(heap[position].slot))
            positions.append(2 * position + 2)
            positions.append(2 * position + 1)
        }
        return found
    }

    private mutating func siftUp(_ start: Int) {
        var position = start
        while position > 0 {
            let parent = (position - 1) / 2
            guard heap[position].precedes(heap[parent]) else { return }
            swapRows(position, parent)
            position = parent
        }
    }

    private mutating func siftDown(_ start: Int) {
        var position = start
        while true {
            var least = position
            let child = 2 * position + 1
            if child < heap.count, heap[child].precedes(heap[least]) { least = child }
            if child + 1 < heap.count, heap[child + 1].precedes(heap[least]) { least = child + 1 }
            guard least != position else { return }
            swapRows(position, least)
            position = least
        }
    }

    private mutating func swapRows(_ a: Int, _ b: Int) {
        let (one, other) = (heap[a], heap[b])
        heap[a] = other
        heap[b] = one
        positions[Int(other.slot)] = Int32(a)
        positions[Int(one.slot)] = Int32(b)
    }
}
