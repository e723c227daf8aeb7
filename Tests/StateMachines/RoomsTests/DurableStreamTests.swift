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
            command.messages = bodies
            command.producer = ProducerStamp(id: [1], epoch: 0, sequence: round)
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

    @Test func `a batch leaves out the messages with known keys, also when it is read from the log`() throws {
        var partition = try Partition(tail: 0)
        func write(_ action: StreamCommand.Action, _ texts: [String], by user: UserKey = ann, closes: Bool = false)
            throws -> StreamReceipt.Verdict?
        {
            try partition.write(action, texts, by: user) {
                $0.keys = texts.map { $0 == "-" ? [] : ArraySlice($0.utf8) }
                $0.closes = closes
            }
        }
        #expect(try write(.append, ["lost", "too"]) == .notFound)
        #expect(try write(.create, ["a", "b", "a"]) == .applied)
        #expect(try write(.append, ["b", "a"]) == .applied)
        #expect(try write(.append, ["a"], by: bob) == .applied)
        #expect(try write(.create, ["x", "y"]) == .unchanged)
        #expect(try write(.append, ["a", "-", "b", "c", "-", "c"], by: .backend) == .applied)
        #expect(try write(.append, ["c", "d"], by: .backend, closes: true) == .applied)
        let expected = ["a", "b", "a", "a", "-", "b", "c", "-", "d"]
        #expect(partition.stream?.end == UInt64(expected.count))
        try partition.restart()
        for _ in 0..<2 {
            for from in 1...expected.count {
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
        try partition.write(.create, ["new"])
        #expect(try partition.texts == ["new"])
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
        #expect(!partition.state.isVacant(room))
        for _ in 0..<2 {
            partition.now += 13 * 3_600_000
            deleted.append(try partition.end(["s"]))
        }
        #expect(deleted == [0, 1])
    }

    @Test("a producer learns of gaps and newer generations, and may repeat the write that closed the stream")
    func producers() throws {
        var partition = try Partition()
        try partition.write(.create)
        // The generation and the sequence, then the verdict, the producer's number and the stream's last offset.
        let steps: [(UInt64, UInt64, String)] = [
            (1, 3, "sequenceGap 0 0"), (1, 0, "applied 0 1"), (1, 1, "applied 1 2"), (1, 0, "unchanged 1 2"),
            (1, 5, "sequenceGap 2 2"), (2, 1, "generationWithoutStart 0 2"), (0, 0, "fenced 1 2"),
            (1, 2, "applied 2 3 closed"), (1, 2, "unchanged 2 3 closed"), (1, 5, "closed 0 3 closed"),
        ]
        for (epoch, sequence, expected) in steps {
            let (stamp, before) = (ProducerStamp(id: [1], epoch: epoch, sequence: sequence), partition.effects.count)
            try partition.write(.append, ["x"]) { ($0.producer, $0.closes) = (stamp, sequence == 2) }
            var seen = ""
            if case .published(_, _, _, .stream(let got), _) = partition.effects[before] {
                seen = "\(got.verdict) \(got.producerNumber) \(got.tail.offset)" + (got.isClosed ? " closed" : "")
            }
            #expect(seen == expected)
        }
    }

    @Test("a stream keeps the parameters of its content type, and takes writes with other ones")
    func parameters() throws {
        var partition = try Partition()
        try partition.write(.create) { $0.options.contentType = "text/plain; charset=utf-8" }
        try partition.restart()
        let verdicts = [
            try partition.write(.create) { $0.options.contentType = "text/plain" },
            try partition.write(.append, ["x"]) { $0.options.contentType = "text/plain;charset=UTF-8" },
            try partition.write(.append, ["x"]) { $0.options.contentType = "text/html; charset=utf-8" },
        ]
        let expected: [StreamReceipt.Verdict?] = [.unchanged, .applied, .mismatch]
        #expect(verdicts == expected && partition.stream?.options.contentType == "text/plain; charset=utf-8")
    }

    @Test("a command must match its stream's type and state, and nobody owns a room that had messages before")
    func verdicts() throws {
        var (own, used) = (try Partition(), try Partition())
        try own.write(.create)
        try used.publish("s", ["other"])
        let verdicts = [
            try own.write(.create), try own.write(.create) { $0.closes = true },
            try own.write(.create) { $0.options.lifetime = .until(.max) },
            try own.write(.append, ["x"]) { $0.options.contentType = "text/plain" },
            try own.write(.append) { ($0.closes, $0.options.contentType) = (true, "text/plain") },
            try own.write(.append) { $0.closes = true }, try own.write(.create), try own.write(.delete, by: bob),
            try own.write(.delete), try used.write(.append, ["x"]), try used.write(.delete),
            try used.write(.append, by: .unknown) { $0.closes = true },
        ]
        let expected: [StreamReceipt.Verdict?] = [
            .unchanged, .mismatch, .mismatch, .mismatch, .applied, .unchanged, .mismatch, .forbidden, .applied,
            .applied, .forbidden, .forbidden,
        ]
        try own.restart()
        #expect(verdicts == expected && own.stream?.isDeleted == true)
        let create = StreamCommand(.create, by: Author(ann, limits: UserLimits(rooms: 1)))
        _ = try own.send(RoomOperation.stream(RoomName("1"), create).encoded())
        #expect(try own.send(RoomOperation.stream(RoomName("2"), create).encoded()) == .tooManyRoomsOfUser)
    }

    @Test("a publish restarts a time to live; reads do so after a tenth of it, or after a minute at most")
    func touches() throws {
        for (seconds, interval): (UInt32, UInt64) in [(10, 1000), (3600, 60_000)] {
            var partition = try Partition()
            try partition.write(.create, by: .backend) { $0.options.lifetime = .idle(seconds: seconds) }
            partition.now += 9000
            try partition.publish("s", ["x"])
            let (status, due) = (partition.stream ?? StreamStatus(), partition.now + interval + 1)
            let expiry: Timestamp = due + interval + UInt64(seconds) * 1000
            #expect(status.expiry == expiry && status.needsTouch(at: due) && !status.needsTouch(at: due - 1))
        }
    }

    @Test("after another user's message, only a backend may delete a stream", arguments: [false, true])
    func foreignMessage(isPublished: Bool) throws {
        var partition = try Partition()
        try partition.write(.create)
        if isPublished { try partition.publish("s", ["x"]) } else { try partition.write(.append, ["x"], by: bob) }
        try partition.write(.append, ["own"])
        let verdicts = [
            try partition.write(.delete), try partition.write(.append, by: .backend) { $0.closes = true },
            try partition.write(.delete, by: .backend),
        ]
        #expect(verdicts == [.forbidden, .applied, .applied])
        let notices = partition.effects.count { if case .streamed(_, _, .none) = $0 { true } else { false } }
        #expect(notices == 3, "readers learn of the creation, the closing and the deletion")
    }

    @Test("writes need a stream, a rising writer sequence and space for their producer; a closed stream stays closed")
    func refusals() throws {
        var partition = try Partition(limits: RoomLimits(producersPerRoom: 1))
        let actions: [StreamCommand.Action] = [.append, .touch, .delete]
        let missing = try actions.map { try partition.write($0) }
        #expect(missing == [.notFound, .notFound, .notFound] && partition.state.roomCount == 0)
        try partition.write(.create) { $0.producer = ProducerStamp(id: [1], epoch: 0, sequence: 0) }
        let sequences: [[UInt8]] = [[5], [], [4], [6]]
        let other = ProducerStamp(id: [2], epoch: 0, sequence: 0)
        var verdicts = try sequences.map { bytes in try partition.write(.append, ["x"]) { $0.writerSequence = bytes } }
        verdicts.append(try partition.write(.append, ["x"]) { $0.producer = other })
        try partition.write(.append) { $0.closes = true }
        partition.now += 48 * 3_600_000
        try partition.entry { $0.housekeeping() }
        verdicts.append(try partition.write(.append) { ($0.closes, $0.producer) = (true, other) })
        #expect(verdicts == [.applied, .applied, .staleWriterSequence, .applied, nil, .closed])
    }
}
