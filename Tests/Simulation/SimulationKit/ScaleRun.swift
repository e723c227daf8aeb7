import Broker
import PeerProtocol
import Placement
import Primitives
import Rooms

/// Counts the messages between nodes.
struct MeshTraffic {
    private(set) var messages = 0
    private(set) var bytesByNode: [NodeID: Int] = [:]
    /// By the frame's tag.
    private(set) var kinds: [UInt8: (name: Substring, bytes: Int)] = [:]

    var bytes: Int { bytesByNode.values.reduce(0, +) }

    mutating func count(_ message: PeerMessage, frame: [UInt8], from node: NodeID) {
        messages += 1
        bytesByNode[node, default: 0] += frame.count
        kinds[frame[PeerFrame.prefixBytes], default: ("\(message)".prefix { $0 != "(" }, 0)].bytes += frame.count
    }
}

/// Measures what a cluster's size costs. With production timers, the cluster forms, idles, serves one room, and loses
/// that room's owner. It then passes the checks of every other run.
package struct ScaleRun {
    package private(set) var figures: [(name: String, value: String)] = []
    private let simulation: Simulation
    private var cluster: SimulatedCluster { simulation.primary }

    package var failures: [String] { simulation.failures }

    package init(nodes: Int, seed: UInt64) {
        simulation = Simulation(Scenario(seed: seed, only: []), Swarm(productionNodes: nodes, seed: seed))
        note("partitions", simulation.swarm.partitions)
        form()
        idle()
        publish()
        failOver()
        simulation.isFaultPhase = false
        if failures.isEmpty { FinalChecks(simulation).run() }
    }

    private mutating func form() {
        cluster.begin()
        let (traffic, seconds) = measure { simulation.wait(.seconds(30), "formation") { cluster.isQuiet } }
        note("formation: ms", Int(seconds * 1000))
        note("formation: bytes per node", traffic.bytes / cluster.nodes.count)
        simulation.wait(.seconds(60), "the preferred owners take over") {
            cluster.latestControl?.placement?.replicas.enumerated().allSatisfy { partition, nodes in
                cluster.oracle.owners[partition] == nodes.first
            } == true
        }
        let shares = Dictionary(grouping: cluster.oracle.owners) { $0 }.values.map(\.count)
        note("most partitions of one owner", shares.max() ?? 0)
    }

    private mutating func idle() {
        pass(.seconds(2))
        let (traffic, seconds) = measure { pass(.seconds(2)) }
        noteRates("idle", traffic, seconds)
    }

    private mutating func publish() {
        let room = simulation.swarm.rooms[0]
        for _ in cluster.nodes { simulation.add(Subscriber(simulation, room: room, isConsumer: false)) }
        simulation.add(Publisher(simulation, .stamped, room: room))
        pass(.milliseconds(500))
        let before = simulation.messages.acknowledgedCount
        let (traffic, seconds) = measure { pass(.seconds(1)) }
        note("one room: publishes/s", simulation.messages.acknowledgedCount - before)
        noteRates("one room", traffic, seconds)
    }

    private mutating func failOver() {
        guard let victim = cluster.owner(of: cluster.swarm.partition(of: RoomName(cluster.swarm.rooms[0]))) else {
            return simulation.fail("the room has no owner")
        }
        let orphans = cluster.swarm.partitionIDs.filter { cluster.owner(of: $0) === victim }
        cluster.crash(victim, .kill)
        let (_, seconds) = measure {
            simulation.wait(.seconds(10), "failover") { orphans.allSatisfy { cluster.owner(of: $0) != nil } }
        }
        note("new owners within, ms", Int(seconds * 1000))
    }

    private func pass(_ interval: Interval) { simulation.run(for: interval) }

    private func measure(_ body: () -> Void) -> (MeshTraffic, seconds: Double) {
        let start = simulation.now
        cluster.network.traffic = MeshTraffic()
        body()
        return (cluster.network.traffic.take() ?? MeshTraffic(), (simulation.now - start).seconds)
    }

    private mutating func noteRates(_ phase: String, _ traffic: MeshTraffic, _ seconds: Double) {
        guard failures.isEmpty, let largest = traffic.kinds.values.max(by: { $0.bytes < $1.bytes }) else { return }
        func rate(_ count: Int) -> Int { Int(Double(count) / seconds) }
        note("\(phase): messages/s per node", rate(traffic.messages) / cluster.nodes.count)
        note("\(phase): bytes/s per node", rate(traffic.bytes) / cluster.nodes.count)
        note("\(phase): bytes/s of the busiest node", rate(traffic.bytesByNode.values.max() ?? 0))
        note("\(phase): largest share", "\(largest.name), \(100 * largest.bytes / traffic.bytes)%")
    }

    private mutating func note(_ name: String, _ value: some CustomStringConvertible) {
        figures.append((name, value.description))
    }
}
