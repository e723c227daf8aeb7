import SimulationKit
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct ScaleRunTests {
    @Test(
        "a large cluster survives an owner's death, and a node's idle messages grow no faster than its links",
        .thorough
    )
    func idleTraffic() throws {
        let perLink = try [3, 12].map { nodes in
            let run = ScaleRun(nodes: nodes, seed: 1)
            #expect(run.failures == [])
            let rate = run.figures.first { $0.name == "idle: messages/s per node" }.flatMap { Double($0.value) }
            return try #require(rate) / Double(nodes - 1)
        }
        #expect(perLink[1] > 0 && perLink[1] < 1.5 * perLink[0])
    }
}
