import ClusterConfiguration
import Primitives
import Sessions
import Testing

@testable import Broker
@testable import Node
@testable import NodeLimits

@Suite struct NodeCountTests {
    @Test func `an eighth of the descriptors, and at most 256, are kept from clients`() throws {
        let logger = try NodeScene().setup().logger
        let shares: [[Int]] = [16, 1024, 65_536].map { (limit: UInt64) in
            let watch = DescriptorReserve(limit: limit, logger: logger)
            return [Int(watch.ceiling), Int(watch.last), DescriptorReserve.flushFiles(limit: limit)]
        }
        #expect(shares == [[14, 15, 1], [896, 960, 32], [65_280, 65_408, 64]])
    }

    @Test func `the shards share counts and rates, which stop at their limits`() {
        let usage = NodeUsage()
        let rate = RateLimit(perSecond: 2, burst: 2)
        let taken = (0..<3).map { _ in
            [usage.syncs.increment(upTo: 2), usage.upgrades.take(rate, at: .zero + .seconds(9))]
        }
        #expect(taken == [[true, true], [true, true], [false, false]])
        #expect(usage.syncs.value == 2)
    }

    @Test func `bytes for a peer count until they have left the inbox`() {
        let writer = FrameWriter(for: NodeID(2))
        writer.countedBytes = 31
        let gauges = LinkGauges()
        gauges.count(for: NodeID(2)).add(100)
        gauges.end(writer.batch)
        #expect(gauges.count(for: NodeID(2)).value == 69)
    }

    @Test func `a node's queues grow with its memory, between their bounds`() {
        let sizes: [[Int]] = [32, 4096, 65_536].map { (mebibytes: Int) in
            let budget = MemoryBudget(ClusterConfiguration(), memory: mebibytes << 20)
            return [
                budget.pendingBytes >> 20, budget.inflightBytes >> 10, budget.sealedFiles, budget.walFileBytes >> 20,
            ]
        }
        #expect(sizes == [[4, 256, 2, 1], [256, 4096, 4, 102], [1024, 4096, 4, 1638]])
    }

    @Test func `a refusal is logged with the number of those that were left out`() throws {
        let scene = try NodeScene()
        let log = try scene.setup().refusalLog
        let reason = ClientRefusal.allCases[0]
        for second: UInt64 in [0, 1, 60] { log.note(reason, at: .zero + .seconds(second)) { "ann" } }
        log.noteAccepted(at: .zero) { "bob" }
        let line = "a client was turned away: ann reason=\(reason)"
        #expect(scene.logged.value == [line, line + " unwritten=1", "bob"])
    }
}
