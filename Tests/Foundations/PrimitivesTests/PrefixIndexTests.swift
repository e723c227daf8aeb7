import Primitives
import Testing

struct PrefixIndexTests {
    @Test("the longest prefix matches, and the first of two equal ones wins", arguments: [0, 1, 5, 40, 300])
    func longest(count: Int) {
        var random = Xoshiro256(seed: UInt64(count))
        let letters: [UInt8] = [0, 58, 97, 255]
        func word() -> [UInt8] { (0..<random.below(7)).map { _ in letters[Int(random.below(4))] } }
        let prefixes = (0..<count).map { _ in word() }
        let index = PrefixIndex(prefixes)
        for name in prefixes + (0..<300).map({ _ in word() }) {
            let longest = prefixes.filter { name.starts(with: $0) }.max { $0.count < $1.count }
            #expect(index.longestMatch(of: ([1] + name)[1...]) == longest.flatMap(prefixes.firstIndex))
        }
    }
}
