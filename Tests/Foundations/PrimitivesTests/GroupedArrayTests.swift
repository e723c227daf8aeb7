import Primitives
import Testing

@Suite struct GroupedArrayTests {
    @Test("a grouped array holds what an array holds, and its copies stay as they are", arguments: [1, 2] as [UInt64])
    func model(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var grouped = GroupedArray<[Int]>()
        var model: [[Int]] = []
        var copies: [(GroupedArray<[Int]>, [[Int]])] = []
        func check(_ grouped: GroupedArray<[Int]>, _ model: [[Int]]) {
            #expect(grouped.count == model.count)
            #expect(model.indices.allSatisfy { grouped[$0] == model[$0] && grouped[inPlace: $0] == model[$0] })
            #expect(model.indices.allSatisfy { index in grouped.read(index) { $0 == model[index] } })
        }
        for step in 0..<20_000 {
            let isGrowing = step / 3000 % 2 == 0
            if model.isEmpty || random.chance(isGrowing ? 3 : 1, in: 4) {
                grouped.append([step])
                model.append([step])
            } else if random.chance(1, in: 4) {
                let index = Int(random.below(UInt64(model.count)))
                if step % 2 == 0 { grouped[index].append(step) } else { grouped[inPlace: index].append(step) }
                model[index].append(step)
            } else {
                #expect(grouped.removeLast() == model.removeLast())
            }
            if step % 2500 == 0 { copies.append((grouped, model)) }
        }
        check(grouped, model)
        check(GroupedArray(model), model)
        for (grouped, model) in copies { check(grouped, model) }
    }
}
