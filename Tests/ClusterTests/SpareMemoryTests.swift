import Testing

@testable import Node

@Suite struct SpareMemoryTests {
    @Test("a quiet node gives spare memory back in every round, and a busy one within a minute if it is much")
    func rounds() {
        let minute = 60 / SpareMemory.interval
        for first in 1...minute {
            #expect(SpareMemory.threshold(in: first, worked: 0.1, residentBytes: 1 << 30) == 16 << 20)
            for (resident, wanted) in [(100 << 20, 64 << 20), (1600 << 20, 200 << 20)] as [(Int, Int)] {
                let found = (first..<first + minute).compactMap {
                    SpareMemory.threshold(in: $0, worked: 9, residentBytes: resident)
                }
                #expect(found == [wanted, wanted])
            }
        }
    }
}
