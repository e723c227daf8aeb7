import Primitives
import Testing

@testable import Rooms

/// Which commands an owner refuses while a replica is short of memory.
@Suite struct GrowthTests {
    private var partition: Partition

    /// Room "a" has the idempotency key "k", the producer 1, the row 1, and the scheduled message 1.
    init() throws {
        partition = try Partition(level: FeatureLevel.memoryPressure)
        for command in [publish(key: "k"), publish(producer: 1), row(1, "ab"), schedule(1)] {
            #expect(try partition.send(command)?.isRefusal != true)
        }
    }

    private func publish(in room: String = "a", key: String = "", producer: UInt8? = nil, sequence: UInt64 = 0)
        -> [UInt8]
    {
        PublishCommand(
            room: RoomName(room),
            producer: producer.map { ProducerStamp(id: [$0], epoch: 1, sequence: sequence) },
            idempotencyKey: ArraySlice(key.utf8),
            body: MessageBody(payload: [49]).encoded()[...],
            author: Author(.backend)
        )
        .encoded()
    }

    private func row(_ key: UInt8, _ value: String?) -> [UInt8] {
        let body = value.map { MessageBody(payload: ArraySlice($0.utf8), key: [key]) } ?? MessageBody(removing: [key])
        return PublishCommand(RoomName("a"), body).encoded()
    }

    private func schedule(_ id: UInt8) -> [UInt8] {
        RoomOperation.schedule(RoomName("a"), ScheduledMessage(id: [id], due: 0, body: [1]), delay: 60_000).encoded()
    }

    private func change(_ kind: MessageChange.Kind) -> [UInt8] {
        var body = MessageBody(payload: [49])
        body.change = MessageChange(kind, of: 1)
        return PublishCommand(RoomName("a"), changing: body, ChangeTerms(), by: Author(.backend)).encoded()
    }

    private func stream(_ action: StreamCommand.Action, in room: String = "a", key: String? = nil) -> [UInt8] {
        var command = StreamCommand(action, by: Author(.backend))
        if action == .append { command.messages = [MessageBody(payload: [49]).encoded()[...]] }
        command.keys = key.map { [ArraySlice($0.utf8)] } ?? []
        return RoomOperation.stream(RoomName(room), command).encoded()
    }

    /// The lowest pressure at which the command is refused, and for what.
    private func firstRefusal(of command: [UInt8]) -> String {
        var state = partition.state
        for pressure in MemoryPressure.allCases {
            guard case .refuse(_, let growth)? = state.refusal(of: command[...], at: pressure, isExempt: { _ in false })
            else { continue }
            return "\(pressure) \(growth)"
        }
        return "never"
    }

    @Test func `new data is refused first, and messages to existing rooms last`() {
        let expected: [(command: [UInt8], refusal: String)] = [
            (publish(in: "b"), "high room"), (stream(.create, in: "b"), "high room"),
            (RoomPart(room: RoomName("b"), epoch: 1, first: 1).encoded(), "high room"),
            (row(2, "a"), "high row"), (schedule(2), "high scheduledMessage"),
            (publish(key: "l"), "severe idempotencyKey"), (stream(.append, key: "l"), "severe idempotencyKey"),
            (publish(producer: 2), "severe producer"), (change(.append), "severe change"),
            (row(1, "abc"), "severe change"), (schedule(1), "severe change"),
            (publish(), "critical message"), (publish(producer: 1, sequence: 1), "critical message"),
            (row(1, "cd"), "critical message"), (stream(.append), "critical message"),
        ]
        #expect(expected.map { firstRefusal(of: $0.command) } == expected.map(\.refusal))
    }

    @Test func `deletions and retries are never refused`() {
        let room = RoomName("a")
        let operations: [RoomOperation] = [.clear(room), .clearTable(room), .cancel(room, id: [1])]
        let commands: [[UInt8]] = [
            row(1, nil), change(.remove), stream(.delete), publish(key: "k"), publish(producer: 1),
            stream(.append, key: "k"),
        ]
        #expect(Set((commands + operations.map { $0.encoded() }).map(firstRefusal)) == ["never"])
    }

    @Test mutating func `a refused row of an outbox leaves no receipt, and holds up later rows`() throws {
        func step(_ row: Int64, batch: UInt64, _ command: [UInt8]) -> [UInt8] {
            let receipt = OutboxReceipt(id: row, digest: [UInt8](repeating: 0, count: 16), step: 1)
            return OutboxStamp(outbox: 1, claim: 1, batch: batch, floor: 1, .step(number: UInt64(row), receipt))
                .encoded(before: command)
        }
        let claim = OutboxStamp(outbox: 1, claim: 1, batch: 0, floor: 0, .claim).encoded()
        #expect(firstRefusal(of: claim) == "never")
        _ = try partition.send(claim)
        let refusal = partition.state.refusal(of: step(1, batch: 1, publish(in: "b"))[...], at: .high) { _ in false }
        #expect(try partition.send(try #require(refusal).encoded()) == .noMemory(.room))
        #expect(try partition.send(step(2, batch: 1, publish())) == .deferred(.outOfOrder))
        try partition.restart()
        _ = try partition.send(step(1, batch: 2, publish(in: "b")))
        #expect(try partition.read("b", from: 1).count == 1)
        #expect(firstRefusal(of: step(1, batch: 3, publish(in: "b"))) == "never", "it has a receipt now")
    }

    @Test mutating func `only the new cursors of clients are refused`() throws {
        _ = try partition.store("old", CursorDetails())
        let refused = ["old", "new", "webhook\0"].map {
            partition.state.refusesCursor(Array($0.utf8), in: RoomName("a"), at: .high)
        }
        #expect(refused == [false, true, false])
    }
}
