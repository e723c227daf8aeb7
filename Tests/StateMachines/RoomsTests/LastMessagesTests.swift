import Rooms
import Testing

@Suite struct LastMessagesTests {
    @Test("the last messages are those that the room retains before the offset")
    func offsets() {
        let head = RoomHead(epoch: 1, first: 5, next: 21)
        let cases: [(limit: UInt32, before: UInt64, expected: Range<UInt64>)] = [
            (10, .max, 11..<21), (.max, .max, 5..<21), (3, 10, 7..<10), (9, 10, 5..<10), (9, 22, 12..<21),
            (9, 5, 5..<5), (9, 3, 3..<3), (9, 0, 0..<0), (0, .max, 21..<21),
        ]
        for (limit, before, expected) in cases {
            let found = LastMessages(limit: limit, before: before).offsets(in: head)
            #expect(found.lowerBound == expected.lowerBound && found.upperBound == expected.upperBound)
        }
        #expect(LastMessages(limit: 9).offsets(in: RoomHead(epoch: 1, first: 1, next: 1)).isEmpty)
    }
}
