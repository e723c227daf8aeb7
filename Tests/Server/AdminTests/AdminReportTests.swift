import Primitives
import Testing

@testable import Admin

@Suite struct AdminReportTests {
    private func snapshot(_ values: [String: Double]) -> MetricSnapshot {
        var snapshot = MetricSnapshot(node: "n1")
        for (name, value) in values { snapshot.add([Metric<Double>(name, .gauge, "") { $0 }], of: value) }
        return snapshot
    }

    @Test func `the public status names no room, key or user, and a bundle names no key`() throws {
        let json = """
            {"node":"","mode":"","version":"","cluster":"","uptimeSeconds":0,"ready":true,"reason":"","degraded":false,
            "diskHealthy":true,"placementEpoch":0,"connections":0,"sessions":0,"publishesAccepted":0,"messagesSent":0,
            "logBytes":0,"nodes":[],"partitions":[],"warnings":["#warning"],"advice":["#advice"],"events":[
            {"time":1,"kind":"owner","text":"#owner"},{"time":1,"kind":"refusals","text":"#user"},
            {"time":1,"kind":"load","text":"of this node's load #busiest"}],
            "conditions":[{"name":"","severity":"","text":"#alert","labels":{},"since":0,"command":"","runbook":""}],
            "causes":[{"severity":"","text":"#cause","runbook":""}],
            "disk":{"path":"#disk","freeBytes":0,"totalBytes":0},
            "load":{"partitions":[{"id":0,"isKeys":true,"operations":0,"bytes":0,"share":0,"hot":false,
            "rooms":[{"name":"#room","rate":1}],"keys":[{"name":"#key","rate":1}]}]}}
            """
        func shown(_ bytes: [UInt8]) -> String {
            let parts = String(decoding: bytes, as: UTF8.self).split(separator: "#").dropFirst()
            return parts.map { String($0.prefix(while: \.isLetter)) }.sorted().joined(separator: " ")
        }
        #expect(shown(PublicStatus.redact(Array(json.utf8))) == "owner")
        #expect(shown(BundleRedaction.apply(to: Array(json.utf8))) == "advice alert cause disk owner room user warning")
        #expect([##"{"error":"#why"}"##, "[#a"].map { shown(PublicStatus.redact(Array($0.utf8))) } == ["why", ""])
        var (report, region) = (try StatusReport(json: Array(json.utf8)), RegionReport(role: .primary))
        region.problems = ["#problem"]
        region.diverged = ["#path"]
        report.region = region
        #expect(shown(PublicStatus.redact(Array(report.json().utf8))) == "owner")
    }

    @Test func `merged lists of rooms add up only rooms without an owner, and count those beyond the limit`() {
        func room(_ name: String, _ node: String?, bytes: Int, rate: Int, subscribers: Int) -> RoomList.Room {
            var room = RoomList.Room(name: name)
            room.node = node
            room.bytes = bytes
            room.subscribers = subscribers
            (room.rate, room.byteRate) = (rate, rate * 10)
            return room
        }
        let both = [
            room("a", nil, bytes: 1, rate: 3, subscribers: 2), room("b", "n1", bytes: 9, rate: 4, subscribers: 1),
        ]
        let lists = [RoomList(both), RoomList(both + [room("c", "n2", bytes: 5, rate: 1, subscribers: 5)])]
        let merged = RoomList.Order.allCases.map { RoomList(merging: lists, by: $0, limit: 2) }
        let rows: [[String]] = merged.map { $0.rooms.map { "\($0.name) \($0.rate) \($0.byteRate) \($0.subscribers)" } }
        #expect(rows == [["b 4 40 1", "c 1 10 5"], ["a 6 60 4", "b 4 40 1"], ["c 1 10 5", "a 6 60 4"]])
        #expect(RoomList(merging: [merged[0], RoomList()], by: .size, limit: 1).total == 3)
    }

    @Test func `a list of events has the newest that match, oldest first`() {
        let events = [5, 1, 2, 4, 3].map { StatusReport.Event(time: $0, kind: $0 == 4 ? "disk" : "peer", text: "") }
        let filters = [EventList.Filter(kinds: ["peer"], since: 2, limit: 9), .init(kinds: [], since: 0, limit: 2)]
        #expect(filters.map { EventList(events, $0).events.map(\.time) } == [[2, 3, 5], [4, 5]])
    }

    @Test func `a plan counts new replicas and new owners`() {
        let targets = [["b", "a"], ["a", "c", "d"], ["a", "c"]]
        let plan = PlacementPlan(moves: targets.map { .init(partition: 0, from: ["a", "b"], to: $0) })
        #expect([plan.copies, plan.owners] == [3, 1])
    }

    @Test func `a cluster is in contact if any node is, and has the problems of all nodes`() throws {
        var (one, other) = (RegionReport(role: .primary), RegionReport(role: .primary))
        one.silenceMilliseconds = 3001
        one.problems = ["b"]
        one.diverged = ["n1"]
        other.silenceMilliseconds = 3000
        other.problems = ["b", "a"]
        other.hasSameNamespaces = false
        one.progress.partitions = 4
        one.progress.writable = 3
        one.progress.copying = 1
        other.progress = one.progress
        let all = try #require(RegionReport(merging: [one, other]))
        #expect([all, one, RegionReport(role: .primary)].map(\.isInContact) == [true, false, false])
        #expect(all.problems + all.diverged == ["a", "b", "n1"] && !all.hasSameNamespaces)
        #expect([all.progress.writable, all.progress.copying] == [6, 2])
    }

    @Test func `the statistics of Redis are the fields of INFO`() {
        let info = [
            "connected_clients": "1", "pubsub_channels": "2", "pubsub_patterns": "3", "used_memory_human": "4M",
        ]
        let stats = RedisReport.Stats(info: info.merging(["total_commands_processed": "5"]) { $1 })
        let counts = [stats.connectedClients, stats.pubSubChannels, stats.pubSubPatterns, stats.totalCommandsProcessed]
        #expect(counts == [1, 2, 3, 5] && stats.usedMemory == "4M")
    }

    @Test(arguments: [(0.5, "ok"), (0.75, "a probe through Redis took 750 ms")])
    func `a probe through Redis must meet the objective for messages`(latency: Double, verdict: String) {
        var metrics = snapshot(["backplane_up": 1, "backplane_latency_seconds": latency])
        let objectives = Metric<[(String, Double)]>("slo_seconds", .gauge, "", by: "objective") { $0 }
        metrics.add([objectives], of: [("message_p95", 0.5), ("ping_p95", 9)])
        let health = SocketHealth(metrics, wait: SocketHealth.longestWait)
        #expect(health.json().hasSuffix(#""checks":{"loop":"ok","queues":"ok","backplane":"\#(verdict)"}}"#))
    }

    @Test func `signals are evaluated over their windows, and comparisons are strict`() {
        let signals: [Signal] = [
            .increase("c"), .increase("c", offset: 60), .delta("c", window: 30), .p95("h"), .metric("c").above(16),
            .metric("c").below(16), .time.minus(.metric("c")),
        ]
        var history = MetricHistory(for: signals)
        let histogram = Metric<UInt64>(histogram: "h", "", bounds: [10, 20]) { ([$0 * 25, $0 * 25, 0], 0) }
        for step in 0...4 {
            var metrics = snapshot(["c": Double(step * step)])
            metrics.add([histogram], of: UInt64(step))
            history.record(metrics, uptime: step * 30, time: 100)
        }
        #expect(signals.map { history.evaluate($0)[[:]]?.rounded() } == [12, 4, 7, 19, nil, nil, 84])
    }

    @Test func `conditions are listed by severity, with the time at which they began to hold`() {
        var tracker = ConditionTracker()
        let metrics = snapshot(["partitions_degraded": 1, "backup_last_run_failed": 1])
        let active: [[String]] = [0, 29, 30].map { (uptime: Int) in
            _ = tracker.observe(metrics, isReady: true, uptime: uptime, time: UInt64(uptime + 7))
            return tracker.active.map { "\($0.name) \($0.since)" }
        }
        #expect(active == [["BackupFailed 7"], ["BackupFailed 7"], ["QuorumLost 7", "BackupFailed 7"]])
    }

    @Test func `a condition's delay starts over after a break, and growth before the node is ready is ignored`() {
        var tracker = ConditionTracker()
        var raised: [String] = []
        for uptime in stride(from: 0, through: 70, by: 10) {
            let (degraded, failed): (Double, Double) = (uptime == 20 ? 0 : 1, uptime == 0 ? 0 : 1)
            let metrics = snapshot(["partitions_degraded": degraded, "postgres_outbox_failed_rows_total": failed])
            let changes = tracker.observe(metrics, isReady: uptime > 0, uptime: uptime, time: 0)
            for condition in changes.raised { raised.append("\(condition.name) \(uptime)") }
        }
        #expect(raised == ["QuorumLost 60"])
    }
}
