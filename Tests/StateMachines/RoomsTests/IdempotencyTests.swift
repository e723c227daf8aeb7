import Primitives
import Testing

@testable import Rooms

extension Partition {
    /// Each of the keys in these tests counts as 65 bytes.
    fileprivate init(keys: Int) throws {
        try self.init(level: FeatureLevel.idempotencyMemory, limits: RoomLimits(keyWindow: 1000))
        try entry { $0.idempotencyLimit(keys * 65) }
    }

    /// Says what became of the command.
    fileprivate mutating func verdict(_ command: [UInt8]) throws -> String {
        let before = effects.count
        _ = try send(command)
        guard case .published(_, _, _, let outcome, _) = effects[before] else { return "no answer" }
        return String("\(outcome)".prefix { $0 != "(" })
    }
}

@Suite struct IdempotencyTests {
    private let ann = UserKey(user: [1])

    private func publish(_ key: String, in room: String = "a", by user: UserKey = .backend) -> [UInt8] {
        let body = MessageBody(payload: ArraySlice(key.utf8)).encoded()[...]
        return PublishCommand(
            room: RoomName(room),
            idempotencyKey: Array(key.utf8)[...],
            body: body,
            author: .init(user)
        )
        .encoded()
    }

    private func schedule(_ key: String) -> [UInt8] {
        var message = ScheduledMessage(id: [1], due: 0, idempotencyKey: Array(key.utf8), body: [1])
        message.author = Author(.backend)
        return RoomOperation.schedule(RoomName("a"), message, delay: 60_000).encoded()
    }

    private func stream(_ action: StreamCommand.Action, _ keys: [String] = []) -> [UInt8] {
        var command = StreamCommand(action, by: Author(.backend))
        command.messages = keys.map { MessageBody(payload: ArraySlice($0.utf8)).encoded()[...] }
        command.keys = keys.map { Array($0.utf8)[...] }
        return RoomOperation.stream(RoomName("s"), command).encoded()
    }

    @Test(arguments: [(6, "appended"), (7, "duplicate")] as [(UInt16, String)])
    func `a busy room knows a key for its whole window, except in the log of an earlier level`(
        level: UInt16,
        retry: String
    ) throws {
        var partition = try Partition(level: level, limits: RoomLimits(keysPerRoom: 100))
        for number in 0...100 { _ = try partition.send(publish("\(number)")) }
        try partition.restart()
        partition.now += RoomLimits().keyWindow
        #expect(try partition.verdict(publish("1")) == "duplicate")
        #expect(try partition.verdict(publish("0")) == retry)
    }

    @Test func `a full partition refuses only new keys, and only until old ones expire`() throws {
        var partition = try Partition(keys: 2)
        _ = try partition.send(publish("1"))
        _ = try partition.send(publish("2", in: "b"))
        try partition.restart()
        let commands = [
            publish("3"), publish("3", in: "c"), schedule("3"), stream(.appendOrCreate, ["3"]),
            publish("1"), publish(""), schedule(""), publish("3", by: ann),
        ]
        let refusals = Array(repeating: "idempotencyFull", count: 4)
        let verdicts = try commands.map { try partition.verdict($0) }
        #expect(verdicts == refusals + ["duplicate", "appended", "scheduled", "appended"])
        #expect(try partition.read("a", from: 1).map(\.1) == ["1", "", "3"])
        #expect(partition.state.isFullOfKeys)
        partition.now += 1001
        #expect(try partition.verdict(publish("3")) == "appended")
        partition.now += 1001
        try partition.entry { $0.housekeeping() }
        #expect(partition.state.idempotencyBytes == 0)
    }

    @Test func `the keys of streams and of scheduled messages count, and a deleted stream gives its own back`() throws {
        var partition = try Partition(keys: 3)
        let commands = [
            stream(.appendOrCreate, ["1", "2"]), schedule("3"), publish("4"), schedule("3"),
            stream(.append, ["1", "2"]), stream(.append, ["1", "5"]), stream(.delete), publish("4"),
        ]
        let verdicts = try commands.map { try partition.verdict($0) }
        let full = "idempotencyFull"
        #expect(verdicts == ["stream", "scheduled", full, "scheduled", "stream", full, "stream", "appended"])
        try partition.restart()
    }

    @Test(arguments: [false, true])
    func `a refused row of an outbox is not overtaken, and succeeds later`(isScheduled: Bool) throws {
        var partition = try Partition(keys: 1)
        _ = try partition.send(publish("1"))
        _ = try partition.send(OutboxStamp(outbox: 1, claim: 1, batch: 0, floor: 0, .claim).encoded())
        func verdicts(batch: UInt64) throws -> [String] {
            try zip(1..., [isScheduled ? schedule("2") : publish("2"), publish("")]).map { (row: Int64, command) in
                let receipt = OutboxReceipt(id: row, digest: [UInt8](repeating: 0, count: 16), step: 1)
                let stamp = OutboxStamp(
                    outbox: 1,
                    claim: 1,
                    batch: batch,
                    floor: 1,
                    .step(number: UInt64(row), receipt)
                )
                return try partition.verdict(stamp.encoded(before: command))
            }
        }
        #expect(try verdicts(batch: 1) == ["idempotencyFull", "deferred"])
        partition.now += 1001
        #expect(try verdicts(batch: 2) == [isScheduled ? "scheduled" : "appended", "appended"])
    }

    @Test func `the queue of keys agrees with a list while it grows and shrinks`() {
        var random = Xoshiro256(seed: 1)
        var keys = IdempotencyKeys()
        var added: [IdempotencyKeys.Key] = []
        var first = 0
        for (adding, keeping) in [(3, 1), (9000, 8000), (100, 1500), (0, 700), (2000, 30), (0, 0), (2048, 0), (5, 5)] {
            for _ in 0..<adding {
                let number = UInt64(added.count)
                let bytes = Array(repeating: 0, count: Int(random.below(20))) + Array("\(number / 2)".utf8)
                added.append(
                    .init(user: UserKey(rawValue: number % 2), bytes: bytes[...], time: number, answer: number)
                )
                keys.append(added[added.count - 1], hashSeed: random.next())
            }
            first = added.count - keeping
            keys.expire(now: UInt64(first) + 10, window: 10, countMax: .max)
            let known = added.compactMap { keys.answer(to: $0.bytes, of: $0.user) }
            var listed: [UInt64] = []
            keys.forEach { listed.append($0.answer) }
            let isRight = known == added[first...].map(\.answer) && listed == known
            #expect(isRight, "after keeping \(keeping)")
            #expect(keys.byteCount == added[first...].reduce(0) { $0 + $1.bytes.count + 64 })
        }
    }
}
