import Hubs
import PeerProtocol
import Primitives
import Rooms
import Testing

@testable import Broker

/// The rules of a broker's queues, timers and lists, at their exact bounds.
@Suite struct PartRuleTests {
    private let room = RoomName("a")
    private let partition = PartitionID(0)
    private let relay = RelayID(rawValue: 7)

    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    @Test func `a stream keeps to its window, and a command that times out is answered once`() {
        var stream = CommandStream(relay: relay)
        for deadline in [Instant.distantFuture, at(10), at(10), at(20)] {
            stream.append(CommandStream.Command(bytes: [1, 2], hub: 0, token: .nobody, deadline: deadline))
        }
        let windows: [(Int, Int, Int?)] = [(1, 99, 1), (1, 99, nil), (9, 3, 1), (9, 4, nil), (9, 6, 1)]
        for (commands, bytes, expected) in windows {
            let sent = stream.next(for: partition, window: InFlight.Amount(commands: commands, bytes: bytes))
            expectSame(sent?.commands.count, expected)
        }
        expectSame(stream.firstDeadline, at(10))
        _ = stream.decide(2)
        expectSame([9, 10, 10, 20].map { stream.takeOverdue(at: at($0)).count }, [0, 1, 0, 1])
        for sequence: UInt64 in [3, 5] { expectSame(stream.decide(sequence)?.hub, nil) }
        let foreign = PublishRefusal(partition: partition, relay: RelayID(rawValue: 8), attempt: 1, owner: nil)
        expectSame(stream.isRefused(by: foreign), false)
    }

    @Test func `requests for one range share a read, nodes take turns, and only those that still wait are answered`() {
        var reads = HistoryReads()
        func part(_ from: UInt64) -> HistoryReads.Part { HistoryReads.Part(room: room, epoch: 1, from: from, limit: 1) }
        let reply = FetchReply(partition: partition, token: 0, room: room, status: .ok)
        for (node, from): (UInt64, UInt64) in [(1, 1), (1, 2), (2, 3), (2, 2)] {
            let request = HistoryReads.Request(node: NodeID(node), token: from)
            reads.join(part(from), request, HistoryReads.Requester(reply: reply, deadline: at(100)))
        }
        for from: UInt64? in [1, 3, 2, nil] { expectSame(reads.takeNext()?.from, from) }
        _ = reads.renew(HistoryReads.Request(node: NodeID(1), token: 2), until: at(200))
        expectSame([99, 100].map { reads.isAwaited(part(1), at: at($0)) }, [true, false])
        expectSame(reads.finish(part(2), at: at(100)).map { $0.node }, [NodeID(1)])
        for (end, first): (UInt64, UInt64) in [(3, 1), (6, 6), (20, 10)] {
            var empty = reply
            empty.head = RoomHead(epoch: 1, first: 1, next: 10)
            empty.pass(3, upTo: end)
            expectSame(empty.head.first, first)
        }
    }

    @Test func `questions about presence are shared only until they are sent, and few are in flight`() {
        var questions = PresenceQuestions()
        let requester = PresenceQuestions.Requester(hub: 0, token: .nobody)
        func ask(_ from: UInt64) { questions.add(PresenceQuery(room: room, from: from), requester, until: at(10)) }
        for from: UInt64 in 0...256 { ask(from) }
        expectSame((0...256).compactMap { _ in questions.next()?.token }.count, 256)
        for from: UInt64 in [0, 256] { ask(from) }
        expectSame(questions.answer(0).count, 1)
        expectSame(questions.next()?.token, 256)
        expectSame([9, 10].map { questions.takeOverdue(at: at($0)).count }, [0, 258])
        expectSame(questions.requesterCount, 0)
    }

    @Test func `half of the clocks count only after a second, by their most accurate readings, the earlier first`() {
        var clock = ClusterClock(now: .zero)
        func hear(wall: Timestamp, sent: UInt64, time: UInt64) {
            clock.hear(NodePulse(sent: .zero, wall: wall, echo: at(sent)), from: NodeID(2), at: at(time))
        }
        func lead(members: UInt64, time: UInt64) -> Int64? {
            clock.settle(wall: 50_000 + time, at: at(time), members: (1...members).map { NodeID($0) })
            return clock.lead
        }
        hear(wall: 40_100, sent: 80, time: 100)
        expectSame([lead(members: 4, time: 1000), lead(members: 4, time: 1001)], [nil, 40_010])
        for sent: UInt64 in [1060, 0] { hear(wall: 41_100, sent: sent, time: 1100) }
        expectSame(lead(members: 2, time: 1100), 40_010)
        hear(wall: 41_200, sent: 1190, time: 1200)
        expectSame([lead(members: 2, time: 1200), lead(members: 1, time: 1200)], [40_005, 50_000])
    }

    @Test func `a link defers large replies and drops each priority at its own length, and transfers add up`() {
        let limits = LinkLimits(capacity: 64_000)
        let replies: [(Int, Int)] = [(16_384, 23_616), (16_384, 23_617), (16_383, 40_000), (50_000, 8000)]
        expectSame(replies.map { limits.defersReply(bytes: $0.0, behind: $0.1) }, [false, true, false, false])
        let message = PeerMessage.publications(partition, room, epoch: 0, [])
        for (priority, limit) in [(RoomPriority.low, 16_000), (.high, 36_000)] {
            let verdicts = [limit, limit + 1].map { waiting in
                limits.judge(message, bytes: 1, behind: waiting) { _ in priority }
            }
            expectSame(verdicts.map { "\($0)" }, ["send", "drop"])
        }
        var rate = TransferRateLimit(bytesPerSecond: 1000)
        for _ in 1...2 { rate.spend(bytes: 100, at: at(1000)) }
        expectSame([1199, 1200].map { rate.allowsChunk(at: at($0)) }, [false, true])
    }

    @Test func `reads beyond the window wait in order, and stall only while none is answered`() {
        var queue = FetchQueue()
        let read = RoomRequest.Fetch(partition: partition, room: room, limit: 1)
        expectSame([511, 512, 0].map { queue.hold(read, hub: $0, inFlight: $0, at: .zero) }, [false, true, true])
        expectSame([512, 511].map { queue.takeNext(inFlight: $0)?.hub }, [nil, 512])
        queue.noteAnswer(inFlight: 511, at: at(100))
        queue.noteAnswer(inFlight: 512, at: at(200))
        expectSame([1099, 1100].map { queue.take(stalledFor: .seconds(1), at: at($0))?.hub }, [nil, 0])
    }

    @Test func `a batch of presence is repeated once per timeout, until its own number is acknowledged`() {
        var feed = PresenceFeed<PresenceReport>()
        feed.append(.whole)
        for time: UInt64 in [0, 999, 1000, 1999, 2000] {
            expectSame(feed.batch(at: at(time), timeout: .seconds(1)) != nil, time.isMultiple(of: 1000))
            feed.noted(time == 2000 ? 1 : 2)
        }
        expectSame(feed.awaitsAck, false)
        expectSame([2, 1, 1, 2].map { feed.accept($0) }, [false, true, false, true])
    }

    @Test func `a commit is timed once, from the oldest proposal of its term`() {
        var timer = CommitTimer()
        for (index, term): (LogIndex, Term) in [(1, 1), (2, 2), (3, 2)] {
            timer.proposed(index, in: term, at: at(index))
        }
        for (index, term, time): (LogIndex, Term, UInt64?) in [(2, 1, nil), (1, 2, nil), (2, 2, 8), (3, 2, nil)] {
            expectSame(timer.applied(upTo: Entry(term: term, index: index), at: at(10))?.milliseconds, time)
        }
    }

    @Test func `a purge rests for five cleanups at most, and a repeated request does not widen it`() {
        var purge = KeyPurgeSchedule()
        for (messages, erasures): (UInt64, UInt64) in [(5, 1), (9, 1), (3, 0)] {
            purge.request(messages: messages, erasures: erasures)
        }
        expectSame([purge.messages, purge.erasures], [5, 1])
        let began = [0, 1000, 1000, 10_999, 11_000].map { (time: UInt64) in
            purge.begins(forwarded: 5, keyBytes: 1 << 30, at: at(time), delay: .seconds(1), cleanup: .seconds(2))
        }
        expectSame(began, [false, true, false, false, true])
    }

    @Test func `a node blames its own network only if most links are lossy and most peers see no such loss`() {
        let nodes: [NodeID] = [2, 3, 4, 5].map { NodeID($0) }
        for (links, others, isOwn) in [(2, 0, false), (3, 1, true), (3, 2, false)] {
            var peers = PeerList(nodes)
            peers.lossy = Array(nodes.prefix(links))
            let pulse = NodePulse(sent: .zero, wall: 0, hasLossyLinks: true)
            for node in nodes.prefix(others) { _ = peers.record(pulse, from: node, at: .zero) }
            expectSame(peers.isOwnNetworkLossy, isOwn)
        }
    }
}
