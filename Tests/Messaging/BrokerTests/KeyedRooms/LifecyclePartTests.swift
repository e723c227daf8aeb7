import Hubs
import Primitives
import Rooms
import Testing

@testable import Broker

@Suite struct LifecyclePartTests {
    private let events = LifecycleEvents(room: RoomName("life"))

    private func visit(_ client: String, in room: RoomName? = nil, isEnd: Bool = false) -> VisitChange {
        VisitChange(client: Array(client.utf8), room: room, isEnd: isEnd, details: Array(#""id":"\#(client)""#.utf8))
    }

    private func text(_ command: PublishCommand) -> String {
        String(decoding: (try? MessageBody(decoding: command.body))?.payload ?? [], as: UTF8.self)
    }

    @Test func `all that a lost node has left open is ended with a reason, and nothing of another node`() {
        var (table, texts) = (KeyedTable(), [String]())
        func apply(_ commands: [PublishCommand]) {
            for command in commands {
                texts.append(text(command))
                table.apply(Publication(offset: UInt64(texts.count), timestamp: 1, body: command.body))
            }
        }
        let (lost, chat, lease) = (NodeID(26), RoomName("chat"), TableTerms.Condition.present([]))
        apply([events.nodeUp(lost, name: "b"), events.nodeUp(NodeID(3), name: "c")])
        apply([
            events.command(for: visit("ann", in: chat), at: lost, lease),
            events.occupancy(of: chat, hasEnded: false, lease),
        ])
        apply((100...700).map { events.command(for: visit("\($0)"), at: $0 < 700 ? lost : NodeID(3), lease) })
        var sweep = LifecycleSweep(room: events.room, writesVacated: true)
        for second: UInt64 in 0..<10 { apply(sweep.next(in: table, at: .zero + .seconds(second)) { $0 == lost }) }
        var expected = [
            #"{"event":"node_down","node":"b"}"#, #"{"event":"left","id":"ann","reason":"node down"}"#,
            #"{"event":"vacated","channel":"chat"}"#,
        ]
        expected += (100..<700).map { #"{"event":"disconnected","id":"\#($0)","code":1006,"reason":"node down"}"# }
        expectSame(Array(texts[605...]), expected + [#"{"event":"node_cleared","node":"b"}"#])
    }

    @Test func `a visit lasts while a namespace or a Pusher webhook needs it`() {
        var feed = LifecycleFeed(room: events.room, node: NodeID(2), name: "b", queueMax: 10, writesVacated: true)
        func report(_ reason: VisitChange.Reasons, isEnd: Bool) {
            feed.add(VisitChange(client: [1], room: RoomName("a"), isEnd: isEnd, details: [], reason: reason))
            feed.dropFinishedVisits()
        }
        for reason in [VisitChange.Reasons.lifecycle, .pusherWebhook] { report(reason, isEnd: false) }
        for _ in 0..<2 { report(.lifecycle, isEnd: true) }
        #expect(feed.hasUnsaved)
        report(.pusherWebhook, isEnd: true)
        #expect(!feed.hasUnsaved)
    }

    @Test func `a standby keeps only open visits, and one that a full table refuses is counted`() {
        var feed = LifecycleFeed(room: events.room, node: NodeID(2), name: "b", queueMax: 10, writesVacated: true)
        for change in [visit("a"), visit("b"), visit("a", isEnd: true), visit("b"), visit("c", isEnd: true)] {
            feed.add(change)
        }
        feed.dropFinishedVisits()
        _ = feed.next(at: .zero)
        feed.read(TablePage(position: Position(epoch: 1, offset: 0), count: 0))
        var sent: [String] = []
        for outcome in [PublishOutcome.appended(Position(epoch: 1, offset: 1)), .tableFull] {
            for case .publish(let command, let number) in feed.next(at: .zero) {
                sent.append(text(command))
                feed.decided(number, outcome)
            }
        }
        expectSame(sent, [#"{"event":"node_up","node":"b"}"#, #"{"event":"connected","id":"b"}"#])
        expectSame(feed.dropped, 1)
    }

    @Test func `a feed reads its row every 200 ms until it has a lease, then every second, and bounds its queue`() {
        var feed = LifecycleFeed(room: events.room, node: NodeID(2), name: "b", queueMax: 600, writesVacated: true)
        for (time, reads): (UInt64, Int) in [(0, 1), (199, 0), (200, 1), (400, 1), (1399, 0), (1400, 1)] {
            expectSame(feed.next(at: .zero + .milliseconds(time)).count, reads)
            feed.read(time == 200 ? TablePage(position: Position(epoch: 1, offset: 0), count: 0) : nil)
            for case .publish(_, let number) in feed.next(at: .zero) {
                feed.decided(number, .appended(Position(epoch: 1, offset: 1)))
            }
        }
        for number in 0...601 { feed.add(visit("\(number)")) }
        expectSame([Int(feed.dropped), feed.next(at: .zero).count], [2, 512])
    }

    @Test func `an empty room that no node has vacated is vacated once, after ten seconds`() {
        var (table, timers) = (KeyedTable(), VacancyTimers(room: events.room, delay: .zero))
        let occupied = events.occupancy(of: RoomName("chat"), hasEnded: false, .present([]))
        table.apply(Publication(offset: 1, timestamp: 1, body: occupied.body))
        for (time, count): (UInt64, Int) in [(0, 0), (9999, 0), (10_000, 1), (30_000, 0)] {
            expectSame(timers.next(in: table, at: .zero + .milliseconds(time)).count, count)
        }
    }
}
