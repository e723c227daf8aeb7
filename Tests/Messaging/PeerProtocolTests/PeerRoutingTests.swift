import PeerProtocol
import Primitives
import Testing

@Suite struct PeerRoutingTests {
    @Test("all shards learn of a peer's condition, those of its partitions learn what it owns, and shard 0 the rest")
    func shards() {
        let cases: [(PeerMessage, [Int])] = [
            (.pulse(NodePulse(sent: .zero, wall: 1)), [0, 1, 2]), (.standing(mayLead: true), [0, 1, 2]),
            (.overloaded(isSevere: true), [0, 1, 2]), (.copies([]), [0, 1, 2]),
            (.owners([.init(partition: PartitionID(2), term: 1), .init(partition: PartitionID(4), term: 1)]), [1, 2]),
            (.keepalive, [0]), (.loads([]), [0]),
        ]
        for (message, expected) in cases {
            let shards = (0..<3).filter { shard in message.concerns(shard: shard) { Int($0.rawValue) % 3 } }
            #expect(message.partition == nil && shards == expected, "\(message)")
        }
    }

    @Test("only a large reply to an operator takes the bulk lane")
    func adminReplies() {
        let lanes = [PeerMessage.bulkBytes - 1, PeerMessage.bulkBytes].map { size in
            let body = [UInt8](repeating: 0, count: size)
            let reply = AdminReply(node: "n", status: 200, contentType: "a/b", allow: "", body: body)
            return PeerMessage.adminReply(token: 1, reply).lane()
        }
        #expect(lanes == [.live, .bulk])
    }
}
