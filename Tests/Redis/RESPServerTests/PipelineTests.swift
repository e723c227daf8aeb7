import Hubs
import Keys
import Primitives
import Testing

@testable import RESPServer

/// Drives a pipeline as a connection does, and records the resulting actions.
private struct Driver {
    struct Request: Equatable {
        var number: UInt64
        var commands: [String]
        var bypassesLog = false
    }

    var pipeline = CommandPipeline()
    var budget: FlightBudget
    private(set) var sent: [Request] = []
    private(set) var timesQueued = 0

    init(_ change: (inout RESPSettings) -> Void = { _ in }) {
        var settings = RESPSettings()
        change(&settings)
        budget = FlightBudget(settings, shards: 1)
    }

    static func names(_ batch: Batch) -> [String] { batch.calls.map { String(decoding: $0[0], as: UTF8.self) } }

    /// Offers a command of one word, which writes unless it begins with "get". Returns false if it is held back.
    mutating func offer(_ name: String, partition: Int = 0, ticket: UInt64 = 0) -> Bool {
        Array(name.utf8).withUnsafeBytes { input in
            let ranges = UnsafeMutableBufferPointer<Range<Int>>.allocate(capacity: 1)
            defer { ranges.deallocate() }
            ranges.initialize(repeating: 0..<input.count)
            let command = ParsedCommand(row: 7, input: input, ranges: UnsafeBufferPointer(ranges))
            guard pipeline.takesCommands, pipeline.admitKeys() else { return holdBack() }
            if ticket != 0 || partition != pipeline.partition, !offerAlone() { return false }
            if pipeline.isGathering, pipeline.isBatchFull(for: command, budget) {
                send()
                guard pipeline.admitBatch() else { return holdBack() }
            }
            if !pipeline.isGathering {
                pipeline.beginBatch(partition: partition, KeyBatch.Head(isRESP3: false, ticket: ticket), capacity: 0)
            }
            pipeline.gather(command, database: 0, writes: !name.hasPrefix("get"))
            return true
        }
    }

    /// Offers the commands of one packet, and returns how many were taken.
    @discardableResult
    mutating func receive(_ names: String...) -> Int {
        defer { send() }
        return names.prefix { offer($0) }.count
    }

    mutating func offerAlone() -> Bool {
        send()
        return pipeline.admitAlone() || holdBack()
    }

    mutating func publish(bytes: Int = 0, holdsMessages: Bool = false) -> Bool {
        if pipeline.isPublishing {
            guard pipeline.admitPublish(holdsMessages: holdsMessages, budget) else { return holdBack() }
        } else if !offerAlone() {
            return false
        }
        pipeline.launchPublish(PendingPublish(row: Int(pipeline.nextRequest)), bytes: bytes, answer: nil, &budget)
        return true
    }

    private mutating func holdBack() -> Bool {
        _ = pipeline.holdBack()
        return false
    }

    mutating func resumes() -> Bool { pipeline.resume(budget) }

    mutating func send() {
        switch pipeline.depart(budget, at: .zero) {
        case .stay: break
        case .queueForCapacity: timesQueued += 1
        case .send(let batch, _):
            let (number, bypassesLog) = pipeline.launch(batch, &budget)
            sent.append(Request(number: number, commands: Driver.names(batch), bypassesLog: bypassesLog))
        }
    }

    /// Returns what has to be done after this answer.
    @discardableResult
    mutating func answer(_ request: UInt64, _ result: Result<KeyOutcome, RequestError> = .success(.replied([])))
        -> [String]
    {
        guard pipeline.answerBatch(request, result) else { return ["ignored"] }
        var actions: [String] = []
        while let outcome = pipeline.nextOutcome(&budget) {
            switch outcome {
            case .reply(let batch, _): actions += Driver.names(batch)
            case .refuse(let batch, _): actions += Driver.names(batch).map { "refuse " + $0 }
            case .transaction: return actions + ["transaction"]
            case .block: return actions + ["block"]
            case .close: return actions + ["close"]
            }
        }
        send()
        return actions
    }

    /// Returns the requests of the publishes that get their replies after this answer.
    @discardableResult
    mutating func answerPublish(_ request: UInt64) -> [Int] {
        guard pipeline.answerPublish(request, .success(0)) else { return [] }
        var rows: [Int] = []
        while let (command, _) = pipeline.nextPublish(&budget) { rows.append(command.row) }
        return rows
    }
}

@Suite struct PipelineTests {
    @Test("Replies to a long run of publishes leave together, in bursts of at most a quarter of the window")
    func bursts() {
        var driver = Driver { $0.publishesInFlight = 80 }
        for _ in 1...43 { _ = driver.publish() }
        _ = driver.pipeline.updateBursts(at: .zero)
        let replies = (1...43).map { driver.answerPublish($0) }.filter { !$0.isEmpty }
        #expect(replies == [Array(1...20), Array(21...40), [41], [42], [43]])
    }

    @Test("Commands from one packet form one batch, and replies follow the order of the batches")
    func order() {
        var driver = Driver()
        driver.receive("set1", "get1")
        driver.receive("set2")
        #expect(driver.sent == [.init(number: 1, commands: ["set1", "get1"]), .init(number: 2, commands: ["set2"])])
        #expect(driver.answer(2) == [])
        #expect(driver.answer(1) == ["set1", "get1", "set2"])
        #expect(driver.answer(1) == ["ignored"])
        #expect(driver.pipeline.isIdle)
        #expect(driver.budget.bytes == 0)
    }

    @Test("A read bypasses the log when alone, uses it after a write, and then bypasses it again")
    func reads() {
        var driver = Driver()
        driver.receive("get1")
        #expect(driver.receive("set1") == 0)
        #expect(driver.resumes() == false)
        driver.answer(1)
        #expect(driver.resumes() == true)
        driver.receive("set1")
        driver.receive("get2")
        driver.answer(2)
        driver.receive("get3")
        #expect(driver.sent.count == 3, "only a read is in the log")
        driver.answer(3)
        #expect(driver.sent.map(\.bypassesLog) == [true, false, false, true])
    }

    @Test("At the limit of batches in flight, commands accumulate; once that batch is full, input waits")
    func gathering() {
        var driver = Driver { ($0.batchesInFlight, $0.batchCommands) = (2, 3) }
        for name in ["a", "b", "c", "d"] { driver.receive(name) }
        #expect(driver.receive("e", "f") == 1)
        #expect(driver.resumes() == false)
        driver.answer(1)
        #expect(driver.sent.map(\.commands) == [["a"], ["b"], ["c", "d", "e"]])
        #expect(driver.resumes() == true)
    }

    @Test("Another partition, a publish and a command of the shard wait for all answers", arguments: 0..<3)
    func otherKinds(kind: Int) {
        var driver = Driver()
        driver.receive("a")
        driver.receive("b")
        let isTaken = kind == 0 ? driver.offer("c", partition: 1) : kind == 1 ? driver.publish() : driver.offerAlone()
        #expect(!isTaken)
        driver.answer(1)
        #expect(driver.resumes() == false)
        driver.answer(2)
        #expect(driver.resumes() == true)
    }

    @Test(
        "A write with an unknown outcome closes the connection; other failures refuse the commands",
        arguments: [
            ("set", Result<KeyOutcome, RequestError>.failure(.timeout), "close"), ("set", .success(.unknown), "close"),
            ("set", .failure(.noQuorum), "refuse set"), ("get", .failure(.timeout), "refuse get"),
            ("get", .success(.unknown), "refuse get"),
        ]
    )
    func failures(name: String, result: Result<KeyOutcome, RequestError>, action: String) {
        var driver = Driver()
        driver.receive(name)
        #expect(driver.answer(1, result) == [action])
    }

    @Test("A transaction continues with its replies, and is not retried if they are lost")
    func transactions() {
        for (outcome, action) in [(KeyOutcome.replied([]), "transaction"), (.unknown, "close")] {
            var driver = Driver()
            driver.receive("get")
            driver.pipeline.awaitTransaction(TransactionQueue())
            #expect(!driver.pipeline.takesCommands)
            #expect(driver.pipeline.query == nil)
            #expect(driver.answer(1, .success(outcome)) == [action])
            #expect(driver.pipeline.isIdle == (action == "transaction"))
        }
    }

    @Test(
        "A blocked command gets its reply even if it overtakes the notification that it has blocked",
        arguments: [false, true]
    )
    func blocking(isEarly: Bool) {
        var driver = Driver()
        _ = driver.offer("pop", ticket: 9)
        driver.send()
        #expect(driver.pipeline.owesReply)
        #expect(!driver.pipeline.takesCommands)
        driver.pipeline.serve(ticket: 8, [0])
        if isEarly { driver.pipeline.serve(ticket: 9, [1]) }
        #expect(driver.pipeline.takeServed() == nil)
        #expect(driver.answer(1, .success(.waits([]))) == ["block"])
        #expect(driver.pipeline.isBlocked)
        #expect(!driver.pipeline.owesReply)
        if !isEarly {
            #expect(driver.pipeline.takeServed() == nil)
            driver.pipeline.serve(ticket: 9, [1])
        }
        #expect(driver.pipeline.takeServed() == .reply([1], row: 7, ticket: 9))
        #expect(driver.pipeline.isIdle)
        #expect(driver.pipeline.ticket == nil)
    }

    @Test("A write queues once for the shard's capacity, but a lone read does not wait")
    func capacity() {
        var driver = Driver { $0.nodeBytesInFlight = 2000 }
        driver.budget.spend(1500)
        driver.receive("get")
        driver.answer(1)
        driver.receive("a")
        driver.receive("b")
        #expect(driver.sent.count == 1)
        #expect(driver.timesQueued == 1)
        #expect(driver.pipeline.neededCapacity > Batch.overhead)
        driver.budget.refund(1500)
        driver.pipeline.onCapacityAvailable()
        driver.send()
        #expect(driver.sent.last?.commands == ["a", "b"])
    }

    @Test("Nothing overtakes a waiting batch while the connection is still queued for an earlier one")
    func stillQueued() {
        var driver = Driver { $0.nodeBytesInFlight = 2000 }
        driver.budget.spend(1500)
        driver.receive("a")
        // Another connection's larger batch blocks the queue, while new input causes this one to be sent.
        driver.budget.refund(1500)
        driver.receive("b")
        #expect(driver.answer(1) == ["a", "b"])
        driver.budget.spend(1500)
        driver.receive("c")
        #expect(driver.offerAlone() == false)
        #expect(driver.timesQueued == 1)
    }

    @Test("A command that may block stays alone in its batch while waiting for capacity")
    func blockerWithoutCapacity() {
        var driver = Driver { $0.nodeBytesInFlight = 2000 }
        driver.budget.spend(1500)
        _ = driver.offer("pop", ticket: 9)
        driver.send()
        #expect(driver.receive("get") == 0)
        driver.budget.refund(1500)
        #expect(driver.receive("get") == 0)
        #expect(driver.sent.map(\.commands) == [["pop"]])
    }

    @Test("Publishes are pipelined up to the limit, and reading resumes at half of it")
    func publishes() {
        var driver = Driver { $0.publishesInFlight = 4 }
        #expect((0..<5).map { _ in driver.publish() } == [true, true, true, true, false])
        #expect(driver.answerPublish(1) == [1])
        #expect(driver.answerPublish(3) == [])
        #expect(driver.resumes() == false)
        #expect(driver.answerPublish(2) == [2, 3])
        #expect(driver.resumes() == true)
        #expect(driver.publish(holdsMessages: true) == false, "its messages would be held back forever")
        #expect(driver.resumes() == false)
        driver.answerPublish(4)
        #expect(driver.resumes() == true)
    }

    @Test("Invalidations follow the newest batch, even one that has not been sent")
    func invalidations() {
        var driver = Driver()
        #expect(driver.pipeline.newestBatch == nil)
        #expect(driver.pipeline.answeredBatches == .max)
        driver.receive("a")
        _ = driver.offer("b")
        #expect(driver.pipeline.newestBatch == 2)
        #expect(driver.pipeline.answeredBatches == 0)
        driver.answer(1)
        #expect(driver.pipeline.newestBatch == 2)
        #expect(driver.pipeline.answeredBatches == 1)
    }

    @Test("A closed pipeline refunds its budget, ignores answers, and waits for nothing")
    func closing() {
        var driver = Driver()
        driver.receive("a")
        _ = driver.pipeline.launchPart(bytes: 100, &driver.budget)
        driver.pipeline.close(&driver.budget)
        #expect(driver.budget.bytes == 0)
        #expect(driver.answer(1) == ["ignored"])
        driver.pipeline.wait(for: .shards)
        driver.pipeline.endWait()
        #expect(driver.pipeline.awaited == nil)
        #expect(!driver.pipeline.takesCommands)
    }

    @Test(
        "Every command is answered once and in order, however input, answers and capacity interleave",
        arguments: 1...30
    )
    func anyOrder(seed: UInt64) {
        var chance = Xoshiro256(seed: seed)
        var driver = Driver { ($0.batchesInFlight, $0.batchCommands, $0.nodeBytesInFlight) = (3, 4, 5000) }
        let commands = (0..<200).map { number in
            (
                name: ["get", "get", "set", "set", "set", "ping"][Int(chance.below(6))] + "\(number)",
                partition: chance.below(10) == 0 ? 1 : 0
            )
        }
        let partitions = Dictionary(uniqueKeysWithValues: commands.map { ($0.name, $0.partition) })
        var input = commands[...]
        var replies: [String] = []
        var answered: Set<UInt64> = []
        var others = 0
        var timesServed = 0
        for _ in 0..<20_000 where replies.count < commands.count {
            let open = driver.sent.filter { !answered.contains($0.number) }
            #expect(open.count <= 3)
            #expect((open.count < 2 || !open.contains(where: \.bypassesLog)))
            #expect(Set(open.flatMap(\.commands).map { partitions[$0] }).count <= 1)
            switch chance.below(6) {
            case 0, 1, 2:
                guard !driver.pipeline.isHoldingBack || driver.resumes() else { continue }
                for command in input.prefix(Int(chance.below(6))) {
                    let isPing = command.name.hasPrefix("ping")
                    guard isPing ? driver.offerAlone() : driver.offer(command.name, partition: command.partition)
                    else { break }
                    if isPing { replies.append(command.name) }
                    input.removeFirst()
                }
                driver.send()
            case 3:
                guard !open.isEmpty else { continue }
                let number = open[Int(chance.below(UInt64(open.count)))].number
                answered.insert(number)
                replies += driver.answer(number)
            case 4:
                driver.budget.refund(others)
                others = chance.below(2) == 0 ? 4500 : 0
                driver.budget.spend(others)
            default:
                guard timesServed < driver.timesQueued, driver.budget.allows(driver.pipeline.neededCapacity) else {
                    continue
                }
                timesServed += 1
                driver.pipeline.onCapacityAvailable()
                driver.send()
            }
        }
        #expect(replies == commands.map(\.name))
        #expect(driver.budget.bytes == others)
    }

    @Test("A batch, a connection and a shard each have a limit in bytes")
    func byteLimits() {
        var driver = Driver { ($0.batchBytes, $0.bytesInFlight) = (1, 2 * Batch.overhead) }
        driver.receive("a", "b", "c")
        #expect(driver.sent.map(\.commands) == [["a"], ["b"]])
        for isShared in [false, true] {
            driver = Driver { if isShared { $0.nodeBytesInFlight = 1024 } else { $0.bytesInFlight = 1024 } }
            let taken = (0..<3).map { _ in driver.publish() }
            #expect(taken == [true, true, false])
        }
        var budget = FlightBudget(RESPSettings(), shards: 12)
        budget.spend(1)
        let share = 1 << 20
        #expect(budget.allows(share - 1))
        #expect(!budget.allows(share))
    }
}
