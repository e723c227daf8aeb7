import Primitives
import Testing

@testable import RESPServer

private func key(_ text: String) -> [UInt8] { Array(text.utf8) }

private func notice(_ client: UInt64, _ keys: String...) -> TrackingTable.Notice {
    TrackingTable.Notice(client: client, keys: keys.map(key))
}

@Suite("The tracking table")
struct TrackingTableTests {
    @Test("A client is notified once per read, and not after it has left")
    func reads() {
        var table = TrackingTable()
        for client: UInt64 in 1...3 {
            table.begin(client)
            table.remember(key("a"), for: client)
        }
        table.remember(key("b"), for: 2)
        table.end(3)
        #expect(table.keyCount == 2 && table.itemCount == 4)
        #expect(table.change([key("a"), key("x")]) == [notice(1, "a"), notice(2, "a")])
        #expect(table.change([key("a")]) == [])
        table.remember(key("a"), for: 1)
        #expect(table.change([key("b"), key("a")]) == [notice(2, "b"), notice(1, "a")])
        #expect(table.keyCount == 0 && table.itemCount == 0)
    }

    @Test("A NOLOOP client that changes a key is still notified of the next change by another client")
    func noLoop() {
        var table = TrackingTable()
        for client: UInt64 in 1...2 {
            table.begin(client)
            for name in ["a", "evicted"] { table.remember(key(name), for: client) }
        }
        let author = TrackingTable.Author(client: 1, keys: [key("a")])
        let first = table.change([key("a"), key("evicted")], by: author)
        #expect(first == [notice(2, "a"), notice(1, "evicted"), notice(2, "evicted")])
        #expect(table.keyCount == 1 && table.itemCount == 1)
        #expect(table.change([key("a")]) == [notice(1, "a")])
    }

    @Test("With prefixes, a client is notified of every matching change, in one message per prefix")
    func prefixes() {
        var table = TrackingTable()
        table.begin(1, prefixes: [key("a:"), key("b")])
        table.begin(2, prefixes: [[]])
        let changed = ["b2", "a:1", "a", "b1", "b2"].map(key)
        let all = notice(2, "a", "a:1", "b1", "b2")
        for _ in 1...2 { #expect(table.change(changed) == [all, notice(1, "a:1"), notice(1, "b1", "b2")]) }
        let author = TrackingTable.Author(client: 1, keys: [key("b1"), key("a:1")])
        #expect(table.change(changed, by: author) == [all, notice(1, "b2")])
        table.end(2)
        #expect(table.prefixCount == 2)
        #expect(table.change([key("a"), key("a:")]) == [notice(1, "a:")])
    }

    @Test("Past the limit, the oldest keys are evicted and invalidated")
    func limit() {
        var table = TrackingTable()
        table.begin(1)
        for number in 1...5 { table.remember(key("\(number)"), for: 1) }
        _ = table.change([key("2")])
        table.remember(key("2"), for: 1)
        #expect(table.trim(to: 0) == [] && table.trim(to: 5) == [])
        #expect(table.trim(to: 2) == [notice(1, "1"), notice(1, "3"), notice(1, "4")])
        #expect(table.keyCount == 2)
        // Long names count for more.
        table.remember([UInt8](repeating: 120, count: 10_000), for: 1)
        #expect(table.trim(to: 5).count == 3 && table.keyCount == 0)
        // So do keys that many clients have read.
        for client in 1...200 as ClosedRange<UInt64> {
            table.begin(client)
            table.remember(key("1"), for: client)
        }
        #expect(table.trim(to: 3) == [] && table.trim(to: 2).count == 200)
    }

    @Test("A flush clears the table and notifies every client")
    func everything() {
        var table = TrackingTable()
        table.begin(2)
        table.begin(1, prefixes: [key("a")])
        table.remember(key("b"), for: 2)
        #expect(table.changeEverything() == [1, 2])
        #expect(table.change([key("b")]) == [] && table.keyCount == 0)
        #expect(table.change([key("a")]) == [notice(1, "a")])
    }

    @Test("Random reads, changes and clients: no stale key stays cached", arguments: 1...20)
    func random(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var table = TrackingTable()
        var copies: [UInt64: Set<[UInt8]>] = [:]
        func take(_ notices: [TrackingTable.Notice]) {
            for notice in notices {
                #expect(copies[notice.client] != nil, "the client has left")
                copies[notice.client]?.subtract(notice.keys)
            }
        }
        for _ in 0..<2000 {
            let client = 1 + random.below(6)
            let name = key("\(random.below(30))")
            switch random.below(20) {
            case 0:
                table.end(client)
                copies[client] = nil
            case 1:
                for client in table.changeEverything() { copies[client] = [] }
                #expect(copies.values.allSatisfy { $0.isEmpty })
            case 2...12:
                if copies[client] == nil {
                    table.begin(client)
                    copies[client] = []
                }
                table.remember(name, for: client)
                copies[client]!.insert(name)
                take(table.trim(to: 20))
                #expect(table.keyCount <= 20)
            case 13...15 where copies[client] != nil:
                take(table.change([name], by: TrackingTable.Author(client: client, keys: [name])))
                for (other, kept) in copies where other != client { #expect(!kept.contains(name)) }
            default:
                take(table.change([name]))
                for kept in copies.values { #expect(!kept.contains(name)) }
            }
        }
    }

    @Test("Invalidations wait for earlier replies; too many collapse into a full invalidation")
    func held() {
        var held = HeldInvalidations()
        held.add(.keys([key("a")]), behind: 5)
        held.add(.keys([key("b")]), behind: 6)
        #expect(held.next(answered: 4) == nil)
        #expect(held.next(answered: 5) == .keys([key("a")]))
        #expect(held.next(answered: 5) == nil)
        for number in 0..<20_000 { held.add(.keys([key("\(number)")]), behind: 7) }
        #expect(held.next(answered: 6) == nil)
        #expect(held.next(answered: 7) == .everything)
        while let next = held.next(answered: 7) { #expect(next != .everything) }
        held.add(.everything, behind: 8)
        held.add(.keys([key("c")]), behind: 8)
        held.add(.everything, behind: 9)
        #expect(held.next(answered: 8) == .everything, "what comes later does not delay it")
        #expect(held.next(answered: 9) == .everything)
        #expect(held.isEmpty)
    }
}
