import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct LoadTests {
    private func load(_ partition: Int, _ operations: UInt64, bytes: UInt64 = 0) -> PartitionLoad {
        PartitionLoad(partition: PartitionID(UInt32(partition)), operations: operations, bytes: bytes)
    }

    private func at(_ seconds: Int) -> Instant { Instant(nanoseconds: UInt64(seconds) * 1_000_000_000) }

    private let rule: LoadRule = {
        var rule = LoadRule()
        rule.hotRate = 100
        rule.hotAfter = .seconds(10)
        rule.autoBalance = true
        return rule
    }()

    // MARK: Measuring

    @Test("a meter follows a rate within ten turns, and forgets it when it ends")
    func meter() {
        var meter = LoadMeter()
        for _ in 0..<10 {
            for _ in 0..<20 { meter.count(50, bytes: 6400) }
            meter.turn(after: .seconds(1))
        }
        let busy = meter.load(of: PartitionID(1))
        #expect((900...1000).contains(busy.operations) && (115_000...128_000).contains(busy.bytes))
        #expect(busy.weight == Double(busy.operations) + Double(busy.bytes) / 1024)
        for _ in 0..<60 { meter.turn(after: .milliseconds(500)) }
        #expect(meter.load(of: PartitionID(1)) == load(1, 0))
    }

    @Test("the busiest rooms are found among ten thousand, and no rate is overstated")
    func rooms() {
        var random = Xoshiro256(seed: 5)
        var rooms = FrequentNames()
        var told: [NameLoad] = []
        for _ in 0..<20 {
            for _ in 0..<2000 {
                // Three rooms have 30, 20 and 10 % of the publishes.
                let draw = random.below(10)
                let number = draw < 3 ? 1 : draw < 5 ? 2 : draw < 6 ? 3 : 100 + random.below(10_000)
                rooms.count(Array("room-\(number)".utf8)[...], PartitionID(UInt32(number % 7)), weight: 1)
            }
            told = rooms.turn(after: .seconds(1))
        }
        #expect(told.count <= FrequentNames.told)
        #expect(told.prefix(3).map { String(decoding: $0.name, as: UTF8.self) } == ["room-1", "room-2", "room-3"])
        for (row, rate) in zip(told, [600.0, 400, 200]) {
            #expect(Double(row.rate) > rate * 0.5 && Double(row.rate) < rate * 1.15, "\(row)")
        }
        #expect(told.dropFirst(3).allSatisfy { $0.rate < 60 }, "\(told)")
        for _ in 0..<60 { told = rooms.turn(after: .seconds(1)) }
        #expect(told.isEmpty, "what has ended is forgotten")
    }

    @Test("the keys of Redis commands are counted, wherever a command has them, and its other arguments are not")
    func keys() {
        var batch = KeyBatch(kind: .commands)
        func command(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { Array($0.utf8) } }
        batch.items = [
            .command(database: 0, arguments: command("SET busy value")),
            .command(database: 0, arguments: command("EVALSHA 0123 1 busy busy-argument")),
            .command(database: 0, arguments: command("SCAN 0")),
            .transaction(watches: [], commands: [(0, command("INCR busy")), (0, command("GET other"))]),
        ]
        var names = BusyNames(seed: 3)
        for _ in 0..<6400 { batch.encoded().withUnsafeBytes { names.sample(batch: $0, PartitionID(64)) } }
        names.turn(after: .seconds(1))
        #expect(names.busiest.map { String(decoding: $0.name, as: UTF8.self) } == ["busy", "other"])
        let rates = names.busiest.map { Double($0.rate) * 4 / 6400 }
        #expect((2...4).contains(rates[0]) && (0.6...1.4).contains(rates[1]), "\(rates)")
    }

    // MARK: Hot partitions

    @Test("a partition turns hot after a sustained share and rate, is reported once, and cools down as slowly")
    func hot() {
        var partitions = HotPartitions()
        let busy = [load(1, 300), load(2, 100)]
        for second in 0..<10 { #expect(partitions.judge(busy, now: at(second), rule).isEmpty) }
        #expect(partitions.judge(busy, now: at(10), rule) == [.hot(busy[0], share: 0.75)])
        #expect(partitions.hot == [PartitionID(1)])
        #expect(partitions.judge(busy, now: at(30), rule).isEmpty)
        // It stays hot above half of the thresholds, and during a brief dip below them.
        for second in 31..<60 { #expect(partitions.judge([load(1, 60)], now: at(second), rule).isEmpty) }
        for second in 60..<69 { #expect(partitions.judge([load(1, 40)], now: at(second), rule).isEmpty) }
        #expect(partitions.judge(busy, now: at(69), rule).isEmpty)
        #expect(partitions.judge([load(1, 40)], now: at(80), rule).isEmpty)
        #expect(partitions.judge([], now: at(90), rule) == [.cool(PartitionID(1))])
        #expect(partitions.hot.isEmpty)
    }

    @Test("neither a busy partition among busy ones nor the only one of an idle node is hot; bytes count")
    func notHot() {
        var partitions = HotPartitions()
        for second in 0..<60 {
            #expect(partitions.judge((0..<4).map { load($0, 1000) }, now: at(second), rule).isEmpty)
        }
        for second in 60..<120 { #expect(partitions.judge([load(7, 99)], now: at(second), rule).isEmpty) }
        let large = load(8, 10, bytes: 1 << 20)
        _ = partitions.judge([large], now: at(120), rule)
        #expect(partitions.judge([large], now: at(130), rule) == [.hot(large, share: 1)])
    }

    // MARK: Balance

    private func node(_ id: UInt64, weight: Int = 1, isAble: Bool = true, _ loads: [PartitionLoad])
        -> LoadBalance.Node
    {
        LoadBalance.Node(id: NodeID(id), weight: weight, isAble: isAble, loads: loads)
    }

    private func table(_ rows: [[UInt64]]) -> PlacementTable {
        PlacementTable(version: 1, replicas: rows.map { $0.map { NodeID($0) } })
    }

    @Test("a move minimizes the load of the busier node, among nodes that have a replica and may lead")
    func move() {
        let placed = table([[1, 2, 3], [1, 2, 3], [1, 3, 2], [2, 3, 1], [3, 1, 2]])
        let one = [load(0, 500), load(1, 300), load(2, 100)]
        func moved(_ nodes: [LoadBalance.Node], _ table: PlacementTable, without: [UInt32] = []) -> LoadBalance.Move? {
            LoadBalance.move(nodes, table, without: without.map { PartitionID($0) })
        }
        let nodes = [node(1, one), node(2, [load(3, 200)]), node(3, [load(4, 50)])]
        #expect(moved(nodes, placed) == .init(partition: PartitionID(0), from: NodeID(1), to: NodeID(3)))
        #expect(moved(nodes, placed, without: [0]) == .init(partition: PartitionID(1), from: NodeID(1), to: NodeID(3)))
        // Node 3 has no replica of the first two.
        let fewer = table([[1, 2], [1, 2], [1, 3], [2, 3], [3, 1]])
        #expect(moved(nodes, fewer) == .init(partition: PartitionID(1), from: NodeID(1), to: NodeID(2)))
        let draining = [nodes[0], nodes[1], node(3, isAble: false, [load(4, 50)])]
        #expect(moved(draining, placed) == .init(partition: PartitionID(1), from: NodeID(1), to: NodeID(2)))
        // A partition that is not at its preferred owner is already moving.
        let onTheWay = table([[3, 1, 2], [3, 1, 2], [1, 2, 3], [2, 3, 1], [3, 1, 2]])
        #expect(moved(nodes, onTheWay)?.partition == PartitionID(2))
        // A node of weight 3 may carry three times as much.
        #expect(moved([node(1, weight: 3, one), node(2, [load(3, 300)]), node(3, [load(4, 300)])], placed) == nil)
    }

    @Test("a partition that outweighs all others stays, and the other partitions of its node move away")
    func giant() {
        let placed = table([[1, 2], [1, 2], [2, 1]])
        var nodes = [node(1, [load(0, 1000), load(1, 50)]), node(2, [load(2, 50)])]
        #expect(LoadBalance.move(nodes, placed) == .init(partition: PartitionID(1), from: NodeID(1), to: NodeID(2)))
        nodes = [node(1, [load(0, 1000)]), node(2, [load(1, 50), load(2, 50)])]
        #expect(LoadBalance.move(nodes, table([[1, 2], [2, 1], [2, 1]])) == nil)
    }

    @Test("uneven load raises a delayed alert and single moves until it is even, without flapping")
    func judge() {
        var balance = LoadBalance()
        let placed = table([[1, 2], [1, 2], [2, 1]])
        let uneven = [node(1, [load(0, 300), load(1, 200)]), node(2, [load(2, 100)])]
        for second in 0..<10 { #expect(balance.judge(uneven, placed, now: at(second), rule).isEmpty) }
        let expected = LoadBalance.Move(partition: PartitionID(1), from: NodeID(1), to: NodeID(2))
        let verdicts = balance.judge(uneven, placed, now: at(10), rule)
        #expect(verdicts.count == 2 && verdicts.last == .move(expected))
        guard case .uneven(let imbalance, let most) = verdicts.first else { return #expect(Bool(false), "\(verdicts)") }
        #expect((0.66...0.67).contains(imbalance) && most == NodeID(1))
        // The alert is not repeated, and no second move starts before the first has had an effect.
        for second in 11..<25 { #expect(balance.judge(uneven, placed, now: at(second), rule).isEmpty) }
        let even = [node(1, [load(0, 300)]), node(2, [load(1, 200), load(2, 100)])]
        #expect(balance.judge(even, table([[1, 2], [2, 1], [2, 1]]), now: at(26), rule) == [.even(imbalance: 0)])

        // Crossing the threshold repeatedly but briefly raises no alert.
        for second in 27..<200 {
            let above: UInt64 = second % 9 == 0 ? 105 : 125
            let nodes = [node(1, [load(0, above)]), node(2, [load(1, 75)])]
            #expect(balance.judge(nodes, placed, now: at(second), rule).isEmpty)
        }
        #expect(!balance.isUneven)
    }

    @Test("load carried for a node that is restarting or down is reported, but moves nothing")
    func lent() {
        let placed = table([[1, 2, 3], [2, 1, 3], [3, 1, 2]])
        let lent = node(1, [load(0, 100), load(1, 100)])
        for others in [[node(2, []), node(3, [load(2, 100)])], [node(3, [load(2, 100)])]] {
            var balance = LoadBalance()
            var verdicts: [LoadBalance.Verdict] = []
            for second in 0..<120 { verdicts += balance.judge([lent] + others, placed, now: at(second), rule) }
            guard case .uneven(_, let most) = verdicts.first else { return #expect(Bool(false), "\(verdicts)") }
            #expect(most == NodeID(1) && verdicts.count == 1)
        }
    }

    @Test("under any constant load the moves come to an end, and none makes the busiest node busier")
    func convergence() {
        var random = Xoshiro256(seed: 77)
        for _ in 0..<200 {
            let count = 3 + Int(random.below(4))
            var rows = (0..<24).map { row in
                var list: [NodeID] = []
                for step in 0..<3 {
                    let node = NodeID(UInt64((row + step * (1 + row % 2)) % count + 1))
                    if !list.contains(node) { list.append(node) }
                }
                return list
            }
            let loads = (0..<24).map { load($0, random.below(6) == 0 ? random.below(2000) : random.below(100)) }
            func nodes() -> [LoadBalance.Node] {
                (1...count).map { id in
                    node(UInt64(id), loads.filter { rows[Int($0.partition.rawValue)].first == NodeID(UInt64(id)) })
                }
            }
            var before = nodes().map(\.relative).max() ?? 0
            var moves = 0
            while let move = LoadBalance.move(nodes(), PlacementTable(version: 1, replicas: rows)) {
                let row = Int(move.partition.rawValue)
                rows[row] = [move.to] + rows[row].filter { $0 != move.to }
                let after = nodes().map(\.relative).max() ?? 0
                #expect(after <= before)
                before = after
                moves += 1
                guard moves < 100 else { break }
            }
            #expect(moves < 100)
        }
    }

    // MARK: A cluster

    /// Publishes at a constant rate to one room of each partition: three times as much to those that node 1 owns.
    private final class SkewedLoad {
        let cluster: MiniCluster
        let client: MiniClient
        let rooms: [(room: String, rate: Int)]
        var commands: [UInt64] = []

        init(_ cluster: MiniCluster, partitions: Int) throws {
            self.cluster = cluster
            client = MiniClient(cluster, on: 2)
            var rooms: [Int: String] = [:]
            var number = 0
            while rooms.count < partitions {
                let room = "be:\(number)"
                rooms[Int(cluster.broker(1).partition(of: RoomName(room)).rawValue)] = room
                number += 1
            }
            self.rooms = rooms.sorted { $0.key < $1.key }.map { ($0.value, cluster.owner(of: $0.value) == 1 ? 10 : 3) }
        }

        func run(seconds: Int) {
            for _ in 0..<seconds {
                for (room, rate) in rooms { for _ in 0..<rate { client.publish(room, "x") } }
                cluster.run(milliseconds: 1000)
            }
        }

        /// By who owns what.
        var imbalance: Double {
            var loads = [0.0, 0, 0]
            for (room, rate) in rooms { loads[(cluster.owner(of: room) ?? 1) - 1] += Double(rate) }
            return loads.max()! / (loads.reduce(0, +) / 3) - 1
        }
    }

    private func counts(_ cluster: MiniCluster) -> (uneven: Int, even: Int, moves: Int, owners: Int) {
        var counts = (uneven: 0, even: 0, moves: 0, owners: 0)
        for (_, event) in cluster.events {
            switch event {
            case .loadUneven: counts.uneven += 1
            case .loadEven: counts.even += 1
            case .leadershipMoved: counts.moves += 1
            case .becameOwner: counts.owners += 1
            default: break
            }
        }
        return counts
    }

    @Test(
        "three nodes under a skewed load: an alert; with auto_balance under 20 %, and then it rests",
        .thorough,
        arguments: Effort.of([true], thorough: [false, true])
    )
    func cluster(_ isAutomatic: Bool) throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 24) { settings in
            settings.loadRule.hotRate = 20
            settings.loadRule.hotAfter = .seconds(5)
            settings.loadRule.autoBalance = isAutomatic
        }
        cluster.run(milliseconds: 3000)
        let load = try SkewedLoad(cluster, partitions: 24)
        #expect(load.imbalance > 0.8, "\(load.rooms)")
        let table = try #require(cluster.broker(1).placement)
        load.run(seconds: 100)
        let then = counts(cluster)
        #expect(then.uneven == 1)
        guard isAutomatic else {
            #expect(then.moves == 0 && load.imbalance > 0.8)
            return
        }
        #expect(load.imbalance < 0.2)
        #expect(then.moves > 0 && then.moves <= 6 && then.even == 1)
        load.run(seconds: 180)
        let later = counts(cluster)
        #expect(later.moves == then.moves && later.owners == then.owners && later.uneven == 1, "nothing moves any more")
        let after = try #require(cluster.broker(1).placement)
        #expect(zip(table.replicas, after.replicas).allSatisfy { Set($0) == Set($1) }, "no data has moved")
    }

    @Test("moves need auto_balance, are 15 s apart, and leave their partition alone for 150 s")
    func pace() {
        let nodes = [node(1, [load(0, 300), load(1, 200)]), node(2, [load(2, 100)])]
        for isAutomatic in [true, false] {
            var (balance, chosen, times) = (LoadBalance(), rule, [Int]())
            chosen.autoBalance = isAutomatic
            for second in 0...160 {
                let verdicts = balance.judge(nodes, table([[1, 2], [1, 2], [2, 1]]), now: at(second), chosen)
                for case .move in verdicts { times.append(second) }
            }
            expectSame(times, isAutomatic ? [10, 25, 160] : [])
        }
    }

    @Test("load is uneven from 20 % above the mean until 15 %, but not below the hot rate or for a draining node")
    func thresholds() {
        var (balance, prompt) = (LoadBalance(), rule)
        prompt.hotAfter = .zero
        let steps: [(UInt64, UInt64, Bool)] = [
            (119, 81, false), (121, 79, true), (116, 84, true), (114, 86, false), (99, 0, false), (100, 0, true),
        ]
        for (first, second, isUneven) in steps {
            let nodes = [node(1, [load(0, first)]), node(2, [load(1, second)]), node(3, isAble: false, [])]
            _ = balance.judge(nodes, table([[1], [2]]), now: .zero, prompt)
            expectSame(balance.isUneven, isUneven)
        }
    }
}
