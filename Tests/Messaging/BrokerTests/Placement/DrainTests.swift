import Broker
import Primitives
import Rooms
import TestKit
import Testing

@Suite struct DrainTests {
    private static func at(_ milliseconds: UInt64) -> Instant {
        Instant(nanoseconds: 5_000_000_000) + .milliseconds(milliseconds)
    }

    private static let plan = Drain.Plan(budget: .seconds(30), spread: .seconds(12))

    /// A node whose clients leave as soon as they are asked to. It records the time of each directive.
    private static func run(
        _ plan: Drain.Plan,
        clients: Int,
        stubborn: Int = 0,
        ledUntil: UInt64 = 0
    ) -> (drain: Drain, log: [(UInt64, Drain.Directive)], peak: Int) {
        var drain = Drain()
        var directives: [Drain.Directive] = []
        drain.begin(plan, now: at(0), into: &directives)
        var log = directives.map { (UInt64(0), $0) }
        var left = clients
        var perSecond: [UInt64: Int] = [:]
        for time in stride(from: UInt64(0), through: plan.budget.milliseconds + 1000, by: 20) {
            guard drain.phase != .empty else { break }
            directives = []
            let load = Drain.Load(leaderships: time < ledUntil ? 3 : 0, clients: left)
            drain.step(load, now: at(time), into: &directives)
            for directive in directives {
                log.append((time, directive))
                switch directive {
                case .move(let count):
                    let gone = min(count, left - stubborn)
                    left -= gone
                    perSecond[time / 1000, default: 0] += gone
                case .cut: left = 0
                case .resign, .retire, .serve: break
                }
            }
        }
        return (drain, log, perSecond.values.max() ?? 0)
    }

    @Test("leaderships go first, then clients evenly over the spread, and the node is empty within the budget")
    func order() throws {
        let (drain, log, peak) = Self.run(Self.plan, clients: 48_000, ledUntil: 500)
        #expect(drain.phase == .empty && !drain.wasCut)
        #expect(log.first?.1 == .retire)
        let moves = log.filter { if case .move = $0.1 { true } else { false } }
        #expect(moves.first!.0 > 500, "no client is moved while the node leads a group")
        #expect(moves.last!.0 >= 12_000 && moves.last!.0 <= 12_600)
        #expect(peak <= 4200, "48,000 over 12 s are 4,000 a second, not \(peak)")
    }

    @Test("few clients do not wait for the spread")
    func few() throws {
        let (drain, log, _) = Self.run(Self.plan, clients: 10)
        #expect(drain.phase == .empty)
        #expect(log.last!.0 <= 100)
    }

    @Test("leaderships that nobody takes hold clients up for half the budget")
    func stuckLeaderships() throws {
        let (drain, log, _) = Self.run(Self.plan, clients: 100, ledUntil: .max)
        #expect(drain.phase == .empty && !drain.wasCut)
        let first = try #require(log.dropFirst().first)
        #expect((15_000...15_100).contains(first.0))
    }

    @Test("the remaining clients are disconnected once when the budget runs out")
    func cut() throws {
        let (drain, log, _) = Self.run(Self.plan, clients: 100, stubborn: 2)
        #expect(drain.phase == .empty && drain.wasCut)
        #expect(log.filter { $0.1 == .cut }.map(\.0) == [30_000])
    }

    @Test("a shutdown shortens a long drain to the usual budget")
    func hastened() {
        var drain = Drain()
        var directives: [Drain.Directive] = []
        drain.begin(Drain.Plan(budget: .seconds(3600), spread: .seconds(1800)), now: Self.at(0), into: &directives)
        drain.step(Drain.Load(clients: 10_000), now: Self.at(1000), into: &directives)
        drain.hasten(within: .seconds(30), now: Self.at(60_000))
        drain.step(Drain.Load(clients: 5), now: Self.at(89_000), into: &directives)
        #expect(!drain.wasCut)
        drain.step(Drain.Load(clients: 5), now: Self.at(90_000), into: &directives)
        #expect(drain.wasCut)
        drain.hasten(within: .seconds(3600), now: Self.at(90_000))
        expectSame(drain.plan, Drain.Plan(budget: .seconds(90), spread: .seconds(90)))
    }

    @Test("a zero budget disconnects immediately, and an idle node is drained immediately")
    func nothing() throws {
        let (drain, log, _) = Self.run(Drain.Plan(budget: .zero, spread: .zero), clients: 5)
        #expect(drain.phase == .empty && log.map(\.1) == [.retire, .cut])
        #expect(Self.run(Self.plan, clients: 0).drain.phase == .empty)
    }

    @Test("a drain can be cancelled at any time and restarted; one in progress keeps its plan")
    func cancel() throws {
        var drain = Drain()
        var directives: [Drain.Directive] = []
        drain.cancel(into: &directives)
        #expect(directives.isEmpty)
        drain.begin(Self.plan, now: Self.at(0), into: &directives)
        drain.begin(Drain.Plan(budget: .zero, spread: .zero), now: Self.at(10), into: &directives)
        #expect(drain.plan == Self.plan && directives == [.retire])
        drain.step(Drain.Load(clients: 9), now: Self.at(20), into: &directives)
        #expect(drain.phase == .movingClients)
        drain.cancel(into: &directives)
        #expect(drain.phase == .serving && directives.last == .serve)
        let count = directives.count
        drain.step(Drain.Load(clients: 9), now: Self.at(30), into: &directives)
        #expect(directives.count == count)
        drain.begin(Self.plan, now: Self.at(40), into: &directives)
        #expect(drain.phase == .handingOver && directives.last == .retire)
    }

    @Test(arguments: [(5000, 5000), (60_000, 15_000)] as [(UInt64, UInt64)])
    func `clients are admitted during the delay, for at most half of the budget`(delay: UInt64, expected: UInt64) {
        var plan = DrainTests.plan
        plan.delay = .milliseconds(delay)
        let log = DrainTests.run(plan, clients: 1).log
        #expect(log.prefix(2).map(\.1) == [.resign, .retire])
        #expect(log[1].0 == expected && log[2].0 > expected)
    }

    @Test func `an empty node exits when nothing is left to send, or after a timeout`() {
        var drain = DrainTests.run(DrainTests.plan, clients: 0).drain
        let steps: [(isBusy: Bool, time: UInt64)] = [(false, 0), (true, 100), (true, 5099), (true, 5100)]
        #expect(
            steps.map { drain.mayExit(isBusy: $0.isBusy, now: DrainTests.at($0.time)) } == [true, false, false, true]
        )
    }

    @Test func `a node that was drained long ago still waits for its last requests`() {
        var drain = DrainTests.run(DrainTests.plan, clients: 0).drain
        drain.hasten(within: .seconds(1), now: DrainTests.at(600_000))
        #expect([600_000, 601_000].map { drain.mayExit(isBusy: true, now: DrainTests.at($0)) } == [false, true])
    }

    @Test func `a drain waits only for a balancer that keeps checking a node with clients`() {
        func waits(checks: [UInt64], lastUse: UInt64?, isAlone: Bool = false) -> Bool {
            var watch = BalancerWatch()
            for time in checks { watch.notePassedCheck(at: DrainTests.at(time)) }
            return watch.expectsClients(
                lastUse: lastUse.map(DrainTests.at),
                isAlone: isAlone,
                at: DrainTests.at(100_000)
            )
        }
        #expect(waits(checks: [60_000, 90_000], lastUse: 50_000))
        #expect(!waits(checks: [60_000, 90_000], lastUse: 50_000, isAlone: true))
        #expect(!waits(checks: [60_000, 90_000], lastUse: 30_000))
        #expect(!waits(checks: [60_000, 90_000], lastUse: nil))
        #expect(!waits(checks: [10_000, 99_000, 99_100], lastUse: 99_000))
        #expect(!waits(checks: [10_000, 20_000], lastUse: 99_000))
    }
}

@Suite(.ownThread(nice: 5)) struct ResignationTests {
    @Test("a node that resigns soon leads nothing, is given nothing back, and all that is published is kept")
    func resign() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.run(milliseconds: 500)
        let rooms = (0..<16).map { "room-\($0)" }
        let leaver = try #require(cluster.owner(of: rooms[0]))
        let publisher = MiniClient(cluster, on: leaver % 3 + 1)
        let reader = MiniClient(cluster, on: (leaver + 1) % 3 + 1)
        for room in rooms { reader.subscribe(room) }
        cluster.run(milliseconds: 50)
        let led = cluster.broker(leaver).leadershipsToHandOver
        #expect(led > 0)

        cluster.broker(leaver).resign()
        var commands: [UInt64] = []
        for round in 0..<30 {
            for room in rooms { commands.append(publisher.publish(room, "\(round)")) }
            cluster.run(milliseconds: 10)
        }
        #expect(cluster.broker(leaver).leadershipsToHandOver == 0)
        #expect(rooms.allSatisfy { cluster.owner(of: $0) ?? leaver != leaver })
        // Long enough for the others to want to give back what it is preferred for.
        cluster.run(milliseconds: 70_000)
        #expect(rooms.allSatisfy { cluster.owner(of: $0) ?? leaver != leaver })
        MiniClient.deliver(cluster, [publisher, reader])
        for command in commands {
            guard case .success = publisher.published[command] else {
                Issue.record("publish \(command): \(String(describing: publisher.published[command]))")
                continue
            }
        }
        for room in rooms { #expect(reader.received[room]?.map(\.text) == (0..<30).map(String.init)) }

        cluster.broker(leaver).standAgain()
        cluster.run(milliseconds: 10_000)
        #expect(cluster.broker(leaver).leadershipsToHandOver >= led / 2, "its preferred partitions return")
    }

    @Test("nodes that leave at the same time do not hand over to each other")
    func together() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.run(milliseconds: 500)
        cluster.broker(1).resign()
        cluster.broker(2).resign()
        cluster.run(milliseconds: 2000)
        #expect(cluster.broker(1).leadershipsToHandOver == 0 && cluster.broker(2).leadershipsToHandOver == 0)
        #expect((0..<16).allSatisfy { cluster.owner(of: "room-\($0)") == 3 })
        // The last one has nobody left and keeps what it has.
        cluster.broker(3).resign()
        cluster.run(milliseconds: 2000)
        #expect(cluster.broker(3).leadershipsToHandOver == 0)
        #expect((0..<16).allSatisfy { cluster.owner(of: "room-\($0)") == 3 })
    }

    @Test("a node that has just started gets leaderships only as a last resort, and its preferred ones later")
    func justCome() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.run(milliseconds: 20_000)
        let rooms = (0..<32).map { "room-\($0)" }
        let newcomer = try #require(cluster.owner(of: rooms[0]))
        let (leaver, other) = (newcomer % 3 + 1, (newcomer + 1) % 3 + 1)
        let own = rooms.filter { cluster.owner(of: $0) == newcomer }
        let disk = cluster.disk(newcomer)
        cluster.kill(newcomer)
        cluster.run(milliseconds: 500)
        try cluster.revive(newcomer, disk)
        cluster.run(milliseconds: 1000)
        cluster.broker(leaver).resign()
        cluster.run(milliseconds: 1000)
        #expect(rooms.allSatisfy { cluster.owner(of: $0) == other })
        cluster.run(milliseconds: 10_000)
        #expect(own.allSatisfy { cluster.owner(of: $0) == newcomer })
    }

    @Test("a node that comes back is told who has resigned")
    func told() throws {
        let cluster = try MiniCluster(partitions: 8)
        cluster.run(milliseconds: 500)
        cluster.broker(1).resign()
        cluster.run(milliseconds: 500)
        cluster.disconnect(1, 2)
        cluster.run(milliseconds: 200)
        cluster.connect(1, 2)
        cluster.run(milliseconds: 20_000)
        #expect((0..<16).allSatisfy { cluster.owner(of: "room-\($0)") ?? 1 != 1 })
    }

    @Test func `only a node with others beside it waits for busy Redis clients`() {
        let patience: [Interval] = [false, true].map { (isAlone: Bool) in
            var (drain, directives) = (Drain(), [Drain.Directive]())
            drain.begin(
                Drain.Plan(budget: .seconds(30), spread: .zero, isAlone: isAlone),
                now: .zero,
                into: &directives
            )
            return drain.patience(at: .zero)
        }
        #expect(patience == [.seconds(15), .zero])
    }
}
