import Primitives
import Testing

@Suite struct RingTests {
    private final class Item {}

    @Test("a ring behaves like an array while it wraps around and grows, and its copies are independent")
    func likeArray() {
        var random = Xoshiro256(seed: 1)
        var (ring, array) = (Ring<Int>(), [Int]())
        var copies: [(Ring<Int>, [Int])] = []
        for value in 1...500 {
            if random.below(5) < 3 {
                ring.append(value)
                array.append(value)
            } else {
                let popped = (ring.popFirst(), array.isEmpty ? nil : array.removeFirst())
                #expect(popped.0 == popped.1)
            }
            if value % 7 == 0, !array.isEmpty { (ring[array.count / 2], array[array.count / 2]) = (-value, -value) }
            if value % 10 == 0 { copies.append((ring, array)) }
        }
        for (ring, array) in copies {
            #expect((0..<ring.count).map { ring[$0] } == array && ring.isEmpty == array.isEmpty)
        }
    }

    @Test("an element that has left a ring is no longer retained")
    func releases() {
        var (ring, item) = (Ring<Item>(), Item())
        ring.append(item)
        _ = ring.popFirst()
        let isUnique = isKnownUniquelyReferenced(&item)
        #expect(isUnique && ring.isEmpty)
    }

    @Test("rings that share elements release them when the last one ends")
    func sharedElements() {
        var item = Item()
        do {
            var ring = Ring<Item>()
            for _ in 0..<4 { ring.append(item) }
            _ = ring.popFirst()
            ring.append(item)
            var copy = ring
            copy[0] = Item()
            ring.append(item)
            #expect(ring[0] === item && copy[0] !== item && (ring.count, copy.count) == (5, 4))
        }
        let isUnique = isKnownUniquelyReferenced(&item)
        #expect(isUnique)
    }

    @Test("an array is emptied in order, and keeps its capacity", arguments: [0, 1, 2, 7])
    func emptying(count: Int) {
        let original = (0..<count).map { [$0] }
        var (array, taken) = (original, [[Int]]())
        array.drain { taken.append($0) }
        #expect(taken == original && array.isEmpty && array.capacity >= count)
        array += original
        array.clear()
        #expect(array.isEmpty && array.capacity >= count)
    }

    @Test("lent elements arrive in order, and stay valid while the array's variable changes")
    func lending() {
        var (array, seen) = ((0..<5).map { [$0] }, [[Int]]())
        array.lendEach { element in
            array = []
            seen.append(element)
        }
        #expect(seen == (0..<5).map { [$0] })
    }
}
