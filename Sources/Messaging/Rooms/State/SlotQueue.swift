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

    private var heap: [Row] = []
    /// By slot: its position in the heap, or -1.
    private var places: [Int32] = []

    var count: Int { heap.count }

    /// The slot with the smallest key.
    var first: (slot: Int, key: UInt64)? { heap.first.map { (Int($0.slot), $0.key) } }

    func key(of slot: Int) -> UInt64? {
        guard slot < places.count, places[slot] >= 0 else { return nil }
        return heap[Int(places[slot])].key
    }

    /// - Parameter rank: ignored if the slot is already in the queue.
    mutating func set(_ slot: Int, to key: UInt64, rank: UInt32 = 0) {
        while places.count <= slot { places.append(-1) }
        if places[slot] < 0 {
            places[slot] = Int32(heap.count)
            heap.append(Row(key: key, slot: Int32(slot), rank: rank))
            rise(heap.count - 1)
        } else {
            let place = Int(places[slot])
            let before = heap[place].key
            heap[place].key = key
            if key < before { rise(place) } else { sink(place) }
        }
    }

    mutating func remove(_ slot: Int) {
        guard slot < places.count, places[slot] >= 0 else { return }
        let place = Int(places[slot])
        places[slot] = -1
        let last = heap.removeLast()
        guard place < heap.count else { return }
        heap[place] = last
        places[Int(last.slot)] = Int32(place)
        rise(place)
        sink(Int(places[Int(last.slot)]))
    }

    /// Up to `limit` slots whose keys are at most `key`. Does not visit all others.
    func slots(upTo key: UInt64, limit: Int) -> [Int] {
        var found: [Int] = []
        var places = [0]
        while let place = places.popLast(), found.count < limit {
            guard place < heap.count, heap[place].key <= key else { continue }
            found.append(Int(heap[place].slot))
            places.append(2 * place + 2)
            places.append(2 * place + 1)
        }
        return found
    }

    private mutating func rise(_ start: Int) {
        var place = start
        while place > 0 {
            let parent = (place - 1) / 2
            guard heap[place].precedes(heap[parent]) else { return }
            exchange(place, parent)
            place = parent
        }
    }

    private mutating func sink(_ start: Int) {
        var place = start
        while true {
            var least = place
            let child = 2 * place + 1
            if child < heap.count, heap[child].precedes(heap[least]) { least = child }
            if child + 1 < heap.count, heap[child + 1].precedes(heap[least]) { least = child + 1 }
            guard least != place else { return }
            exchange(place, least)
            place = least
        }
    }

    private mutating func exchange(_ a: Int, _ b: Int) {
        heap.swapAt(a, b)
        places[Int(heap[a].slot)] = Int32(a)
        places[Int(heap[b].slot)] = Int32(b)
    }
}
