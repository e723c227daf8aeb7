import Broker
import Primitives
import RESP

/// A worker that waits in BLPOP for jobs that only come after it has gone. They must then stay in their list.
final class IdleWorker: RESPClient {
    static let push = ["RPUSH", "jobs", "a", "b", "c"]
    static let count = ["LLEN", "jobs"]

    override func begin() {
        guard !isStopped else { return }
        if !isWaiting {
            send([["BLPOP", "jobs", "0"]], hasTimeout: false) { _ in }
        } else if random.chance(1, in: 20) {
            moveAway()
        }
        after(random.milliseconds(20...100)) { [unowned self] in begin() }
    }

    override func windDown() {
        super.windDown()
        moveAway()
    }

    override func check(in cluster: SimulatedCluster) {
        // A worker's cancellation is a write, which these runs may lose while its node goes on.
        guard cluster.swarm.broker.keyAck == .quorum, !simulation.scenario.has(.restoredMajority) else { return }
        simulation.run(for: cluster.swarm.broker.waiterLease * 2 + .milliseconds(500))
        var lengths: [Int64]?
        simulation.wait(.seconds(60), "jobs are pushed") {
            guard lengths == nil, !isWaiting else { return lengths != nil }
            send([IdleWorker.push, IdleWorker.count]) { replies in
                let numbers = replies.compactMap(\.number)
                if numbers.count == 2 { lengths = numbers }
            }
            return false
        }
        guard let lengths else { return }
        if lengths[0] != lengths[1] { simulation.fail("workers that are gone took \(lengths[0] - lengths[1]) jobs") }
        simulation.sometimes.note(.jobsKept)
    }
}
