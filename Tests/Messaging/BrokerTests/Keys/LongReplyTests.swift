import Hubs
import Keys
import PeerProtocol
import Primitives
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct LongReplyTests {
    private static let limit = 6 << 20

    private let cluster: MiniCluster
    private let clients: [MiniClient]
    private let owner: MiniClient
    private let other: MiniClient

    init() throws {
        (cluster, clients) = try ChannelTests.start {
            $0.keyPartitions = 1
            $0.replyBytes = LongReplyTests.limit
        }
        cluster.announceLevels([1: 7, 2: 7, 3: 7])
        cluster.run(milliseconds: 3000)
        let number = try #require(cluster.keyOwner())
        (owner, other) = (clients[number - 1], clients[number % 3])
    }

    private func run(_ milliseconds: Int = 200) {
        cluster.run(milliseconds: milliseconds)
        MiniClient.deliver(cluster, clients)
    }

    private func reply(_ line: String, isReadOnly: Bool = false) -> String {
        let asked = other.execute(line, isReadOnly: isReadOnly)
        run()
        return other.reply(asked)
    }

    private func memory(_ client: MiniClient) -> ReplyMemory { cluster.broker(client.number).replyMemory }

    @Test func `a reply over the owner's limit is refused, and all replicas agree`() {
        #expect(reply("SETRANGE k 3999999 x") == ":4000000\r\n")
        for isReadOnly in [true, false] {
            #expect(reply("MGET k k", isReadOnly: isReadOnly).hasPrefix("-ERR reply too long"))
        }
        let partition = PartitionID(UInt32(cluster.broker(1).settings.partitions))
        #expect(Set((1...3).map { cluster.broker($0).keyPartition(partition)?.digest }).count == 1)
    }

    @Test(arguments: [100_000, 5_000_000], [true, false])
    func `a long read waits while a node has no memory for it, and other commands do not`(bytes: Int, atOwner: Bool) {
        #expect(reply("SETRANGE k \(bytes - 1) x") == ":\(bytes)\r\n")
        let unread = ReplyMemory.Share(2 * LongReplyTests.limit, at: .client, of: memory(atOwner ? owner : other))
        let asked = other.execute("GET k", isReadOnly: true)
        run(3000)
        #expect(reply("INCR n") == ":1\r\n" && reply("GET n", isReadOnly: true) == "$1\r\n1\r\n")
        #expect(other.keys[asked] == nil)
        unread.bytes = 0
        run()
        #expect(other.reply(asked).utf8.count == bytes + "$\(bytes)\r\n\r\n".utf8.count)
        #expect([owner, other].map { memory($0).bytes } == [0, 0])
    }

    @Test(arguments: [true, false])
    func `a write waits while the owner's replies are overdrawn, and then runs once`(atOwner: Bool) {
        let client = atOwner ? owner : other
        let unread = ReplyMemory.Share(3 * LongReplyTests.limit, at: .client, of: memory(owner))
        let asked = client.execute("INCR n")
        run(3000)
        #expect(client.keys[asked] == nil && reply("GET n", isReadOnly: true) == "$-1\r\n")
        unread.bytes = 0
        run()
        #expect(client.reply(asked) == ":1\r\n" && reply("INCR n") == ":2\r\n")
    }

    @Test func `a write's long reply stays at the owner until the client's node has memory for it`() {
        #expect(reply("SETRANGE k 1999999 x") == ":2000000\r\n")
        let unread = ReplyMemory.Share(3 * LongReplyTests.limit, at: .client, of: memory(other))
        let asked = other.execute("GETDEL k")
        run(3000)
        #expect(other.keys[asked] == nil && memory(owner).bytes >= 2_000_000)
        unread.bytes = 0
        run()
        #expect(other.reply(asked).utf8.count == 2_000_012)
        #expect([owner, other].map { memory($0).bytes } == [0, 0])
    }

    @Test func `a write does not time out while the writes before it get long replies`() {
        #expect(reply("SETRANGE k 1999999 x") == ":2000000\r\n")
        let unread = ReplyMemory.Share(0, at: .client, of: memory(owner))
        #expect(reply("GETEX k PERSIST").utf8.count == 2_000_012)
        unread.bytes = 3 * LongReplyTests.limit
        let asked = other.execute("INCR n")
        run(11_000)
        unread.bytes = 0
        run()
        #expect(other.reply(asked) == ":1\r\n")
    }

    @Test func `writes with long replies are proposed one by one, so a backlog stops when memory runs out`() {
        #expect(reply("SETRANGE k 4999999 x") == ":5000000\r\n" && reply("GETEX k PERSIST").utf8.count == 5_000_012)
        #expect(reply("HSET h f " + String(repeating: "x", count: 5_000_000)) == ":1\r\n")
        let unread = ReplyMemory.Share(3 * LongReplyTests.limit, at: .client, of: memory(other))
        // Each of these commands is long enough for an entry of its own.
        let line = "HGETEX h FIELDS 2 f " + String(repeating: "g", count: 200_000)
        let asked = (0..<8).map { _ in other.execute(line) }
        run(500)
        #expect(memory(owner).bytes < 3 * LongReplyTests.limit)
        unread.bytes = 0
        run(1000)
        #expect(asked.allSatisfy { other.reply($0).utf8.count == 5_000_021 })
    }

    @Test func `the owner frees the long reply to a write that has timed out`() {
        #expect(reply("SETRANGE k 1999999 x") == ":2000000\r\n")
        let unread = ReplyMemory.Share(3 * LongReplyTests.limit, at: .client, of: memory(owner))
        let asked = other.execute("GETDEL k")
        run(11_000)
        #expect(other.reply(asked) == "timeout")
        unread.bytes = 0
        run()
        #expect(reply("EXISTS k", isReadOnly: true) == ":0\r\n" && memory(owner).bytes == 0)
    }

    @Test func `the owner frees the replies that wait for a node which has died`() {
        #expect(reply("SETRANGE k 1999999 x") == ":2000000\r\n")
        let unread = ReplyMemory.Share(3 * LongReplyTests.limit, at: .client, of: memory(other))
        other.execute("GETEX k PERSIST")
        run()
        #expect(memory(owner).bytes >= 2_000_000)
        cluster.kill(other.number)
        cluster.run(milliseconds: 4000)
        #expect(memory(owner).bytes == 0)
        unread.bytes = 0
    }

    @Test func `the keys grow only by the room that the owner has measured`() {
        cluster.broker(owner.number).onMemory(roomForKeys: 20 << 20)
        let replies = ["a", "b", "c"].map { reply("SETRANGE \($0) 5999999 x").prefix(4) }
        #expect(replies == [":600", ":600", "-OOM"])
        cluster.broker(owner.number).onMemory(roomForKeys: 19 << 20)
        #expect(reply("SETRANGE c 5999999 x") == ":6000000\r\n")
    }

    @Test(arguments: [false, true])
    func `a blocked pop gets a reply that exceeds a frame, even if the owner dies meanwhile`(ownerDies: Bool) {
        let fill = "for\ti=1,33\tdo\tredis.call('rpush','staging',string.rep('x',1000000))end"
        #expect(reply("EVAL \(fill) 0") == "$-1\r\n")
        other.execute("BLMPOP 0 1 jobs LEFT COUNT 50", waits: true)
        run()
        if ownerDies {
            cluster.isLost = { _, _, message in
                if case .keyRead(let read) = message { read.batch.first == KeyBatch.Kind.part.rawValue } else { false }
            }
        }
        #expect(reply("RENAME staging jobs") == "+OK\r\n")
        if ownerDies {
            #expect(other.served.isEmpty)
            cluster.kill(owner.number)
            cluster.isLost = { _, _, _ in false }
            run(4000)
        }
        #expect(other.served.values.map { $0?.count } == [33 * 1_000_012 + "*2\r\n$4\r\njobs\r\n*33\r\n".utf8.count])
    }
}
