import Primitives
import TestKit
import Testing

@testable import Keys

@Suite struct ObjectTableTests {
    private struct Model: Equatable {
        var value: String
        var version: UInt64
        var expiresAt: Int64 = 0
    }

    /// Short and long keys, some of which begin alike.
    private func key(_ number: UInt64) -> [UInt8] {
        let name = Array("key:\(number % 400)".utf8)
        return name + [UInt8](repeating: UInt8(number % 7), count: Int(number % 11 == 0 ? 200 : number % 5 * 9))
    }

    private func value(_ random: inout Xoshiro256) -> Value {
        switch random.below(8) {
        case 0: return .integer(Int64(random.below(1000)))
        case 1:
            var list = ListValue(seed: 1)
            for _ in 0...random.below(4) { list.push([UInt8](repeating: 9, count: Int(random.below(150))), .head) }
            return list.wrapped
        case 2: return .string([UInt8](repeating: 7, count: Int(100 + random.below(60))))
        default: return .string((0..<random.below(40)).map { _ in UInt8(random.below(256)) })
        }
    }

    private func text(_ value: Value) -> String { "\(value.typeName) \(RedisDump.encode(value))" }

    private func check(_ table: ObjectTable, _ model: [[UInt8]: Model]) {
        #expect(table.count == model.count && Set(table.keys) == Set(model.keys))
        for (key, row) in model {
            guard let slot = table.find(key) else {
                Issue.record("\(key) is missing")
                continue
            }
            let value = table.value(at: slot)
            #expect(Model(value: text(value), version: table[slot].version, expiresAt: table[slot].expiresAt) == row)
            #expect(table.read(slot) { $0.valueBytes(at: $1, .current) } == MemoryCosts.current.value(value))
            let short = table.read(slot) { $0.string(at: $1).map { Array($0) } }
            #expect(short ?? value.stringBytes == value.stringBytes)
        }
    }

    @Test(
        "a database holds what a dictionary holds, whatever is done to it",
        arguments: 1...Effort.of(UInt64(1), thorough: 3)
    )
    func model(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var table = ObjectTable(seed: seed)
        var model: [[UInt8]: Model] = [:]
        var copies: [(ObjectTable, [[UInt8]: Model])] = []
        for step in 0..<6000 {
            let key = key(random.below(step / 1000 % 2 == 0 ? 1500 : 60))
            let version = UInt64(step) << 28
            let deadline = random.chance(1, in: 2) ? 0 : Int64(step + 1)
            switch (table.find(key), random.below(4)) {
            case (let slot?, 0):
                table.remove(at: slot)
                model[key] = nil
            case (let slot?, 1):
                var spare = PackedBytes.unused
                var taken = table.takeValue(at: slot, spare: &spare)
                #expect(text(taken) == model[key]?.value && table.isTaken(at: slot))
                taken = .string((taken.stringBytes ?? []) + [1, 2, 3])
                table.setValue(taken, at: slot)
                model[key]?.value = text(taken)
            case (let slot?, _):
                let value = value(&random)
                table.setValue(value, at: slot)
                table[slot].version = version
                table[slot].expiresAt = deadline
                model[key] = Model(value: text(value), version: version, expiresAt: deadline)
            case (nil, _):
                let value = value(&random)
                table.insert(key, value, Keyspace.Object(expiresAt: deadline, version: version, usedAt: 0))
                model[key] = Model(value: text(value), version: version, expiresAt: deadline)
            }
            if step % 500 == 0 {
                check(table, model)
                copies.append((table, model))
            }
        }
        for (table, model) in copies { check(table, model) }
    }

    @Test("a key with a short value takes 18 bytes of its chunk besides its own")
    func rowSize() { #expect(ObjectChunk.rowBytes == 18) }
}
