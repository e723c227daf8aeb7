import Testing

@testable import bench

@Suite struct CapacityTests {
    /// 10,000 connections get 100 deliveries a second, which takes one core and 1 GiB.
    private func phase(milliseconds: UInt64 = 10, gibibytes: UInt64 = 1) -> CapacityPhase {
        var phase = CapacityPhase(kind: .messages, label: "step", connections: 10_000, seconds: 1)
        phase.tally.messages.record(milliseconds * 1_000_000)
        phase.tally.acknowledgements.record(1_000_000)
        phase.tally.pings.record(1_000_000)
        phase.tally.published = 1
        phase.tally.delivery.delivered = 100
        phase.tally.bytes = 250_000
        phase.use = Utilization(nodes: [0.5, 0.5], memory: [gibibytes << 29, gibibytes << 29])
        phase.use.anonymousMemory = phase.use.memory
        return phase
    }

    @Test("a phase misses its objectives by being slow, incomplete or unmeasured")
    func objectives() throws {
        let names = ["handshake_p95", "message_p95", "ping_p95", "client_recovery", "errors", "churn"]
        let objectives = try Objectives(metrics: names.map { "slo_seconds{objective=\"\($0)\"} 0.25\n" }.joined())
        var phases = [phase(), phase(milliseconds: 300), phase(), phase(), phase(), phase(), phase(), phase()]
        phases[2].tally.published = 2
        phases[3].tally.closed = 50
        phases[4].tally.pings = LatencyCounts()
        phases[5].undelivered = 7
        phases[6].unansweredPings = 8
        phases[7].tally.foreignEpochs = 9
        let causes = phases.map { objectives.missed(by: $0).map { $0.prefix { $0 != " " } }.joined(separator: ",") }
        #expect(causes == ["", "message_p95", "errors", "churn", "ping_p95", "7", "8", "9"])
        #expect(throws: BenchError.self) { try Objectives(metrics: "") }

        var (limited, large) = (objectives, phase())
        large.use.memory = [100 << 20, 300 << 20]
        limited.memoryLimit = 300
        #expect(limited.missed(by: large) == [])
        limited.memoryLimit = 200
        #expect(limited.missed(by: large) == ["memory of a node 300 > 200 MiB"])

        var surge = CapacityPhase(kind: .surge, label: "step", connections: 1, seconds: 1.2, tally: phase().tally)
        (surge.tally.dialled, surge.tally.joined, surge.tally.handshakes) = (1, 1, surge.tally.pings)
        #expect(objectives.missed(by: surge) == [])
        surge.seconds = 2
        #expect(objectives.missed(by: surge) == ["seconds to subscribe 2.00 > 1.5"])
        surge.seconds = 1.50123456
        #expect(objectives.missed(by: surge) == ["seconds to subscribe 1.50123 > 1.5"])

        var joining = CapacityPhase(kind: .handshakes, label: "step", connections: 1, seconds: 1, tally: surge.tally)
        joining.tally.subscribes.record(1_000_000)
        #expect(objectives.missed(by: joining) == [])
        joining.tally.subscribes.record(8_000_000_000)
        #expect(objectives.missed(by: joining).map { $0.prefix(13) } == ["subscribe p95"])
    }

    @Test("send errors and imbalance cover all nodes and windows, and churn is that of the worst window")
    func stability() {
        var windows = [phase(), phase()]
        windows[1].use.nodes = [0.25, 0.75]
        windows[1].tally.closed = 5
        let pages = [1, 3].map { "messages_sent_total{node=\"n\"} 100\nsend_errors_total{node=\"n\"} \($0)\n" }
        #expect(Stability(windows, metrics: pages).table.rows.map { $0[1] } == ["0.02", "0.03", "0.25"])
        #expect(Stability(windows, metrics: [pages[0], ""]).sendErrors == nil)
    }

    @Test("the bottleneck is the saturated resource, even if that is the benchmark's own")
    func bottlenecks() {
        let cases: [(Utilization, String)] = [
            (Utilization(descriptors: 0.99), "file descriptors"),
            (Utilization(generators: [0.1, 1]), "a load generator"),
            (Utilization(busiestThread: 1), "an event loop"),
            (Utilization(machine: 2, machineCores: 2), "this machine"),
            (Utilization(machine: 1, stolen: 0.2, machineCores: 2), "the hypervisor"),
            (Utilization(machine: 1, stolen: 0.2, machineCores: 8), "the log"),
            (Utilization(), "the log"),
        ]
        for (use, name) in cases { #expect(use.bottleneck(commitsAreSlow: true).hasPrefix(name)) }
    }

    @Test("growth counts as drift only after the warm-up")
    func drift() {
        let series: [[UInt64]] = [[1, 4, 4], [3, 4, 5]]
        #expect(series.map { Drift($0.map { phase(gibibytes: $0) })?.missed.count } == [0, 1])
    }

    @Test("a leak in one of many nodes, or a cluster that has died, counts as drift although RSS is level")
    func hiddenDrift() {
        var windows = [phase(), phase(), phase()]
        for index in windows.indices { windows[index].use.anonymousMemory = Array(repeating: 100 << 20, count: 8) }
        windows[2].use.anonymousMemory[3] = 150 << 20
        #expect(Drift(windows)?.missed == ["worst node's RssAnon MiB drifts from 100 to 150"])
        windows[2].use.anonymousMemory[3] = 0
        #expect(Drift(windows)?.missed == ["worst node's RssAnon MiB drifts from 100 to 0"])
        windows[2].use.anonymousMemory = Array(repeating: 0, count: 8)
        #expect(Drift(windows)?.missed.contains("RssAnon MiB drifts from 800 to 0") == true)
    }

    @Test("a message of another length is not whole", arguments: [1, 128])
    func wholeMessages(size: Int) {
        var bytes: [UInt8] = []
        Payload.append(7, size: size, to: &bytes)
        bytes += #","offset":1}"#.utf8
        bytes.withUnsafeBytes { line in
            var end = 0
            #expect(Payload.next(in: line, &end) == 7)
            #expect(
                [size, 129, 500].map { Payload.isWhole(in: line, numberEnd: end, size: $0) } == [true, false, false]
            )
        }
    }

    @Test("sizing needs a load that met its objectives, and adds a spare node to what the scarcest resource takes")
    func sizing() throws {
        var report = BenchmarkReport(benchmark: "", machine: "", parameters: [], measurements: [phase().measurement])
        #expect(SizingModel(report) == nil)
        report.measurements[0].remarks = SizingModel.met
        report.breaches = ["target missed: another window"]
        #expect(SizingModel(report) == nil)
        report.breaches = []
        let rows = try #require(SizingModel(report)).tables(for: [10_000, 5_000_000], on: NodeType())[0].rows
        #expect(rows[0] == ["10000", "3", "quorum", "1.00", "1.15", "0.002", "measured load"])
        #expect(rows[1] == ["5000000", "126", "CPU", "500", "576", "1.00", "extrapolated, 500 x"])
    }
}
