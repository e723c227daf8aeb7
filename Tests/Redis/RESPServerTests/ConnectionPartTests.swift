import Hubs
import Keys
import Primitives
import Testing

@testable import RESPServer

/// Unit tests for the parts of a connection other than its pipeline.
@Suite struct ConnectionPartTests {
    private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    @Test("Subscriptions keep their order, and channels and patterns count together")
    func subscriptions() {
        var subscriptions = Subscriptions()
        let wanted: [(Subscriptions.Kind, String)] = [
            (.channel, "b"), (.pattern, "b"), (.shard, "b"), (.channel, "a"), (.channel, "b"), (.channel, "c"),
        ]
        #expect(wanted.map { subscriptions.insert($0, bytes($1)) } == [true, true, true, true, false, true])
        #expect(subscriptions.names(of: .channel) == ["b", "a", "c"].map(bytes))
        #expect(subscriptions.acknowledgedCount(of: .pattern) == 4 && subscriptions.acknowledgedCount(of: .shard) == 1)
        #expect(wanted.map { subscriptions.remove($0, bytes($1)) } == [true, true, true, true, false, true])
        #expect(subscriptions.isEmpty)
    }

    @Test("Acknowledgements follow the order of the names, with one broker request per new name")
    func acknowledgements() {
        let (a, b, known) = (bytes("a"), bytes("b"), bytes("known"))
        let command = Acknowledgements(.channel, [a, known, b, a], first: 10) { $0 != known }
        #expect(command.next() == .ask([.init(number: 10, name: a), .init(number: 12, name: b)]))
        #expect(command.answer(12, error: "ERR no") && !command.answer(9) && !command.answer(14))
        #expect(command.next() == .wait && command.unconfirmed == [a])
        command.answer(10)
        let steps = (0..<5).map { _ in command.next() }
        #expect(steps == [.acknowledge(a), .acknowledge(known), .refuse("ERR no"), .acknowledge(a), .finish])
    }

    @Test("The broker is asked for a window of channels at a time, but for all patterns at once")
    func window() {
        let names = (0..<1000).map { bytes("\($0)") }
        for (kind, count) in [(Subscriptions.Kind.channel, Acknowledgements.window), (.pattern, 1000)] {
            let command = Acknowledgements(kind, names, first: 1) { _ in true }
            _ = command.next()
            #expect(command.unconfirmed.count == count)
        }
    }

    @Test("A query completes when all partitions have answered; only a single-partition one can be refused")
    func queries() {
        var replies: [[UInt8]] = []
        let lenient = KeyQuery(first: 5, count: 2, isLenient: true) { replies = $0 }
        #expect(lenient.answer(4, .success(.replied([4]))) == .incomplete)
        #expect(lenient.answer(6, .success(.replied([6]))) == .incomplete)
        #expect(lenient.answer(5, .failure(.timeout)) == .complete)
        lenient.finish()
        #expect(replies == [[], [6]])
        let strict = [1, 2].map { KeyQuery(first: 1, count: $0, isLenient: false) { _ in } }
        #expect(strict.map { $0.answer(1, .failure(.busy)) } == [.refused(.busy), .unknown])
    }

    @Test("A transaction is refused if a long command has not arrived, even if a later one does")
    func longCommands() {
        let long = TransactionQueue.Substitute(arguments: [])
        var transaction = Transaction()
        transaction.refuse()
        transaction.open()
        transaction.beginLongCommand()
        transaction.addLong(0, [], long)
        #expect(!transaction.isRefused)
        transaction.beginLongCommand()
        transaction.beginLongCommand()
        transaction.addLong(0, [], long)
        #expect(transaction.isRefused && transaction.queue.count == 2)
        transaction.end()
        #expect(!transaction.isOpen && !transaction.isRefused)
    }

    @Test("A client is slow after some time above the soft limit; replies only count once it stops reading")
    func slowReaders() {
        func at(_ seconds: UInt64) -> Instant { .zero + .seconds(seconds) }
        var output = ClientOutput()
        let soft = RESPSettings.OutputLimit(hard: 0, soft: 100, seconds: 10)
        let sweeps: [(Int, UInt64)] = [(101, 0), (100, 5), (101, 6), (101, 15), (101, 16)]
        let verdicts = sweeps.map { output.exceeds(soft, waiting: $0, isListener: true, at: at($1)) }
        #expect(verdicts == [false, false, false, false, true])

        let hard = RESPSettings.OutputLimit(hard: 100, soft: 0, seconds: 0)
        output.noteUnread(500, at: at(20))
        #expect([79, 80].map { output.exceeds(hard, waiting: 500, isListener: false, at: at($0)) } == [false, true])
        output.noteUnread(400, at: at(80))
        var isOver: [Bool] = []
        for (size, isWritable) in [(100, false), (1, false), (0, true)] {
            output.countPush(size)
            output.setWritable(isWritable)
            isOver.append(output.exceeds(hard, waiting: 400, isListener: false, at: at(81)))
        }
        #expect(isOver == [false, true, false], "it reads again, but pushes count until it has caught up")
    }

    @Test("The shortcut for commands with one key finds the key that their specification names")
    func oneKey() {
        let table = CommandRegistry.all
        let rows = table.rows.indices.filter { table.rows[$0].hasOneKey }
        #expect(rows.contains { table.commands[$0].name == "get" })
        for row in rows {
            let command = table.commands[row]
            let words = [command.name, "key", "STORE", "other"] + Array(repeating: "1", count: 10)
            for count in 1...words.count where table.rows[row].accepts(argumentCount: count) {
                let keys = command.keyPositions(words.prefix(count).map(bytes))
                #expect(keys?.map(\.index) == [1], "\(command.name)")
            }
        }
    }

    @Test("Held messages may reach the hard limit and count as output; catching up restarts the soft limit's time")
    func heldOutput() {
        let limit = RESPSettings.OutputLimit(hard: 3, soft: 1, seconds: 1)
        var output = ClientOutput()
        output.beginHolding()
        let fits = output.hold([1, 2, 3], limit)
        var isOver: [Bool] = [0, 1].map { output.exceeds(limit, waiting: $0, isListener: true, at: .zero) }
        output.setWritable(true)
        isOver.append(output.exceeds(limit, waiting: 0, isListener: true, at: .distantFuture))
        isOver.append(!output.hold([4], limit))
        #expect(fits && isOver == [false, true, false, true])
    }

    @Test("A client may track 16,384 prefixes in all, and have a MiB of invalidations held at a time")
    func trackingLimits() {
        var tracking = Tracking()
        tracking.turnOn(Tracking.Options(prefixes: [[2]]))
        for (count, error) in [(16_383, "ERR Prefix"), (16_384, "ERR too many prefixes")] {
            let options = Tracking.Options(prefixes: [[UInt8]](repeating: [1], count: count))
            #expect(tracking.refusal(of: options, isBoth: false)?.hasPrefix(error) == true)
        }
        var held = HeldInvalidations()
        for excess in [0, 0, 1, 0] {
            held.add(.keys([[UInt8](repeating: 1, count: 1_048_480 + excess)]), behind: 1)  // 96 bytes of overhead
            let isCollapsed = held.next(answered: 1) == .everything
            #expect(isCollapsed == (excess > 0))
        }
    }

    @Test("At most 128 kinds of errors are counted, and CONFIG RESETSTAT clears traffic and rejections")
    func errorCounts() {
        var metrics = RESPMetrics()
        for number in 0..<258 { metrics.countError(bytes("-E\(number % 129) text")) }
        #expect(metrics.errors.count == 128 && metrics.errors["E0"] == 2)
        #expect(metrics.errorsTotal >= 256)
        metrics.rejectedConnections = 1
        metrics.bytesIn = 1
        metrics.bytesOut = 1
        metrics.bigReplies = 1
        metrics.reset()
        #expect("\(metrics)" == "\(RESPMetrics())")
    }

    @Test("INFO sums the figures of key partitions, except the memory limit and the scripts that they share")
    func totals() {
        let numbers: String = (1...59).map { ":\($0)\r\n" }.joined()
        var sum = KeyspaceTotals()
        for _ in 0..<2 { sum.add(bytes("*59\r\n" + numbers)) }
        let first: [Int64] = [sum.hits, sum.misses, sum.expired, sum.evicted, sum.maxMemory, sum.memory]
        let last: [Int64] = [sum.databases[15].expires, sum.expiredFields, sum.scripts, sum.volatileHashes[15]]
        #expect(first == [2, 4, 6, 8, 7, 18])
        #expect(last == [82, 84, 43, 118])
        #expect(CommandContext.human(1023) == "1023B" && CommandContext.human(1024) == "1.00K")
    }

    @Test("ACL LOG merges a refusal with one of the last ten entries only", arguments: zip([UInt8(10), 11], [2, 1]))
    func accessLog(keys: UInt8, count: Int) {
        var log = AccessLog()
        for key in 0...keys {
            log.add(.init(reason: .key, context: .lua, object: [key % keys], user: [], client: "", time: 0), limit: 11)
        }
        #expect(log.entries.first?.count == count && log.entries.count == Int(keys))
    }
}
