import Broker
import Hubs
import Keys
import Primitives
import Raft

/// Serves restored keys on the only node of a new cluster, whose first client pushes jobs at once.
struct RestoredKeys {
    private let broker: Broker
    private var now: Instant
    private var wall: Timestamp

    init(_ keys: KeyPartition, of cluster: SimulatedCluster) throws {
        let node = NodeID(100)
        var settings = cluster.swarm.broker
        settings.node = node
        settings.nodes = [ClusterNode(id: node, name: "restored")]
        settings.controlVoters = [node]
        settings.replicationFactor = 1
        settings.region = RegionSettings()
        settings.slowElements = .max
        let index = keys.applied
        let replica = RestoredReplica(
            hardState: HardState(term: 1, commit: index),
            snapshot: SnapshotDescriptor(index: index, term: 1, membership: Membership(voters: [node])),
            snapshotState: keys.encodeSnapshot(),
            firstIndex: index + 1,
            lastIndex: index,
            termStarts: [TermStart(index: index, term: 1)]
        )
        (now, wall) = (cluster.now, keys.now)
        broker = try Broker(
            settings: settings,
            restored: [(GroupID(partition: keys.partition), replica)],
            now: now,
            wall: wall
        )
    }

    /// Returns the replies to the push and to the question for the length of the list.
    mutating func pushJobs() -> [Substring] {
        var batch = KeyBatch(kind: .commands)
        batch.items = [IdleWorker.push, IdleWorker.count].map {
            .command(database: 0, arguments: $0.map { Array($0.utf8) })
        }
        var isWaiting = false
        for _ in 0..<1000 {
            if !isWaiting { broker.execute(.nobody, keyPartition: 0, batch: batch.encoded(), isReadOnly: false) }
            isWaiting = true
            (now, wall) = (now + .milliseconds(10), wall + 10)
            broker.advance(now: now, wall: wall)
            broker.tick()
            broker.resumeApplying()
            broker.settle()
            let output = exchange(&broker.output, with: BrokerOutput())
            for case .append(let ticket, _, _) in output.storage { broker.onDurable(ticket: ticket) }
            for case .keys(_, let result) in output.edge {
                isWaiting = false
                guard case .success(.replied(let bytes)) = result else { continue }
                return String(decoding: bytes, as: UTF8.self).split(separator: "\r\n")
            }
        }
        return []
    }
}
