import Admin
import Foundation
import Primitives
import Rooms
import Testing
import Tracing

@Suite struct TracingTests {
    private let recorder = TraceRecorder(node: "n1", capacity: 3) { 1000 }

    @Test func `a flood of deliveries is counted, and hides no refusal`() throws {
        let filter = TraceFilter(room: "a[1]")
        _ = recorder.poll("t", filter, at: .zero)
        for _ in 0..<10 { recorder.record(.sent, .room(RoomName("a[1]")), "") }
        for room in ["a[1]", "b"] { recorder.record(.refused, .room(RoomName(room)), "") }
        let page = try #require(recorder.poll("t", filter, at: .zero))
        #expect(page.records.map(\.step) == [.sent, .sent, .sent, .refused] && page.skipped == 7)
        #expect(recorder.poll("t", filter, at: .zero) == TracePage())
    }

    @Test func `traces are limited in number, and expire unless they are polled`() {
        let pages = (0...TraceRecorder.tracesMax).compactMap { recorder.poll("\($0)", TraceFilter(), at: .zero) }
        #expect(pages.count == TraceRecorder.tracesMax)
        let end = Instant.zero + TraceRecorder.lease
        _ = recorder.poll("0", TraceFilter(), at: .zero + .seconds(1))
        recorder.expire(at: end)
        #expect(["0", "1"].map { recorder.poll($0, TraceFilter(), at: end)?.started } == [false, true])
        recorder.expire(at: end + TraceRecorder.lease)
        #expect(!recorder.isActive)
    }

    @Test func `a storm is summarized once a minute, and its worst client stands out`() throws {
        var incidents = ClientIncidents()
        func storm() {
            for number in 0..<1000 {
                let user = number % 4 == 0 ? "eve\u{1b}" : "user\(number)"
                incidents.count(.reconnects, "no pong", user: Array(user.utf8), address: "")
            }
        }
        storm()
        let text = incidents.takeSummaries(at: .zero).map(\.text).joined()
        #expect(text.contains("1000 times; reasons: no pong (1000); users: eve? (250), "))
        storm()
        let later = [59, 60, 200].map { incidents.takeSummaries(at: .zero + .seconds($0)).count }
        #expect(later == [0, 1, 0])
    }

    @Test func `events survive a torn line, and rotation drops the oldest`() throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "events-\(UUID())").path
        defer { for name in [path, path + ".1"] { unlink(name) } }
        try #"{"kind":"di"#.write(toFile: path, atomically: false, encoding: .utf8)
        var kept: [[UInt64]] = []
        for time: UInt64 in 1...5 {
            let file = try #require(EventFile(path: path, sizeMax: 70))
            file.append(StatusReport.Event(time: time, kind: "disk", text: "a\nb"))
            file.flush()
            kept.append(file.read(last: 10).map(\.time))
        }
        #expect(kept.first == [1] && kept.last == [3, 4, 5])
    }

    @Test func `a bundle does not name hot keys`() {
        let json = #"{"events":[{"kind":"load","text":"p8 is hot: 90 % of this node's load; session:9f","time":1}]}"#
        let redacted = String(decoding: BundleRedaction.apply(to: Array(json.utf8)), as: UTF8.self)
        #expect(redacted == json.replacing("; session:9f", with: ""))
    }

    @Test func `a bundle omits the paths of HTTP URLs`() {
        let text = #"["url = \"https://a.test/T0/s3\"","redis://b/1 http://c http://d/"] HTTP://e:1/T0/s3"#
        #expect(BundleRedaction.apply(to: Array(text.utf8)) == Array(text.replacing("T0/s3", with: "...").utf8))
    }

    @Test func `reconnects are reported from the tenth in a minute, over all shards, with five names`() {
        var (node, shard) = (ClientIncidents(), ClientIncidents())
        let summary =
            "connections were lost or short-lived 10 times; reasons: x (10); "
            + "addresses: 0 (2), 1 (1), 2 (1), 3 (1), 4 (1) and others"
        let steps: [(UInt64, Int, String)] = [(0, 9, ""), (60, 0, ""), (61, 9, ""), (120, 0, ""), (120, 1, summary)]
        for (second, count, expected) in steps {
            for number in 0..<count { shard.count(.reconnects, "x", user: [], address: "\(number)") }
            node.take(from: &shard)
            let text = node.takeSummaries(at: .zero + .seconds(second)).map(\.text).joined()
            #expect(text == expected)
        }
    }

    @Test func `a single refusal is reported with its names cut short, also in a quiet period at shutdown`() {
        var incidents = ClientIncidents()
        let name = String(repeating: "x", count: 160)
        for isLast in [false, true] {
            incidents.count(.refusals, name + "y", user: [], address: "", room: RoomName("a"))
            let text = incidents.takeSummaries(at: .zero, isLast: isLast).map(\.text).joined()
            #expect(text == "clients were refused once; reasons: \(name) (1); rooms: a (1)")
        }
    }

    @Test func `a trace of a user's problems has only those, cut short, and merged pages add up what they skipped`() {
        let filter = TraceFilter(user: "a", onlyProblems: true)
        _ = recorder.poll("t", filter, at: .zero)
        for step in TraceStep.allCases {
            for user: UInt8 in [97, 98] {
                recorder.record(step, .room(RoomName("r")), user: [user], String(repeating: "x", count: 257))
            }
        }
        var page = recorder.poll("t", filter, at: .zero) ?? TracePage()
        #expect(page.records.map(\.step) == [.queued, .paused, .dropped, .refused])
        #expect(page.records.first?.detail.count == 256)
        page.skipped = 2
        #expect(TracePage(merging: [page, page]).skipped == 4)
    }

    @Test func `a trace state may have 512 bytes, and a request id 128`() {
        let parent = ArraySlice("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".utf8)
        let text = [UInt8](repeating: 120, count: 513)
        for (state, id, kept) in [(512, 128, 3), (513, 129, 1), (0, 0, 1)] {
            let tags = TraceTags(parent: parent, state: text[..<state], id: text[..<id])
            #expect(tags.members.count == kept)
        }
    }
}
