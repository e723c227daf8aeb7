import RESP
import RedisBackplane
import Rooms
import Testing

/// From a stream to the parts that a cluster takes over.
@Suite struct StreamCopyTests {
    private func text(_ text: String) -> RESPValue { .bulk(Array(text.utf8)) }

    /// The copy of a stream of epoch 50 that has the offsets `first...last`, and a consumer that has acknowledged 3.
    private func copy(_ first: UInt64, _ last: UInt64, history: String = "h1", configEpoch: UInt64 = 7) throws
        -> StreamCopy
    {
        let groups = [("vencejo", "50-0"), ("history:h1", "0-7"), ("consumer:ann", "50-2")].map { name, id in
            RESPValue.array([text("name"), text(name), text("last-delivered-id"), text(id)])
        }
        let stream = [text("last-generated-id"), text("50-\(last - 1)"), text("first-entry"), entry(first)]
        let head = try #require(StreamHead(groups: .array(groups), stream: .array(stream)))
        return StreamCopy(RoomName("a"), key: [], head, history: history, configEpoch: configEpoch)
    }

    private func entry(_ offset: UInt64, time: UInt64 = 1000) -> RESPValue {
        .array([text("50-\(offset - 1)"), .array(["data", "1", "time", "\(time)", "id", "k\(offset)"].map(text))])
    }

    @Test("a copy resumes after what the cluster has, fills small gaps, and drops what precedes a large one")
    func pages() throws {
        var copy = try copy(1, 9002)
        let goesOn = copy.proceed(after: Position(epoch: 50, offset: 2))
        #expect(goesOn && !copy.hasGaps)
        let parts = copy.take(.array([entry(3, time: 2000), entry(5), entry(9001)]), at: 1500)
        #expect(parts.map(\.first) == [3, 9001, 9001] && parts.map(\.publications.count) == [3, 0, 1])
        #expect(parts[0].keys.map(\.offset) == [3, 5] && parts[0].publications.allSatisfy { $0.timestamp == 1500 })
        #expect(copy.hasGaps && !copy.isComplete)
        let rest = copy.take(.array([]), at: 1600)
        #expect(rest.flatMap(\.publications).map { $0.isStale(at: 1600) } == [true] && copy.isComplete)
    }

    @Test("a room begins a new epoch if Redis has failed over since it was used, or has lost what was copied")
    func losses() throws {
        #expect(try copy(1, 5).beginning.cursors == [RoomPart.Cursor(consumer: Array("ann".utf8), offset: 3)])
        let failedOver = try copy(1, 5, history: "h2").beginning
        #expect(failedOver.epoch == 51 && failedOver.cursors.map(\.isOfFormerEpoch) == [true])
        var copied = [Publication(offset: failedOver.first, timestamp: 0, body: [])]
        failedOver.lineage.mark(&copied)
        #expect(copied[0].originalEpoch(in: 51) == 50, "the messages keep their ids")
        #expect(try copy(1, 5, configEpoch: 8).beginning.cursors.map(\.isOfFormerEpoch) == [true])
        var shorter = try copy(1, 5)
        let goesOn = shorter.proceed(after: Position(epoch: 50, offset: 6))
        #expect(!goesOn && shorter.beginning.epoch == 51)
    }

    @Test("a copy and its cursors end where the stream ended, and an unknown history keeps the epoch")
    func bounds() throws {
        var short = try copy(1, 2, history: "")
        #expect(short.epoch == 50 && short.beginning.cursors.map(\.offset) == [2])
        let parts = short.take(.array([entry(1), entry(2), entry(3)]), at: 1500)
        #expect(parts.map(\.publications.count) == [2] && !short.hasGaps)
        let goesOn = short.proceed(after: Position(epoch: 50, offset: 2))
        #expect(goesOn && short.isComplete)
    }

    @Test("a gap of at most 4096 messages is filled", arguments: zip([UInt64(4097), 4098], [4097, 1]))
    func gapLimit(offset: UInt64, count: Int) throws {
        var gapped = try copy(1, offset)
        let messages = gapped.take(.array([entry(offset)]), at: 1500).flatMap(\.publications)
        #expect(messages.count == count && gapped.consumers == 1)
    }
}
