import Testing

@testable import RedisImport

@Suite("The keys that an export has yet to copy") struct ChangedKeysTests {
    @Test("a key is copied once however often it changes, in the order of the first changes")
    func order() {
        var changed = ChangedKeys()
        for (time, key) in [[1], [2], [1]].enumerated() { changed.add(key.map { UInt8($0) }, at: Double(time)) }
        #expect(changed.lag(at: 5) == 5)
        #expect(changed.take(at: 5) == [[1], [2]])
        #expect(changed.count == 0 && changed.lag(at: 6) == 0)
    }

    @Test("a large key rests for four times the duration of its copy, while others are copied")
    func largeKey() {
        var changed = ChangedKeys()
        changed.noteCopied([[1]: 8 << 20, [2]: 10], from: 0, to: 1)
        changed.add([1], at: 1)
        changed.add([2], at: 2)
        #expect(changed.take(at: 4.9) == [[2]])
        #expect(changed.lag(at: 5) == 4)
        #expect(changed.take(at: 5) == [[1]])
    }
}
