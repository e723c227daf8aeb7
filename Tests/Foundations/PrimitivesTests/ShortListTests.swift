import Primitives
import Testing

@Suite struct ShortListTests {
    @Test("a short list behaves like an array, within and beyond its inline elements")
    func likeArray() {
        var random = Xoshiro256(seed: 1)
        var (list, array) = (ShortList<Int>(), [Int]())
        for value in 1...300 {
            let index = Int(random.below(5))
            if index >= array.count {
                list.append(value)
                array.append(value)
            } else if value % 17 == 0 {
                list.removeAll { $0 % 2 == index % 2 }
                array.removeAll { $0 % 2 == index % 2 }
            } else if value % 5 == 0 {
                list.change(index) { $0 += 1000 }
                array[index] += 1000
                #expect(list.read(index) { $0 } == array[index])
            } else if value % 3 == 0 {
                list[index] = value
                array[index] = value
            } else {
                let removed = (list.remove(at: index), array.remove(at: index))
                #expect(removed.0 == removed.1)
            }
            #expect(Array(list) == array && list.isEmpty == array.isEmpty)
            #expect(list.firstIndex { $0 == value } == array.firstIndex(of: value))
        }
    }
}
