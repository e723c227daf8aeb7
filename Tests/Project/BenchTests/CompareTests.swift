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

    @Test("every target gets every round of the loads that it can run, and each round starts with a different target")
    func schedule() {
        let schedule = CompareRound.schedule(.full, targets: CompareTarget.allCases)
        let fanOuts = schedule.filter { $0.workload == .fanOut }
        #expect(fanOuts.count == 2 * 7 && fanOuts.allSatisfy { Set($0.targets) == Set(CompareTarget.allCases) })
        for workload in [CompareWorkload.guaranteed, .latency, .failover] {
            let rounds = schedule.filter { $0.workload == workload }
            #expect(rounds.map(\.number) == Array(0..<CompareSize.full.rounds(of: workload)))
            #expect(rounds.prefix(2).map(\.targets) == [[.cluster, .redisMode], [.redisMode, .cluster]])
        }
        #expect(schedule.suffix(4).allSatisfy { $0.workload == .redisFailover && $0.targets == [.redisMode] })
    }

    @Test("a run that is late leaves out repetitions, but no workload")
    func late() {
        let schedule = CompareRound.schedule(.standard, targets: CompareTarget.modes)
        #expect(!schedule.contains { $0.isOverdue(.standard, after: 10) })
        let left = schedule.filter { !$0.isOverdue(.standard, after: 150) }
        #expect(left.map(\.workload) == [.fanOut, .guaranteed, .latency, .failover, .redisFailover])
    }

    @Test(
        "a run whose length the user has set leaves nothing out",
        arguments: [["--full"], ["--rounds", "9"], ["--seconds", "9"], ["--kills", "9"], ["--redis-kills", "9"]]
    )
    func chosenLength(_ options: [String]) throws {
        let size = try Compare.parse(options).amount()
        #expect(!CompareRound.schedule(size, targets: CompareTarget.modes).contains { $0.isOverdue(size, after: 1000) })
    }

    @Test(
        "options that leave nothing to measure are refused with the next step",
        arguments: [
            (["--workloads", ""], "name a workload"), (["--workloads", "failover", "--kills", "0"], "--kills above 0"),
            (["--workloads", "redis-failover", "--no-redis"], "a Redis with replicas"),
            (["--workloads", "fanout"], "no workload named fanout: choose from fan-out, guaranteed,"),
        ]
    )
    func nothingToMeasure(_ options: [String], advice: String) throws {
        let error = try #require(throws: (any Error).self) { try Compare.parse(options) }
        #expect(Compare.message(for: error).contains(advice))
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

    private func kill(_ silence: Double, lost: UInt64 = 0) -> FailoverRound.Result {
        FailoverRound.Result(
            victim: "n1, owner",
            longest: silence,
            medianRoom: silence / 2,
            roomsOver100: 0,
            readySeconds: 1,
            attempted: 100,
            acknowledged: 100,
            latency: histogram(2),
            delivery: DeliveryCounts(delivered: 100, lost: lost),
            violations: lost > 0 ? ["\(lost) x lost-write"] : [],
            remarks: "",
            timeline: [1, 2, 3],
            raw: nil
        )
    }

    private func results() -> CompareResults {
        var results = CompareResults()
        results.fanOut[.cluster] = [64: [fanOut(300), fanOut(100), fanOut(200)]]
        results.fanOut[.redisMode] = [64: [fanOut(100)]]
        results.fanOut[.redis] = [64: [fanOut(50)]]
        results.guaranteed[.cluster] = [guaranteed(1000), guaranteed(3000), guaranteed(1600)]
        results.guaranteed[.redisMode] = [guaranteed(1000)]
        results.latency = [.cluster: [guaranteed(500)], .redisMode: [guaranteed(500)]]
        results.failovers = [.cluster: [kill(50), kill(60), kill(70)], .redisMode: [kill(30), kill(30), kill(90)]]
        results.redisFailovers = [kill(7000, lost: 3)]
        return results
    }

    private func summary(_ results: CompareResults) -> CompareSummary {
        CompareSummary(results: results, amount: .standard, targets: CompareTarget.allCases)
    }

    private func board(_ results: CompareResults, isOptimized: Bool = true, isInMemory: Bool = false) -> Scoreboard {
        let redis = RedisSetup(binary: "redis-server", version: "7.0.15", topology: .sentinel, fsync: .everysec)
        return Scoreboard(
            summary(results).measurements,
            .standard,
            CompareConditions(redis: redis, messageSize: 128, isOptimized: isOptimized, isInMemory: isInMemory)
        )
    }

    @Test("the table has the medians and losses of both modes, and keeps a killed node apart from a killed master")
    func table() {
        let board = board(results())
        #expect(board.sides.map(\.name) == ["cluster mode", "Redis mode"])
        #expect(board.sections.count == 4 && board.sections[2].title == "A Vencejo node is killed (3 times)")
        #expect(board.sections[0].rows.map(\.cells) == [["1,600", "1,000"], ["200", "100"]])
        #expect(board.sections[2].rows.map(\.cells) == [["60.0 ms", "30.0 ms"], ["0 of 300", "0 of 300"]])
        #expect(board.sections[3].rows.map(\.cells) == [["has no Redis", "7,000 ms"], ["has no Redis", "3 of 100"]])
        #expect(board.charts.last?.bars.map(\.text) == ["60.0 ms, 0 lost", "30.0 ms, 0 lost", "7,000 ms, 3 lost"])
    }

    @Test("the terminal gets 80 columns, with bars in proportion to their figures")
    func terminal() {
        var results = results()
        results.guaranteed = [.cluster: [guaranteed(1_000_010)], .redisMode: [guaranteed(500_005)]]
        let text = board(results, isOptimized: false).text(machine: String(repeating: "a long name ", count: 10))
        let lines = text.split(separator: "\n")
        #expect(lines.allSatisfy { $0.count <= 80 }, "\(text)")
        let bars = lines.filter { $0.contains("█") }.prefix(2)
        #expect(bars.map { $0.count { $0 == "█" } } == [34, 17])
        #expect(bars.map { $0.split(separator: " ").last } == ["1,000,010", "500,005"])
    }

    @Test("a debug build, and files that are not on a disk, get a warning")
    func warnings() {
        #expect(board(results()).warnings.isEmpty)
        #expect(board(results(), isOptimized: false).text(machine: "").contains("Warning: This build is not optimized"))
        #expect(board(results(), isInMemory: true).text(machine: "").contains("TMPDIR"))
    }

    @Test("neither a slower cluster mode nor a loss with Redis's master fails the run, but a loss with a node does")
    func verdict() {
        var results = results()
        results.guaranteed[.cluster] = [guaranteed(1)]
        results.failovers[.cluster] = [kill(9000)]
        #expect(summary(results).breaches(Thresholds()) == [])
        results.failovers[.cluster] = [kill(50, lost: 1)]
        #expect(summary(results).breaches(Thresholds()).contains("cluster mode: 1 x lost-write"))
    }

    @Test("an aborted load is reported with the reason, and fails the run")
    func brokenOff() {
        var results = results()
        results.guaranteed[.cluster] = nil
        results.fail(.guaranteed, .cluster, "the server closed 2 connections")
        let summary = summary(results)
        #expect(summary.breaches(Thresholds()) == ["guaranteed, cluster mode: the server closed 2 connections"])
        let line = summary.measurements.first {
            $0.scenario == CompareScenario.guaranteed && $0.target == "cluster mode"
        }
        #expect(line?.notRun == "the server closed 2 connections")
        #expect(board(results).sections[0].rows[0].cells == ["failed", "1,000"])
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

    @Test("the Sentinels and the nodes of Redis mode have the usual settings and WAIT 1")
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
