import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// The thresholds and periods of a broker's small parts.
@Suite(.ownThread(nice: 5)) struct PartLimitTests {
    private let room = RoomName("a")
    private let partition = PartitionID(0)
    private let relay = RelayID(rawValue: 7)

    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    @Test func `a replica replays from a lasting lag until it keeps up, and says so every second`() {
        var replay = ReplayProgress()
        let steps: [(time: UInt64, applied: LogIndex, committed: LogIndex, isReplaying: Bool, tells: Bool)] = [
            (1000, 0, 0, false, false), (1010, 0, 50, false, false), (1110, 1, 50, false, false),
            (1120, 2, 50, true, true), (2000, 9, 60, true, false), (2120, 50, 60, true, true),
            (2220, 60, 70, false, true), (3220, 61, 70, false, false), (3300, 69, 70, false, false),
            (3300, 69, 71, true, true), (4000, 70, 71, false, true),
        ]
        for (time, applied, committed, isReplaying, tells) in steps {
            let hasNews = replay.note(applied: applied, committed: committed, hasLeader: true, at: at(time))
            expectSame([replay.isReplaying, hasNews], [isReplaying, tells])
        }
        replay.hear(NodeID(2), isReplaying: true, at: .zero)
        expectSame([3000, 3001].map { replay.isReplaying(NodeID(2), at: at($0)) }, [true, false])
    }

    @Test func `failures and expected readers are remembered for one to two periods`() {
        var failures = RecentFailures()
        var readers = ExpectedReaders()
        var update = CursorUpdate(room: room, consumer: [1], position: Position(epoch: 1, offset: 4))
        update.details.failures = FailedAttempts(1, at: 5)
        failures.note([update], at: .zero)
        readers.expire(at: .zero)
        readers.add(room, at: .zero)
        for time: UInt64 in [4999, 5000, 9999, 10_000] {
            failures.note([], at: at(time))
            readers.expire(at: at(time * 12))
            let isKnown = [failures.update(of: [1], in: room) != nil, readers.contains(room, at: at(time * 12))]
            expectSame(isKnown, [time < 10_000, time < 10_000])
        }
        for number in 0...4096 { readers.add(RoomName("\(number)"), at: .zero) }
        expectSame([59_999, 60_000].map { readers.contains(room, at: at($0)) }, [true, false])
    }

    @Test func `no room is deleted before lost subscribers can be back, and sooner near the room limit`() {
        var deletions = RoomDeletions()
        deletions.noteLostRegistrations(at: at(1000))
        let cases: [(Bool, UInt64)] = [(true, 5999), (true, 6000), (false, 65_999), (false, 66_000)]
        let answers = cases.map {
            deletions.mayDelete(isPressing: $0, at: at($1), registrationTime: .seconds(5), vacancy: .seconds(60))
        }
        expectSame(answers, [false, true, false, true])
    }

    @Test func `only requests behind one that was served get more time, and only up to their limits`() {
        var requests = OwnerRequests<Int>(of: relay)
        let tokens = [9000, 9000, 9000, 1500].map { requests.add(0, until: at(1000), atMost: at($0)) }
        requests.noteServed(tokens[1])
        for time: UInt64 in [2000, 3000] { requests.postpone(until: at(time)) }
        let overdue = [1499, 1500, 2000].map { time in tokens.count { requests.isOverdue($0, at: at(time)) } }
        expectSame(overdue, [2, 3, 4])
    }

    @Test func `each kind of message gives way at its own length of a link's queue`() {
        let publications = [Publication(offset: 1, timestamp: 0, body: ArraySlice(repeating: 0, count: 1024))]
        var page = TablePage(position: Position(epoch: 1, offset: 1), count: 1)
        page.publications = publications
        func read(_ status: KeyReadReply.Status) -> PeerMessage {
            .keyReadReply(KeyReadReply(partition: partition, token: 1, status: status))
        }
        let stored = PeerMessage.publications(partition, room, epoch: 1, publications)
        let long = read(.ok(.replied(Array(repeating: 0, count: 1024))))
        let cases: [(PeerMessage, limit: Int, beyond: PeerMessage?)] = [
            (stored, 32_000, .publications(partition, room, epoch: 1, [])), (long, 8000, read(.busy)),
            (.publications(partition, room, epoch: 0, publications), 32_000, nil),
            (.channelReply(partition, token: 1, .table(page)), 32_000, nil),
            (read(.ok(.replied([1]))), 60_000, read(.ok(.replied([1])))),
        ]
        for (message, limit, beyond) in cases {
            func sent(behind queued: Int) -> PeerMessage? {
                let limits = LinkLimits(capacity: 64_000)
                let size = message.payloadBytes
                let verdict = limits.judge(message, bytes: size, behind: queued) { _ in .normal }
                switch verdict {
                case .send: return message
                case .replace(let notice): return notice
                case .drop: return nil
                }
            }
            let results = [sent(behind: limit), sent(behind: limit + 1)]
            expectSame(results, [message, beyond])
        }
    }

    @Test func `a long reply is kept while it is being fetched, until it is released or abandoned`() throws {
        let context = try ChannelTests.start().0.broker(1).context
        let parts = LongReplyParts(LongReplies.Name(relay: relay, isRead: true, number: 9))
        func read(_ batch: ArraySlice<UInt8>) -> PendingKeyRead {
            PendingKeyRead(requester: .relay(NodeID(2), token: 9), relay: relay, batch: batch)
        }
        var replies = LongReplies()
        func fetch(_ batch: ArraySlice<UInt8>, after seconds: UInt64) -> Int {
            replies.expire(at: context.now + .seconds(seconds), isReachable: context.isReachable)
            return replies.part(for: read(batch), at: context.now + .seconds(seconds)).byteCount
        }
        let long = KeyOutcome.replied(Array(repeating: 0, count: 5 << 20))
        let get = read(KeyTests.batch("GET k")[...])
        _ = replies.fit(long, of: get, token: 9, context)
        expectSame([10, 20, 31].map { fetch(parts.request, after: $0) > 1 << 20 }, [true, true, false])
        _ = replies.fit(long, of: get, token: 9, context)
        let batches = [parts.request, parts.release, parts.request]
        expectSame(batches.map { fetch($0, after: 0) > 1 << 20 }, [true, false, false])
    }

    @Test func `a new list of members yields only what differs from the view, in the order of the visits`() {
        func member(_ name: UInt8, since: Timestamp) -> PresenceMember {
            PresenceMember(client: [name], user: [], since: since)
        }
        let a = member(1, since: 4)
        let b = member(2, since: 5)
        let c = member(3, since: 6)
        let again = member(2, since: 9)
        var view = PresenceView(since: 5)
        expectSame(view.take([c, a], isFirst: true, isLast: false), [])
        expectSame(view.take([b], isFirst: false, isLast: true), [.joined(b), .joined(c)])
        expectSame(view.join(a) + view.take([], isFirst: false, isLast: true), [])
        let events = view.take([again, a.with(data: [1])], isFirst: true, isLast: true)
        expectSame(events, [.left(b), .left(c), .joined(again), .updated(a.with(data: [1]))])
    }

    @Test func `what a node writes about its disk survives, and peers' marks are saved at shutdown`() throws {
        var record = DirectoryRecord(lock: FileBirth(inode: 1, time: 2), boot: [3])
        record.cluster = ClusterID(high: 0, low: 4)
        record.founded = 5
        record.membersVersion = 6
        record.noteCleanShutdown()
        expectSame(try DirectoryRecord(decoding: record.encoded), record)
        var copy = SurvivingReplica(group: .control, memberships: [], commit: 1, lastIndex: 2, lastTerm: 3, term: 4)
        copy.isFaulty = true
        var report = SurvivorReport(cluster: "c", node: NodeID(1), name: "a", control: ControlState(), copies: [copy])
        report.isDoubtful = true
        expectSame(try SurvivorReport(decoding: report.encoded()), report)
        var marks = PeerWatermarks()
        for (number, time): (UInt64, Instant?) in [(1, .zero), (2, nil)] {
            marks.hear(DiskWatermark(incarnation: 1, record: number), from: NodeID(2))
            expectSame(PeerWatermarks(decoding: marks.takeUnsaved(at: time) ?? [])[NodeID(2)]?.record, number)
        }
    }
}
