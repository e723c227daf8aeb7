import Broker
import DiskSimulation
import HistoryChecker
import LogStorage
import Primitives
import Raft
import Rooms

/// The end of a run: heal the faults, wait for the clusters to settle, read everything back and check the history.
struct FinalChecks {
    private let simulation: Simulation
    private var cluster: SimulatedCluster { simulation.primary }
    private var clients: [Client] { simulation.clients }

    init(_ simulation: Simulation) { self.simulation = simulation }

    func run() {
        for cluster in simulation.clusters { cluster.heal(isFinal: true) }
        for client in clients {
            client.windDown()
            if client.connection?.node.isAbandoned == true { client.moveAway() }
        }
        guard simulation.wait(.seconds(60), "every group has a leader", { simulation.clusters.allSatisfy(\.isServed) }),
            awaitUpgrade(), simulation.regions?.settle() != false, awaitQuiet(), publishEverywhere()
        else { return }
        for client in clients where simulation.failures.isEmpty { client.check(in: cluster) }
        guard simulation.failures.isEmpty else { return }
        if simulation.scenario.has(.changedLog) {
            // A primary would pass the altered terms on, and its standby would rightly report a conflict.
            guard (simulation.regions?.standby ?? cluster).changeLog() else { return }
        }
        simulation.keys.check()
        readBack()
        if simulation.failures.isEmpty { simulation.regions?.finish() }
    }

    /// An abandoned node may never have reported its version.
    private func awaitUpgrade() -> Bool {
        let clusters = simulation.clusters
        guard !clusters.flatMap(\.nodes).contains(where: \.isAbandoned) else { return true }
        guard simulation.wait(.seconds(60), "the feature level rises", { clusters.allSatisfy(\.isUpgraded) }) else {
            return false
        }
        if simulation.scenario.has(.upgrade) { simulation.sometimes.note(.upgraded) }
        return true
    }

    private func awaitQuiet() -> Bool {
        simulation.wait(cluster.quietTimeout, "the cluster is quiet") {
            cluster.isQuiet && clients.allSatisfy(\.isIdle)
        }
    }

    /// Every room has to accept a publish, from any node that is left.
    private func publishEverywhere() -> Bool {
        simulation.scenario.has(.blockedLink) ? cluster.whileLinkIsBlocked(publishInEveryRoom) : publishInEveryRoom()
    }

    private func publishInEveryRoom() -> Bool {
        for room in simulation.swarm.rooms {
            simulation.add(Publisher(simulation, .stamped, room: room, most: 3))
        }
        return awaitQuiet()
    }

    // MARK: Reading back

    private func readBack() {
        let rooms = simulation.swarm.rooms
        for room in rooms {
            let subscriber = Subscriber(simulation, room: room, isConsumer: false, startsAtBeginning: true)
            subscriber.windDown()
            simulation.add(subscriber)
        }
        for client in clients.suffix(rooms.count) { client.check(in: cluster) }
        guard awaitQuiet() else { return }
        simulation.examineLogs()
        var logs = FinalLogs()
        for room in rooms { logs.logs += read(RoomName(room), number: simulation.history.rooms.number(of: room)) }
        for partition in cluster.swarm.partitionIDs {
            for node in cluster.replicas(of: partition) {
                cluster.oracle.compare(node, partition)
                guard let state = node.state(of: partition) else { continue }
                let (group, replica) = (partition.rawValue, node.id.rawValue)
                logs.digests.append(
                    ReplicaDigest(group: group, replica: replica, index: state.applied, hash: state.digest)
                )
            }
        }
        if !simulation.mayHaveLostWrites { judge(logs) }
    }

    /// What each replica holds of a room, read as its owner would read it: memory first, then the log on disk.
    private func read(_ room: RoomName, number: UInt32) -> [ReplicaLog] {
        let partition = cluster.swarm.partition(of: room)
        // Use the fastest clock: an owner stops serving messages that have expired by its own clock.
        let latest = simulation.clusters.flatMap(\.nodes).map(\.wall).max() ?? 0
        return cluster.replicas(of: partition).compactMap { node in
            guard let state = node.state(of: partition) else { return nil }
            let head = state.head(of: room, at: latest)
            simulation.messages.checkNothingIsMissing(before: head, in: room)
            let epoch = simulation.history.epochs.number(of: String(head.epoch, radix: 16))
            var log = ReplicaLog(
                room: number,
                replica: node.id.rawValue,
                epoch: epoch,
                floor: head.first - 1,
                entries: []
            )
            var next = head.first
            while next < head.next {
                let found = publications(room, from: next, state, node)
                guard let last = found.last else {
                    // Corruption since the last restart goes unnoticed until a read, such as this one.
                    if !node.wasTampered { cluster.fail("node \(node.id) cannot read \(room) from \(next): \(head)") }
                    return nil
                }
                for publication in found {
                    let (offset, message) = (publication.offset, messageNumber(publication.body))
                    simulation.messages.observe(message, in: room, at: Position(epoch: head.epoch, offset: offset))
                    // Retention deletes whole runs of messages, but for readers each message expires individually.
                    if publication.timestamp < state.horizon(of: room, at: latest) {
                        log.floor = offset
                        log.entries = []
                    } else {
                        log.entries.append(ReplicaLog.Entry(offset: offset, message: message))
                    }
                }
                next = last.offset + 1
            }
            return log
        }
    }

    private func publications(_ room: RoomName, from: UInt64, _ state: PartitionState, _ node: SimulatedNode)
        -> [Publication]
    {
        switch state.read(room, from: from, limit: 64, maxBytes: 1 << 20) {
        case .publications(let list): return list
        case .log(var scan):
            let group = GroupID(partition: state.partition)
            do {
                while !scan.isComplete, scan.index <= state.applied, let store = node.store {
                    let entries = try store.read(group: group, from: scan.index, upTo: state.applied, maxBytes: 4096)
                    if entries.isEmpty { break }
                    for entry in entries where !scan.isComplete && entry.index == scan.index {
                        try scan.consume(entry)
                    }
                }
            } catch {
                if !node.wasTampered { cluster.fail("node \(node.id), \(room) from \(from): \(error)") }
                return []
            }
            return scan.publications
        }
    }

    private func judge(_ logs: FinalLogs) {
        for client in clients { client.finish() }
        var options = CheckOptions()
        options.gapPolicy = .belowFloor
        // The ledger has already reported any illegal epoch change.
        options.epochMayChange = true
        options.sessionsReadToEnd = true
        options.bestEffortRooms = [simulation.history.rooms.number(of: Swarm.bestEffortRoom)]
        options.maximumViolationsPerName = 3
        let report = HistoryChecker.check(simulation.history, finalLogs: logs, options: options)
        for violation in report.violations { simulation.fail("\(violation)") }
    }
}
