import Primitives
import Rooms
import Testing

private let room = RoomName("s")
private let (ann, bob) = (UserKey(user: [1]), UserKey(user: [2]))

extension Partition {
    fileprivate var stream: StreamStatus? { state.stream(of: room, at: now) }
    fileprivate var texts: [String] { get throws { try read("s", from: 1).map(\.1) } }

    @discardableResult
    fileprivate mutating func write(
        _ action: StreamCommand.Action,
        _ texts: [String] = [],
        by user: UserKey = ann,
        _ change: (inout StreamCommand) -> Void = { _ in }
    ) throws -> StreamReceipt.Verdict? {
        var command = StreamCommand(action, by: Author(user))
        command.messages = texts.map { MessageBody(payload: ArraySlice($0.utf8)).encoded()[...] }
        change(&command)
        let before = effects.count
        _ = try send(RoomOperation.stream(room, command).encoded())
        guard case .published(_, _, _, .stream(let receipt), _) = effects[before] else { return nil }
        return receipt.verdict
    }
}

@Suite struct DurableStreamTests {
    @Test("batches are read back from the log without the repeated ones, also after a restart and a sweep")
    func log() throws {
        var partition = try Partition(tail: 0)
        var expected: [String] = []
        for round in UInt64(0)..<4 {
            let texts = (0..<70).map { "\(round).\($0)" }
            let bodies = texts.map { MessageBody(payload: ArraySlice($0.utf8)).encoded()[...] }
            var command = StreamCommand(.appendOrCreate, by: Author(ann))
            (command.messages, command.producer) = (bodies, ProducerStamp(id: [1], epoch: 0, sequence: round))
            let batch = RoomOperation.stream(room, command).encoded()
            let single = PublishCommand(room: room, body: bodies[0]).encoded()
            // The relay repeats the batch, and then its producer does.
            let commands: [(UInt64, [UInt8])] = [(1, single), (2, batch), (2, batch), (3, batch), (4, single)]
            try partition.entry { entry in
                for (number, bytes) in commands {
                    let relay = RelayID(rawValue: 7)
                    entry.publish(relay: relay, sequence: 4 * round + number, acknowledgedBelow: 0, command: bytes[...])
                }
            }
            expected += [texts[0]] + texts + [texts[0]]
            try partition.restart()
        }
        for _ in 0..<2 {
            for from in [1, 65, 72, 73, 200, 288] {
                #expect(try partition.read("s", from: UInt64(from)).map(\.1) == Array(expected[(from - 1)...]))
            }
            try partition.sweep()
        }
    }

    @Test("a stream's creator can neither block nor remove the messages of others")
    func sharedRoom() throws {
        var partition = try Partition()
        try partition.write(.create, ["own"]) { $0.options.lifetime = .idle(seconds: 10) }
        var verdicts = try [bob, ann].map { user in try partition.write(.append, by: user) { $0.closes = true } }
        try partition.publish("s", ["other"])
        try partition.restart()
        partition.now += 60_000
        try partition.entry { $0.housekeeping() }
        verdicts += [try partition.write(.append, ["late"]), try partition.write(.delete)]
        #expect(try partition.texts == ["own", "other"] && partition.stream?.end == 1)
        verdicts += [try partition.write(.delete, by: .backend), try partition.write(.appendOrCreate, ["late"])]
        #expect(verdicts == [.forbidden, .applied, .closed, .forbidden, .applied, .notFound])
        #expect(try partition.texts.isEmpty)
    }

    @Test("use extends a time to live, and an expired stream does not take a later message with it")
    func expiry() throws {
        var partition = try Partition()
        try partition.write(.create, ["old"], by: .backend) { $0.options.lifetime = .idle(seconds: 10) }
        var verdicts: [StreamReceipt.Verdict?] = []
        for pause: UInt64 in [9000, 9000, 13_000] {
            partition.now += pause
            verdicts.append(try partition.write(.touch, by: .unknown))
        }
        #expect(verdicts == [.applied, .applied, .notFound])
        try partition.publish("s", ["new"])
        try partition.entry { $0.housekeeping() }
        #expect(try partition.texts == ["new"] && partition.stream == StreamStatus())
    }

    @Test("use does not extend a fixed expiry")
    func fixedExpiry() throws {
        var partition = try Partition()
        let end = partition.now + 10_000
        try partition.write(.create, ["old"]) { $0.options.lifetime = .until(end) }
        partition.now = end - 1
        #expect(try partition.write(.append, ["late"]) == .applied)
        partition.now = end
        #expect(try partition.write(.append, ["too late"]) == .notFound)
    }

    @Test("a repeated producer or writer sequence appends nothing, until the stream is deleted and created again")
    func sequences() throws {
        var partition = try Partition()
        let stamp = ProducerStamp(id: [1], epoch: 0, sequence: 0)
        for text in ["first", "second"] {
            try partition.write(.create)
            let verdicts = [
                try partition.write(.append, [text]) { ($0.producer, $0.writerSequence) = (stamp, [5]) },
                try partition.write(.append, [text]) { $0.producer = stamp },
                try partition.write(.append, [text]) { $0.writerSequence = [5] },
            ]
            #expect(verdicts == [.applied, .unchanged, .staleWriterSequence])
            #expect(try partition.texts == [text])
            try partition.write(.delete)
        }
    }

    @Test("an empty stream keeps its room for a day")
    func cleanup() throws {
        var partition = try Partition()
        try partition.write(.create)
        var deleted: [Int] = []
        for _ in 0..<2 {
            partition.now += 13 * 3_600_000
            deleted.append(try partition.end(["s"]))
        }
        #expect(deleted == [0, 1])
    }
}
