import PeerProtocol
import PeerSamples
import Primitives
import Raft
import Testing

@Suite struct FrameTests {
    private let node = NodeID(2)
    private let group = GroupID(rawValue: 7)

    private func bytes(of messages: PeerMessage...) -> [UInt8] { FrameBatch(messages, for: node).bytes }

    private func messages(in input: [UInt8], limit: Int = 1000, endingAt tag: UInt8? = nil) throws -> [PeerMessage] {
        try input.withUnsafeBytes { raw in
            var run = FrameRun(in: raw, limit: limit) { $0 == tag }
            var messages: [PeerMessage] = []
            while let content = run.next() { messages.append(try PeerMessage(decoding: content)) }
            #expect(run.takenFrames == messages.count)
            #expect(run.takenBytes == FrameBatch(messages, for: node).bytes.count)
            return messages
        }
    }

    @Test func `a run has only the complete frames, wherever its input ends`() throws {
        let sent: [PeerMessage] = [.keepalive, .emulation([1, 2, 3]), .wake(group)]
        let batch = FrameBatch(sent, for: node)
        #expect(batch.frames.map(\.size) == [5, 9, 6])
        for length in 0...batch.bytes.count {
            let complete = [5, 14, 20].count { $0 <= length }
            #expect(try messages(in: Array(batch.bytes.prefix(length))) == Array(sent.prefix(complete)))
        }
    }

    @Test func `a run ends before a frame that is empty, too large or not for its receiver`() throws {
        let (first, packet) = (bytes(of: .keepalive), bytes(of: .emulation([1, 2, 3])))
        #expect(try messages(in: first + [0, 0, 0, 0] + first) == [.keepalive])
        #expect(try messages(in: first + packet + first, limit: packet.count - 1) == [.keepalive])
        #expect(try messages(in: first + packet + first, limit: packet.count).count == 3)
        #expect(try messages(in: first + packet + first, endingAt: packet[4]) == [.keepalive])
    }

    @Test(arguments: 0..<RandomMessages.raftCases)
    func `a Raft message has the same frame with and without a peer message around it`(index: Int) throws {
        var source = RandomMessages(seed: UInt64(index) + 1)
        let message = source.raft(index)
        let writer = FrameWriter(for: node)
        writer.add(message, of: group, bulkBytes: PeerMessage.bulkBytes)
        let frame = writer.batch.bytes
        #expect(frame == bytes(of: .raft(group, message)))
        try (frame + bytes(of: .keepalive)).withUnsafeBytes { raw in
            var run = FrameRun(in: raw, limit: PeerFrame.defaultLimit)
            var entries: [Entry] = []
            #expect(run.raftGroup == group)
            let decoded = try run.nextRaftMessage(reusing: &entries)
            #expect(decoded == message)
            #expect(run.raftGroup == nil && run.takenBytes == frame.count)
        }
    }

    @Test func `appends that are decoded with the same array keep their own entries`() throws {
        let sent = [3, 0, 1, 2].map { (count: UInt64) in
            let entries = (0..<count).map { Entry(term: .max, index: .max - $0, data: [UInt8(count)]) }
            let request = AppendRequest(previousIndex: .max, previousTerm: .max, commit: .max, entries: entries)
            return RaftMessage(from: NodeID(1), to: node, term: .max, body: .append(request))
        }
        let batch = FrameBatch(sent.map { PeerMessage.raft(GroupID(rawValue: .max), $0) }, for: node)
        let received = try batch.bytes.withUnsafeBytes { raw in
            var run = FrameRun(in: raw, limit: PeerFrame.defaultLimit)
            var entries: [Entry] = []
            return try sent.map { _ in try run.nextRaftMessage(reusing: &entries) }
        }
        #expect(received == sent)
    }

    @Test func `the longest fields arrive intact, wherever the writer's stage ends`() throws {
        for lead in 0..<400 {
            var writer = ByteWriter()
            for _ in 0..<lead { writer.write(UInt8(0)) }
            writer.writeFields(atMost: 3) { fields in
                for _ in 0..<3 { fields.writeVarint(.max) }
            }
            let longest = [UInt8](repeating: 0xff, count: 9) + [1]
            #expect(writer.take() == [UInt8](repeating: 0, count: lead) + longest + longest + longest)
        }
    }

    @Test(arguments: [10, 1000, 1 << 20])
    func `a writer's next batch has nothing of the last one, which stays as it was`(size: Int) {
        let writer = FrameWriter(for: node)
        let packet = PeerMessage.emulation([UInt8](repeating: 7, count: size))
        writer.add(packet, lane: .bulk)
        writer.countedBytes = size
        let earlier = [writer.batch, writer.batch.detached()]
        writer.removeAll()
        #expect(writer.isEmpty)
        writer.add(PeerMessage.keepalive, lane: .live)
        #expect(writer.batch.bytes == bytes(of: .keepalive))
        #expect(writer.batch.isLive && writer.batch.frames.count == 1 && writer.batch.countedBytes == 0)
        let expected = bytes(of: packet)
        #expect(earlier.allSatisfy { $0.bytes == expected && !$0.isLive && $0.countedBytes == size })
    }
}
