import Keys
import PeerProtocol
import Primitives
import TestKit
import Testing

@testable import Broker

/// The time that a cluster agrees on, and that of its logs.
@Suite(.ownThread(nice: 5)) struct ClockTests {
    private static let hour: Int64 = 3_600_000
    private static let epoch: UInt64 = 1_700_000_000_000

    /// Nodes that exchange pulses. Each has its own monotonic clock, and network latency is not the same
    /// in both directions.
    private struct Pulses {
        var clocks: [ClusterClock]
        /// True time, in milliseconds.
        var time: UInt64 = 100_000
        /// Milliseconds that each wall clock is ahead.
        var ahead: [Int64]
        /// The offsets of the monotonic clocks, which all start at different times.
        var started: [UInt64]
        var heard: [[(sent: Instant, at: Instant)?]]
        var cut: Set<Int> = []
        var random = Xoshiro256(seed: 7)

        init(ahead: [Int64]) {
            self.ahead = ahead
            started = ahead.indices.map { UInt64($0) * 7919 }
            heard = ahead.map { _ in ahead.map { _ in nil } }
            clocks = []
            clocks = ahead.indices.map { ClusterClock(now: now($0)) }
        }

        func now(_ node: Int) -> Instant { .zero + .milliseconds(time - started[node]) }
        func wall(_ node: Int) -> Timestamp { UInt64(Int64(epoch + time) + ahead[node]) }

        mutating func run(seconds: Int) {
            let members = ahead.indices.map { NodeID(UInt64($0 + 1)) }
            for _ in 0..<seconds {
                for from in ahead.indices {
                    for to in ahead.indices where to != from && !cut.contains(from) && !cut.contains(to) {
                        let last = heard[from][to]
                        let pulse = NodePulse(
                            sent: now(from),
                            wall: wall(from),
                            echo: last?.sent ?? .zero,
                            held: last.map { now(from) - $0.at } ?? .zero
                        )
                        time += random.below(40)
                        heard[to][from] = (pulse.sent, now(to))
                        clocks[to].hear(pulse, from: members[from], at: now(to))
                    }
                }
                time += 900
                for node in ahead.indices { clocks[node].settle(wall: wall(node), at: now(node), members: members) }
            }
        }

        /// How far each node's idea of the time is off.
        var errors: [Int64] {
            clocks.indices.map { Int64(clocks[$0].time(at: now($0)) ?? 0) - Int64(epoch + time) }
        }
    }

    @Test("the time is the majority's, whatever the others' clocks say and whenever they jump")
    func majority() {
        for wrong in [Self.hour, -Self.hour, 5000, -5000] {
            var pulses = Pulses(ahead: [0, wrong, 0])
            pulses.run(seconds: 3)
            #expect(pulses.errors.allSatisfy { $0.magnitude <= 40 }, "\(pulses.errors)")
            let skews = pulses.clocks[0].skews(of: NodeID(1))
            #expect(skews.first { $0.node == NodeID(2) }.map { ($0.milliseconds - wrong).magnitude <= 80 } == true)
            pulses.ahead = [0, 0, -wrong]
            pulses.run(seconds: 3)
            #expect(pulses.errors.allSatisfy { $0.magnitude <= 40 }, "\(pulses.errors)")
        }
    }

    @Test("without a majority the agreed time keeps running, and of two clocks the one that did not jump wins")
    func withoutMajority() {
        var pulses = Pulses(ahead: [0, 0, 0])
        pulses.run(seconds: 3)
        pulses.cut = [0]
        pulses.ahead[0] = Self.hour
        pulses.run(seconds: 100)
        #expect(pulses.errors.allSatisfy { $0.magnitude <= 40 }, "\(pulses.errors)")
        for wrong in [Self.hour, -Self.hour] {
            var pair = Pulses(ahead: [0, 0])
            pair.run(seconds: 3)
            pair.ahead[1] = wrong
            pair.run(seconds: 100)
            #expect(pair.errors.allSatisfy { $0.magnitude <= 60 }, "\(pair.errors)")
        }
        var alone = Pulses(ahead: [Self.hour])
        alone.run(seconds: 2)
        #expect(alone.errors == [Self.hour], "it has no other")
        alone.ahead = [0]
        alone.run(seconds: 2)
        #expect(alone.errors == [0])
    }

    @Test("a node that starts and knows only two clocks follows the one that is closer to its log's time")
    func tieAfterStart() {
        for wrong in [Self.hour, -Self.hour] {
            var pulses = Pulses(ahead: [0, wrong, 0])
            pulses.cut = [2]
            pulses.run(seconds: 3)
            // The log of a new partition has no time, and the other one was last written a minute ago.
            let now = pulses.now(0)
            for logTime in [0, Self.epoch + pulses.time - 60_000, 0] {
                pulses.clocks[0].note(logTime: logTime, at: now)
            }
            #expect(pulses.errors[0].magnitude <= 40)
            pulses.run(seconds: 3)
            #expect(pulses.errors[0].magnitude <= 40)
        }
    }

    @Test("a suspended machine, whose monotonic clock stopped too, has the right time one pulse later")
    func suspended() {
        var pulses = Pulses(ahead: [0, 0, 0])
        pulses.run(seconds: 3)
        pulses.started[1] += 60_000
        pulses.time += 60_000
        pulses.run(seconds: 3)
        #expect(pulses.errors.allSatisfy { $0.magnitude <= 40 }, "\(pulses.errors)")
    }

    @Test("a pulse with nonsensical values changes nothing and crashes nothing")
    func nonsense() {
        var clock = ClusterClock(now: .zero)
        let now = Instant.zero + .seconds(10)
        for (wall, echo, held) in [(UInt64.max, UInt64(1), UInt64.max), (0, .max, 0), (.max, 1, 0), (0, 1, 1)] {
            let pulse = NodePulse(
                sent: Instant(nanoseconds: .max),
                wall: wall,
                echo: Instant(nanoseconds: echo),
                held: Interval(nanoseconds: held)
            )
            clock.hear(pulse, from: NodeID(2), at: now)
        }
        clock.settle(wall: Self.epoch, at: now, members: [NodeID(1)])
        #expect(clock.time(at: now) == Self.epoch)
    }

    @Test("a log's time that is ahead never stands still and never goes back")
    func logTime() {
        var time = LogTime()
        let start = Instant.zero + .seconds(5)
        #expect(time.reading(at: start) == 0)
        time.note(Self.epoch, at: start)
        var last = Self.epoch
        // The entries are so close together that each step alone would round down to zero.
        for step in UInt64(1)...10_000 {
            let now = start + .milliseconds(step)
            let reading = time.reading(at: now)
            #expect(reading >= last)
            last = reading
            time.note(reading, at: now)
        }
        #expect((7400...7500).contains(last - Self.epoch))
    }

    // MARK: Clusters

    /// Makes node `number` the owner of the keys.
    private func make(_ number: Int, ownKeysOf cluster: MiniCluster) throws {
        _ = cluster.request(1, .move(PartitionID(2), NodeID(UInt64(number))))
        for _ in 0..<40 where cluster.keyOwner() != number { cluster.run(milliseconds: 500) }
        try #require(cluster.keyOwner() == number)
    }

    private func ask(_ cluster: MiniCluster, _ line: String) -> String {
        let client = MiniClient(cluster, on: 1)
        let command = client.execute(line)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        client.close()
        return client.reply(command).split(separator: "\r\n").joined(separator: " ")
    }

    @Test("one node's clock is an hour off: keys live as long as they should, whoever owns them", arguments: [1, -1])
    func wrongClock(direction: Int64) throws {
        let cluster = try MiniCluster(partitions: 2) { $0.keyPartitions = 1 }
        cluster.ahead[NodeID(2)] = direction * Self.hour
        cluster.run(milliseconds: 5000)
        try make(1, ownKeysOf: cluster)
        #expect(ask(cluster, "SET session x EX 1800") == "+OK")
        try make(2, ownKeysOf: cluster)
        let left = Int(ask(cluster, "TTL session").dropFirst()) ?? 0
        #expect((1770...1800).contains(left), "\(left)")
        #expect(ask(cluster, "SET lock x EX 2") == "+OK")
        try make(3, ownKeysOf: cluster)
        cluster.run(milliseconds: 2000)
        #expect(ask(cluster, "EXISTS lock") == ":0")
        #expect(ask(cluster, "EXISTS session") == ":1")
        let told = cluster.events.filter { if case .clockWrong = $0.1 { true } else { false } }
        #expect(told.map(\.0) == [NodeID(2)], "only the skewed node reports it, once")
        cluster.ahead = [:]
        cluster.run(milliseconds: 3000)
        #expect(cluster.events.contains { if case .clockRight = $0.1 { $0.0 == NodeID(2) } else { false } })
    }

    @Test("a lock that is taken at the end of a stall lives as long as any other")
    func stall() throws {
        let cluster = try MiniCluster(partitions: 2) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 2000)
        try make(1, ownKeysOf: cluster)
        let client = MiniClient(cluster, on: 1)
        cluster.hold(1)
        for _ in 0..<2 {
            _ = client.execute("INCR waiting")
            cluster.run(milliseconds: 50)
        }
        _ = client.execute("SET lock x PX 1000")
        cluster.settle()
        cluster.release()
        let left = Int(ask(cluster, "PTTL lock").dropFirst()) ?? 0
        #expect((980...1000).contains(left), "\(left)")
    }

    @Test("in a log that is an hour ahead, a lock lives no longer than four thirds of its time to live")
    func logAhead() throws {
        let cluster = try MiniCluster(partitions: 2) { $0.keyPartitions = 1 }
        for node in cluster.ids { cluster.ahead[node] = Self.hour }
        cluster.run(milliseconds: 2000)
        try make(2, ownKeysOf: cluster)
        #expect(ask(cluster, "SET old x EX 60") == "+OK")
        cluster.ahead = [:]
        cluster.run(milliseconds: 5000)
        try make(1, ownKeysOf: cluster)
        #expect(cluster.broker(1).status().logTimeLead > .seconds(3500))
        #expect(ask(cluster, "SET lock x EX 30") == "+OK")
        cluster.run(milliseconds: 29_000)
        #expect(ask(cluster, "EXISTS lock") == ":1", "not too soon")
        cluster.run(milliseconds: 12_000)
        #expect(ask(cluster, "EXISTS lock") == ":0")
        #expect(ask(cluster, "EXISTS old") == ":1")
    }

    @Test("a node that starts with a wrong clock and is made an owner at once writes the cluster's time")
    func restartedOwner() throws {
        let cluster = try MiniCluster(partitions: 2) { $0.keyPartitions = 1 }
        cluster.run(milliseconds: 5000)
        try make(1, ownKeysOf: cluster)
        #expect(ask(cluster, "SET session x EX 1800") == "+OK")
        cluster.ahead[NodeID(2)] = Self.hour
        let disk = cluster.disk(2)
        cluster.kill(2)
        try cluster.revive(2, disk)
        // Only it can be elected.
        cluster.broker(3).onDisk(.full)
        cluster.kill(1)
        cluster.run(milliseconds: 3000)
        try #require(cluster.keyOwner() == 2)
        let client = MiniClient(cluster, on: 2)
        let command = client.execute("TTL session")
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        let left = client.reply(command).split(separator: "\r\n").first.flatMap { Int($0.dropFirst()) } ?? 0
        #expect((1780...1800).contains(left), "\(left)")
    }

    @Test("what is written in the first moment of a new cluster has the cluster's time, whoever owns it")
    func formation() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.ahead[NodeID(2)] = Self.hour
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        for round in 0..<100 {
            for (row, client) in clients.enumerated() { client.publish("room-\(round % 8 + row)", "x") }
            cluster.run(milliseconds: 10)
        }
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, clients)
        #expect(clients.allSatisfy { $0.published.count == 100 })
        for number in 1...3 { #expect(cluster.broker(number).status().logTimeLead < .seconds(1), "node \(number)") }
    }
}
