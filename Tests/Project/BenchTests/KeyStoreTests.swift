import ArgumentParser
import Glibc
import Testing

@testable import bench

@Suite("Benchmarks of the key store")
struct KeyStoreTests {
    @Test("the options of bench redis need no subcommand")
    func defaultSubcommand() throws {
        let command = try Bench.parseAsRoot(["redis", "--commands", "GET", "--nodes", "3"])
        #expect((command as? RedisCommands)?.nodes == 3)
    }

    @Test("a list of names is case-insensitive, and rejected if one is unknown")
    func choice() {
        #expect(Choice<BenchmarkCommand>(argument: "set,GET")?.cases == [.set, .get])
        #expect(Choice<BenchmarkCommand>(argument: "GET,GOT") == nil)
        #expect(Choice<BenchmarkCommand>(argument: "") == nil)
    }

    @Test("latency has an upper bound and a rate a lower bound, on the median per-round ratio to Redis")
    func replicatedGoals() {
        var table = ReplicatedTable(others: ["redis", "valkey"])
        let rounds: [String: [Double]] = ["vencejo": [15, 30, 90], "redis": [10, 60, 30], "valkey": [15, 30, 90]]
        table.add(.single, .get, at: .owner, rounds)
        table.add(.single, .set, at: .owner, rounds)
        table.add(.many, .set, at: .other, rounds)
        table.add(.many, .set, at: .owner, rounds)
        table.add(.pipelined, .get, at: .other, ["vencejo": [1]])
        let rows = table.details.flatMap(\.rows)
        #expect(rows[0][2...7] == ["30.0", "15.0 to 90.0", "30.0", "1.50", "30.0", "1.00"])
        #expect(rows.map(\.last) == ["not met", "met", "met", "", "not measured"])
        #expect(table.breaches == ["target missed: 1 of 3 goals are not met"])
    }

    @Test("strings are judged by their bytes per key, and other types by their ratio to Redis")
    func memoryGoals() {
        var table = MemoryTable(servers: ["vencejo", "redis"])
        for (set, keys) in [(DataSet.hashes, 2000.0), (.strings, 30_000)] {
            for (server, bytes) in [100.0, 200].enumerated() {
                table.add(set, server: server, full: MemoryReading(resident: bytes * keys, used: 0), left: nil)
            }
        }
        let (detail, breaches) = table.judge(scale: 0.01)
        #expect(detail.rows.map { $0[4] } == ["100", "200", "100", "200"])
        #expect(detail.rows.map { $0[5] } == ["", "0.500", "", "0.500"])
        #expect(detail.rows.map { $0[7] } == ["met", "", "not met", ""])
        #expect(breaches.count == 1)
    }

    @Test("a string has a key of 16 bytes and a value of 32, and the members of a set differ")
    func dataSets() {
        for number in [0, 7, 2_999_999] {
            #expect(DataSet.strings.command(number).map(\.utf8.count) == [3, 16, 32])
            #expect(Set(DataSet.wordSets.command(number).dropFirst(2)).count == 8)
            #expect(Set(DataSet.integerSets.command(number).dropFirst(2)).count == 10)
        }
    }

    @Test("processor time is divided by the commands of all rounds, and by the time that they took")
    func processorUse() {
        var use = ProcessorUse()
        use.add(1000, rate: 1000, times: [500_000, 600_000, 400_000])
        use.add(3000, rate: 3000, times: [300_000, 1_000_000, 800_000])
        #expect(use.cells == [200, 400, 300, 1.8].map(format))
    }

    @Test("the rate of redis-benchmark is found after its warnings, unless the run was too short to have one")
    func rate() {
        let head = "WARNING: Could not fetch server CONFIG\n\"test\",\"rps\",\"avg_latency_ms\"\n"
        #expect(ReplicatedLoad.rate(inCSV: head + "\"GET key\",\"74271.5\",\"0.3\"\n") == 74271.5)
        #expect(ReplicatedLoad.rate(inCSV: head + "\"GET key\",\"inf\",\"0.3\"\n") == nil)
        #expect(ReplicatedLoad.rate(inCSV: head) == nil)
    }

    @Test("bare syncs can be timed, and leave no file behind")
    func bareSyncs() throws {
        let workspace = try Workspace(keep: false)
        let timings = try BareFile.timeSyncs(seconds: 0.01, directory: workspace.path)
        #expect(timings.microseconds(0) > 0 && timings.microseconds(0.5) <= timings.microseconds(1))
        #expect(rmdir(workspace.path) == 0)
    }

    @Test("a pipe waits for all lines of its replies, and an error among them is thrown")
    func pipe() throws {
        func exchange(replies: String, lines: Int) throws {
            let (near, far) = try connectedPairs(count: 1)[0]
            defer { close(far) }
            let pipe = RedisPipe(BlockingSocket(descriptor: near))
            #expect(send(far, replies, replies.utf8.count, 0) == replies.utf8.count)
            shutdown(far, Int32(SHUT_WR))
            try pipe.exchange(RedisBatch(["GET", "a"], replyLines: lines))
        }
        try exchange(replies: "$3\r\n1-0\r\n$-1\r\n", lines: 3)
        for (replies, lines, text) in [
            ("+OK\r\n-LOADING no quorum\r\n", 2, "-LOADING no quorum"),
            ("+OK\r\n", 2, "the server closed a connection"),
            ("$1\r\nx\r\n", 1, "a reply is longer than expected"),
        ] {
            let error = #expect(throws: BenchError.self) { try exchange(replies: replies, lines: lines) }
            #expect(error?.description == text)
        }
    }
}
