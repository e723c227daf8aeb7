import Primitives
import Testing

@testable import Rooms

@Suite struct RoomStorageTests {
    @Test("names and values stay with their slots while rooms come and go, and copies stay as they are")
    func model() {
        var random = Xoshiro256(seed: 1)
        var (directory, values) = (RoomDirectory(hashSeed: 7), SlotMap(blank: -1))
        var model: [Int: Int] = [:]
        var copies: [(RoomDirectory, SlotMap<Int>, [Int: Int])] = []
        func name(_ number: Int) -> RoomName {
            RoomName(String(repeating: "x", count: number % 3 == 0 ? 1018 : number % 20) + "\(number)")
        }
        for step in 0..<30_000 {
            let slot = Int(random.below(1500))
            let isGrowing = step / 6000 % 2 == 0
            if let number = model[slot] {
                #expect(name(number).bytes.withUnsafeBytes { directory.slot(of: $0) } == slot)
                guard !isGrowing || random.chance(1, in: 4) else { continue }
                directory.remove(slot)
                values.remove(slot)
                model[slot] = nil
                #expect(name(number).bytes.withUnsafeBytes { directory.slot(of: $0) } == nil)
            } else if isGrowing {
                directory.insert(name(step), at: slot)
                values.insert(0, at: slot)
                values[slot] += step
                model[slot] = step
            }
            if step % 1000 == 0 { copies.append((directory, values, model)) }
        }
        for (directory, values, model) in copies + [(directory, values, model)] {
            #expect(directory.count == model.count && Array(values.occupied) == model.keys.sorted())
            #expect((0..<2000).allSatisfy { values[$0] == model[$0] ?? -1 })
            #expect(model.allSatisfy { directory[name($1)] == $0 && directory.name(of: $0) == name($1) })
        }
    }

    @Test("a snapshot is saved and digested in small pieces, which add up to the whole", arguments: [false, true])
    func pieces(withIndex: Bool) throws {
        var partition = try Partition()
        let padding = String(repeating: "x", count: 200)
        for number in 0..<2000 { try partition.publish("\(padding)\(number)", number % 2 == 0 ? ["a"] : ["a", "b"]) }
        var pieces: [[UInt8]] = []
        partition.state.encodeSnapshot(withIndex: withIndex) { pieces.append($0) }
        let whole = partition.state.encodeSnapshot(withIndex: withIndex)
        #expect(pieces.count > 2 && pieces.allSatisfy { $0.count < 140_000 })
        #expect(pieces.joined().elementsEqual(whole))

        let restored = try PartitionState(partition: partition.state.partition, snapshot: whole)
        let hash = restored.encodeSnapshot().reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
        #expect(restored.hasIndex == withIndex && partition.state.digest == hash)
    }

    @Test("the cache counts what it takes to keep a room's only message")
    func cachedRooms() throws {
        var partition = try Partition(tail: 256 << 10)
        for number in 0..<4000 { try partition.publish("\(number)", ["a"]) }
        let cached = (0..<4000).count {
            guard case .publications = partition.state.read(RoomName("\($0)"), from: 1, limit: 1, maxBytes: .max)
            else { return false }
            return true
        }
        #expect((1000..<1600).contains(cached))
    }
}
