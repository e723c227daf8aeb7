import Testing

@testable import EventLoops

@Suite struct UringTests {
    @Test("equal sends share their copy, and all other transfers have their own", .enabled(if: Uring() != nil))
    func sharing() throws {
        let uring = try #require(Uring())
        let messages: [[UInt8]] = [[1, 2], [1, 2], [1, 3], [1]]
        func buffers() -> Int { Set(messages.indices.map { uring.bytes(at: $0).baseAddress }).count }
        for batch in [messages, messages.reversed()] {
            for index in batch.indices { batch[index].withUnsafeBytes { uring.prepareToSend(at: index, $0, to: -1) } }
            #expect(batch.indices.map { Array(uring.bytes(at: $0)) } == batch)
            #expect(buffers() == 3)
        }
        for index in messages.indices { uring.prepareToReceive(at: index, from: -1) }
        #expect(buffers() == 4)
    }
}
