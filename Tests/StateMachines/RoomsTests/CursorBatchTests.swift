import Primitives
import Rooms
import Testing

@Suite struct CursorBatchTests {
    private func update(_ offset: UInt64, epoch: UInt64 = 1, failures: Int = 0) -> CursorUpdate {
        var update = CursorUpdate(room: RoomName("r"), consumer: [1], position: Position(epoch: epoch, offset: offset))
        if failures > 0 { update.details.failures = FailedAttempts(failures, at: offset + 1) }
        return update
    }

    private func merged(_ updates: CursorUpdate...) -> [CursorUpdate] {
        var batch = CursorBatch()
        for update in updates { batch.note(update) }
        return batch.take()
    }

    @Test("a late acknowledgement neither moves a cursor back nor passes its failures on", arguments: [0, 1])
    func forwardOnly(_ failures: Int) throws {
        let result = try #require(merged(update(10, failures: failures), update(2, failures: 3)).first)
        #expect(result.position.offset == 10)
        #expect(result.details.failures.count(at: 11) == failures)
    }

    @Test("a new epoch replaces the position and the failures")
    func newEpoch() {
        #expect(merged(update(10, failures: 3), update(2, epoch: 2)) == [update(2, epoch: 2)])
    }

    @Test("each consumer of each room has its own position, until the batch is taken")
    func owners() {
        var (batch, updates) = (CursorBatch(), [update(1), update(2), update(3)])
        updates[1].room = RoomName("other")
        updates[2].consumer = [2]
        for update in updates { batch.note(update) }
        let (found, taken) = (batch.update(of: [2], in: RoomName("r")), batch.take())
        #expect(found == updates[2] && taken == updates && batch.update(of: [2], in: RoomName("r")) == nil)
    }

    @Test("a batch of 65,536 cursors takes no others, but still moves its own")
    func full() {
        var (batch, other) = (CursorBatch(), update(1))
        for number in 0...65_536 {
            batch.note(other)
            other.consumer = Array(String(number).utf8)
        }
        batch.note(update(2))
        let (count, own) = (batch.count, batch.update(of: [1], in: other.room))
        #expect(count == 65_536 && own == update(2))
    }
}
