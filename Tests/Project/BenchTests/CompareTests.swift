import ArgumentParser
import Foundation
import HistoryChecker
import Primitives
import Testing

import struct Histogram.Histogram

@testable import bench

@Suite("The comparison")
struct CompareTests {
    // MARK: Schedule

    @Test("every target gets every round of every load, and each round starts with a different target")
    func schedule() {
        let schedule = CompareSchedule(
            workloads: CompareWorkload.allCases,
            targets: CompareTarget.allCases,
            size: .full
        )
        for target in CompareTarget.allCases {
            for depth in CompareSize.full.inFlight {
                let rounds = schedule.steps.filter {
                    $0.workload == .fanOut && $0.target == target && $0.inFlight == depth
                }
                #expect(rounds.map(\.round) == Array(0..<CompareSize.full.rounds))
            }
            let storms = schedule.steps.filter { $0.workload == .resumeStorm && $0.target == target }
            #expect(storms.map(\.round) == Array(0..<(target.isOther ? 0 : CompareSize.full.stormRounds)))
        }
        let guaranteed = schedule.steps.filter { $0.workload == .guaranteed }
        #expect(Set(guaranteed.map(\.target)) == [.cluster, .redisMode], "Pub/Sub keeps nothing")
        #expect(guaranteed.count == 2 * CompareSize.full.guaranteedRounds)
        // Never the same target twice in a row within a round, and the first of a round changes.
        let first = guaranteed.enumerated().filter { $0.offset % 2 == 0 }.map(\.element.target)
        for (one, next) in zip(first, first.dropFirst()) { #expect(one != next) }
    }

    @Test(
        "kills of both kinds are mixed, and none is missing",
        arguments: [(4, 2), (9, 3), (0, 2), (3, 0), (1, 5)]
    )
    func kills(_ owners: Int, _ masters: Int) {
        var size = CompareSize.quick
        size.kills = owners
        size.redisKills = masters
        let steps = CompareSchedule(workloads: [.failover], targets: CompareTarget.allCases, size: size).steps
        #expect(steps.filter { $0.target == .cluster }.map(\.round) == Array(0..<owners))
        #expect(steps.filter { $0.target == .redisMode }.map(\.round) == Array(0..<masters))
        if owners >= 2 * masters, masters > 0 {
            #expect(steps.first?.target == .cluster)
            for (one, next) in zip(steps, steps.dropFirst()) {
                #expect(one.target == .cluster || next.target == .cluster, "master kills are spread out")
            }
        }
    }

    // MARK: Failover of Redis

    /// Messages 1 to 3 are seen in the first epoch, and the new master has only 1 and 2. Message 4 gets the offset of
    /// message 3, which is sent again.
    private func failover(acknowledged third: UInt64?) -> (History, FinalLogs) {
        func record(_ kind: RecordKind, _ epoch: UInt32, _ message: UInt64, _ offset: UInt64, at time: UInt64)
            -> HistoryRecord
        {
            let time = Instant(nanoseconds: time)
            return HistoryRecord(
                invoked: time,
                returned: time,
                process: kind == .publish ? 1 : 2,
                kind: kind,
                room: 1,
                epoch: epoch,
                producer: kind == .publish ? 1 : 0,
                message: message,
                offset: offset
            )
        }
        var history = History()
        history.records = [
            record(.publish, 1, 1, 1, at: 1), record(.publish, 1, 2, 2, at: 2),
            record(.publish, third == nil ? 2 : 1, 3, third ?? 4, at: 3), record(.publish, 2, 4, 3, at: 3),
            record(.subscribe, 1, 0, 0, at: 1),
            record(.receive, 1, 1, 1, at: 11), record(.receive, 1, 2, 2, at: 12), record(.receive, 1, 3, 3, at: 13),
            record(.subscribe, 2, 0, 0, at: 20),
            record(.receive, 2, 1, 1, at: 21), record(.receive, 2, 2, 2, at: 22), record(.receive, 2, 4, 3, at: 23),
            record(.receive, 2, 3, 4, at: 24),
        ]
        let entries = [(1, 1), (2, 2), (3, 4), (4, 3)].map { ReplicaLog.Entry(offset: $0, message: $1) }
        return (history, FinalLogs(logs: [ReplicaLog(room: 1, replica: 1, epoch: 2, entries: entries)]))
    }

    @Test("a message that Redis showed and then lost counts as withdrawn, and breaks no guarantee")
    func withdrawn() {
        var (history, logs) = failover(acknowledged: nil)
        #expect(RedisFailoverHistory.join(&history, &logs) == 1)
        var options = CheckOptions()
        options.sessionsReadToEnd = true
        options.gapPolicy = .belowFloor
        #expect(HistoryChecker.check(history, finalLogs: logs, options: options).violations == [])
    }

    @Test("a message that was acknowledged before the failover must have kept its offset")
    func acknowledgedAndLost() {
        var (history, logs) = failover(acknowledged: 3)
        _ = RedisFailoverHistory.join(&history, &logs)
        let report = HistoryChecker.check(history, finalLogs: logs)
        #expect(report.violations.map(\.name) == [.inconsistentOffsets])
    }

    @Test("without redis-server only cluster mode is run")
    func alone() {
        let schedule = CompareSchedule(workloads: CompareWorkload.allCases, targets: [.cluster], size: .quick)
        #expect(!schedule.steps.isEmpty)
        #expect(schedule.steps.allSatisfy { $0.target == .cluster })
    }

    // MARK: Summary

    private func histogram(_ milliseconds: UInt64) -> Histogram<UInt64> {
        var histogram = LatencySummary.makeHistogram()
        for _ in 0..<100 { histogram.record(milliseconds * 1_000_000) }
        return histogram
    }

    private func guaranteed(_ rate: Double, lost: UInt64 = 0) -> GuaranteedRound.Result {
        GuaranteedRound.Result(
            acknowledgedRate: rate,
            deliveredRate: 3 * rate,
            cpuPerPublish: 20,
            cpuPerDelivery: 7,
            generatorCPU: 1,
            acknowledgement: histogram(5),
            arrival: histogram(6),
            delivery: DeliveryCounts(delivered: 3000, lost: lost),
            acknowledged: 1000,
            refused: 0
        )
    }

    private func fanOut(_ rate: Double) -> FanoutRound.Result {
        FanoutRound.Result(
            rate: rate,
            cpuMicroseconds: 1_000_000 / rate,
            generatorCPU: 0.2,
            latencies: [histogram(3)],
            delivery: DeliveryCounts(delivered: 1000),
            refused: 0,
            residentBytes: 3 << 20,
            descriptors: 1017,
            bytesPerDelivery: 300
        )
    }

    private func kill(_ silence: Double, raw: Double? = nil) -> FailoverRound.Result {
        FailoverRound.Result(
            victim: "n1, owner",
            longest: silence,
            medianRoom: silence / 2,
            roomsOver100: 0,
            readySeconds: 1,
            attempted: 100,
            acknowledged: 100,
            latency: histogram(2),
            delivery: DeliveryCounts(delivered: 100),
            violations: [],
            remarks: "",
            timeline: [1, 2, 3],
            raw: raw.map { FailoverRound.Raw(longest: $0, delivery: DeliveryCounts(delivered: 7), timeline: [4]) }
        )
    }

    private func results() -> CompareResults {
        var results = CompareResults()
        results.fanOut[.cluster] = [64: [fanOut(300), fanOut(100), fanOut(200)]]
        results.fanOut[.redisMode] = [64: [fanOut(100)]]
        results.fanOut[.redis] = [64: [fanOut(50)]]
        results.guaranteed[.cluster] = [guaranteed(1000), guaranteed(3000), guaranteed(1600)]
        results.guaranteed[.redisMode] = [guaranteed(1000)]
        results.failovers[.cluster] = [kill(50), kill(60), kill(70)]
        results.failovers[.redisMode] = [kill(7000, raw: 6500)]
        return results
    }

    private func summary(_ results: CompareResults, redis missing: String? = nil) -> CompareSummary {
        CompareSummary(
            results: results,
            workloads: [.fanOut, .guaranteed, .failover],
            amount: .quick,
            missing: [.redis: missing, .redisMode: missing, .nats: "no nats-server found"].compactMapValues { $0 }
        )
    }

    @Test("one report has cluster mode, redis mode and Redis in columns, figure by figure")
    func sideBySide() throws {
        let table = BenchmarkReport.Detail.sideBySide(summary(results()).measurements)
        #expect(
            table.columns == [
                "scenario", "figure", "cluster mode", "redis mode", "redis", "nats", "nchan",
                "cluster / redis mode", "cluster / redis",
            ]
        )
        let scenario = CompareScenario.fanOut(CompareSize.quick.subscribers, 64)
        let rate = try #require(table.rows.first { $0[0] == scenario && $0[1] == "op/s" })
        #expect(
            Array(rate[2...]) == ["200", "100", "50.0", "not run", "not run", "2.00", "4.00"],
            "medians and their ratios"
        )
        let publish = try #require(table.rows.first { $0[0] == CompareScenario.guaranteed && $0[1] == "op/s" })
        #expect(Array(publish[2...]) == ["1600", "1000", "not run", "", "", "1.60", ""])
        let memory = try #require(table.rows.first { $0[0] == scenario && $0[1] == "RSS MiB" })
        #expect(memory[2] == "3.00")
        for figure in ["mean ms", "p95 ms", "p99 ms", "CPU us/op", "descriptors", "lost", "duplicated", "reordered"] {
            #expect(table.rows.contains { $0[1] == figure }, "\(figure)")
        }
        #expect(table.rows.contains { $0[0] == CompareScenario.failover && $0[1] == "silence ms" })
    }

    @Test("what was not run says so and why, and has no figures")
    func notRun() throws {
        var results = results()
        results.fanOut[.redis] = nil
        results.fanOut[.redisMode] = nil
        results.guaranteed[.redisMode] = nil
        results.failovers[.redisMode] = nil
        let lines = summary(results, redis: "no redis-server found").measurements
        for line in lines where line.target.hasPrefix("redis") {
            #expect(line.notRun != nil && line.rate == nil && line.latency == nil, "\(line.scenario)")
        }
        #expect(lines.contains { $0.target == "redis mode" && $0.notRun == "no redis-server found" })
        #expect(lines.contains { $0.target == "nats" && $0.notRun == "no nats-server found" })
        let goals = Goal.comparing(lines)
        #expect(goals.allSatisfy { $0.isMet == nil && $0.verdict == "not measured" }, "nothing is invented")
    }

    @Test("an aborted load is reported with the reason, and fails the run")
    func brokenOff() {
        var results = results()
        results.guaranteed[.cluster] = nil
        results.fail(.guaranteed, .cluster, "the server closed 2 connections")
        let summary = summary(results)
        #expect(summary.breaches == ["guaranteed, cluster mode: the server closed 2 connections"])
        let line = summary.measurements.first {
            $0.scenario == CompareScenario.guaranteed && $0.target == "cluster mode"
        }
        #expect(line?.notRun == "the server closed 2 connections")
    }

    @Test("losses of all rounds are added up")
    func losses() throws {
        var results = results()
        results.guaranteed[.cluster]![0] = guaranteed(1000, lost: 2)
        results.guaranteed[.cluster]![2] = guaranteed(1000, lost: 3)
        let line = try #require(
            summary(results).measurements.first {
                $0.scenario == CompareScenario.guaranteedDelivery && $0.target == "cluster mode"
            }
        )
        #expect(line.delivery?.lost == 5)
        #expect(!Thresholds().breaches(of: [line]).isEmpty)
    }

    @Test("a refused message does not count as lost, but an accepted and undelivered one does")
    func refused() {
        var counter = DeliveryCounter()
        for number in [1, 2, 4, 6] { counter.receive(UInt64(number)) }
        #expect(counter.total(through: 8).lost == 4)
        #expect(counter.total(through: 8, except: [3, 8]).lost == 2)
        #expect(counter.total(through: 8, except: [4]).lost == 4, "it arrived anyway")
    }

    // MARK: Targets

    @Test("the figures decide whether targets are met, including at the boundaries")
    func goals() throws {
        var results = results()
        var goals = Goal.comparing(summary(results).measurements)
        #expect(goals.map(\.name) == ["guaranteed rooms", "silence at failover"])
        #expect(goals[0].measured == 1.6 && goals[0].verdict == "met")
        // The shorter of what redis mode and Redis itself showed: the harder comparison.
        #expect(goals[1].measured == 60.0 / 6500 && goals[1].isMet == true)
        results.guaranteed[.cluster] = [guaranteed(1500)]
        results.failovers[.cluster] = [kill(1300)]
        goals = Goal.comparing(summary(results).measurements)
        #expect(goals.map(\.verdict) == ["met", "met"])
        results.guaranteed[.cluster] = [guaranteed(1499)]
        results.failovers[.cluster] = [kill(1301)]
        goals = Goal.comparing(summary(results).measurements)
        #expect(goals.map(\.verdict) == ["not met", "not met"])
    }

    @Test("the RESP server's goals use the slowest command of each depth, and Pub/Sub's CPU")
    func shimGoals() {
        func lines(_ scenario: String, _ ours: Double, cpu: Double = 1) -> [bench.Measurement] {
            var lines = [
                bench.Measurement(scenario: scenario, target: "redis"),
                bench.Measurement(scenario: scenario, target: "vencejo"),
            ]
            lines[0].rate = 100
            lines[0].cpuMicroseconds = 1
            lines[1].rate = ours
            lines[1].cpuMicroseconds = cpu
            return lines
        }
        var measurements: [bench.Measurement] = []
        measurements += lines(RedisCommands.scenario(.set, 1), 90)
        measurements += lines(RedisCommands.scenario(.incr, 1), 84)
        measurements += lines(RedisCommands.scenario(.get, 16), 51)
        measurements += lines(RedisCommands.scenario(.getMiss, 1), 1)
        measurements += lines(RedisCommands.pubSubScenario(1000, 64), 100, cpu: 1.3)
        compareToRedis(&measurements)
        let goals = Goal.ofShim(measurements, depths: [1, 16], subscribers: 1000, inFlight: 64)
        #expect(goals.map(\.verdict) == ["not met", "met", "not met"])
        #expect(goals[0].measured == 0.84 && goals[0].remarks.contains("INCR"))
    }

    @Test("a scenario's name shows what differs between the loads of a run")
    func shapes() {
        func names(_ shapes: [RedisCommands.Shape]) -> [String] {
            shapes.map { RedisCommands.scenario(.set, $0, among: shapes) }
        }
        func shape(_ connections: Int, _ size: Int) -> RedisCommands.Shape {
            RedisCommands.Shape(depth: 16, connections: connections, size: size)
        }
        #expect(names([shape(1, 32)]) == [RedisCommands.scenario(.set, 16)])
        #expect(
            names([shape(1, 32), shape(50, 32)]).map { $0.suffix(16) } == [
                "ne, 1 connection", ", 50 connections",
            ]
        )
        #expect(names([shape(1, 32), shape(1, 4096)])[1].hasSuffix("pipeline, 4096 bytes"))
    }

    @Test("cache hit, miss and direct reads, and every command with a target, encode as RESP at any pipeline depth")
    func cacheWorkloads() throws {
        let names = Set(RedisWorkload.allCases.filter(\.hasTarget).map(\.rawValue))
        #expect(names == ["SET", "GET", "INCR", "LPUSH", "HSET", "XADD", "PUBLISH"])
        #expect(
            RedisWorkload.allCases.filter { !$0.hasTarget }.map(\.label)
                == ["GET (cache miss)", "HGETALL (direct)", "PUBLISH (stored)"]
        )
        for workload in RedisWorkload.allCases {
            for depth in [1, 16] {
                let batch = workload.batches(pipeline: depth, size: 8)[7]
                var at = 0
                var commands = 0
                while at < batch.count {
                    let cut = try batch[at...].withUnsafeBytes { try Cut.first(.resp, in: $0) }
                    at += try #require(cut).length
                    commands += 1
                }
                #expect(commands == depth, "\(workload)")
            }
        }
    }

    // MARK: Settings

    @Test("the Sentinels and the nodes of redis mode have the usual settings and WAIT 1")
    func settings() {
        let sentinel = RedisReplication.sentinelFile(port: 1, master: 2, directory: "/tmp")
        for line in [
            "sentinel monitor mymaster 127.0.0.1 2 2", "sentinel down-after-milliseconds mymaster 5000",
            "sentinel parallel-syncs mymaster 1", "sentinel failover-timeout mymaster 10000",
        ] { #expect(sentinel.contains(line + "\n")) }
        let node = ClusterFile.Node(id: "n1", gatewayPort: 1, meshPort: 2, adminPort: 3, dataDirectory: "/tmp")
        var file = ClusterFile(nodes: [node])
        #expect(file.text().contains("backplane = \"cluster\"") && !file.text().contains("[redis]"))
        file.redis = ClusterFile.Redis(port: 7, sentinels: [8, 9], waitReplicas: 1)
        for line in [
            "backplane = \"redis\"", "url = \"redis://127.0.0.1:7/0\"",
            "sentinels = [\"127.0.0.1:8\", \"127.0.0.1:9\"]", "wait_replicas = 1",
        ] { #expect(file.text().contains(line)) }
    }
}

@Suite("Profiles")
struct ProfileTests {
    @Test("the twelve profiles are listed")
    func names() {
        #expect(
            Profile.all.map(\.name) == [
                "connect surge", "sustained", "flood", "burst", "fan-out by room size",
                "single channel vs partitioned", "batch vs single", "compression on/off", "JSON vs binary",
                "sticky vs not", "failover", "resume storm",
            ]
        )
    }

    @Test("each profile has commands that this program accepts", arguments: 0..<12)
    func commands(_ index: Int) throws {
        let profile = Profile.all[index]
        let listed = try #require(List.tables()[1].rows.first { $0[0] == profile.name })
        #expect(!profile.commands.isEmpty)
        for command in profile.commands {
            #expect(listed[2].contains("bench " + command.joined(separator: " ")))
            // Parses the options and validates them, as a run does first.
            let parsed = try Bench.parseAsRoot(command)
            let named = try #require(Bench.configuration.subcommands.first { $0._commandName == command[0] })
            let nested = named.configuration.subcommands.first { $0._commandName == command.dropFirst().first }
            let expected = nested ?? named.configuration.defaultSubcommand ?? named
            #expect(type(of: parsed)._commandName == expected._commandName)
        }
    }

    @Test("every benchmark of the program is listed")
    func benchmarks() {
        let listed = Set(List.tables()[0].rows.map { $0[0] })
        let there = Bench.configuration.subcommands.flatMap { command -> [String] in
            let (name, parts) = (
                command._commandName, command.configuration.subcommands.filter { $0 != Generator.self }
            )
            return parts.isEmpty ? [name] : parts.map { "\(name) \($0._commandName)" }
        }
        #expect(listed == Set(there).subtracting(["list"]))
    }
}
