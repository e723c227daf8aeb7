import Broker
import DiskSimulation
import LogStorage
import Placement
import Primitives

/// What a node's disk held at some time.
struct DiskImage {
    let disk: SimulatedDisk
    let directory: SimulatedDirectory
    let starts: UInt64
    let history: StartHistory
    let watermarks: [UInt8]
    /// The node's `life` at that time, and the last record that it had written.
    let life: UInt32
    let written: UInt64
    let members: [NodeID]
    let level: UInt16
}

/// Disk rollbacks: a node loses everything that it acknowledged after its image was taken.
extension SimulatedCluster {
    func takeImage(of node: SimulatedNode) {
        guard node.isRunning, !node.isInDoubt, !node.isUnaware, let store = node.store else { return }
        node.image = DiskImage(
            disk: node.disk.fork(),
            directory: node.directory,
            starts: node.starts,
            history: node.history,
            watermarks: node.savedWatermarks,
            life: node.life,
            written: store.progress.written,
            members: node.brokers[0].control.members.map(\.id),
            level: node.agreedLevel
        )
    }

    /// Restores some nodes from their images, and takes the images that are missing.
    func rollBack() {
        let lacking = nodes.filter { $0.image == nil }
        var order = nodes.filter { $0.image != nil && $0.isRunning }
        for node in lacking { takeImage(of: node) }
        guard isFounded else { return }
        faultRandom.shuffle(&order)
        var left = faultRandom.pick([1, 2, 3])
        for node in order where left > 0 {
            guard let image = node.image, mayRollBack(node, to: image) else { continue }
            left -= 1
            rollBack(node, to: image)
        }
    }

    /// Each group has to keep a majority that has lost nothing. Otherwise, acknowledged entries may legitimately be
    /// lost and rooms begin new epochs, and the oracle allows neither.
    func mayRollBack(_ node: SimulatedNode, to image: DiskImage) -> Bool {
        // A node cannot come back as it was before its peers changed.
        guard latestControl?.members.map(\.id) == image.members else {
            node.image = nil
            return false
        }
        // Without term checks, the manual has the operator stop a paused node first.
        if image.level < FeatureLevel.termChecks, nodes.contains(where: { $0 !== node && $0.isPaused }) { return false }
        // A node that has not noticed its rollback yet depends on the watermarks that all its peers store.
        guard !nodes.contains(where: \.isUnaware), let control = latestControl, let table = control.placement,
            let genesis = control.genesis
        else { return false }
        var unsound = nodes.filter { $0 === node || $0.isInDoubt || $0.wasCloned }.map(\.id)
        if swarm.faults.contains(.bitFlip) { unsound.append(nodes[fragileNode].id) }
        // Partitions move while a node is away, and have their former voters until that is done.
        var majorities = table.replicas + oracle.voters(of: .control, from: swarm.broker.controlVoters)
        for (row, first) in genesis.replicas.enumerated() {
            majorities += oracle.voters(of: GroupID(partition: PartitionID(UInt32(row))), from: first)
        }
        return majorities.allSatisfy { voters in
            voters.filter { unsound.contains($0) }.count * 2 < voters.count
        }
    }

    private func rollBack(_ node: SimulatedNode, to image: DiskImage) {
        let isBlockwise = clone == nil && isKnownBeyond(image, node)
        if nodes.contains(where: { $0 !== node && $0.isInDoubt }) { sometimes.note(.severalTurnedBack) }
        crash(node, .kill)
        node.restore(image)
        if isBlockwise {
            // Nothing on the disk shows it, and the node is not told.
            node.isUnaware = true
            if faultRandom.chance(1, in: 2) { node.directory.reboot() }
        } else {
            node.directory.overwriteFiles()
        }
        sometimes.note(.turnedBack)
        log { "node \(node.id): the disk is restored from an image, block by block: \(node.isUnaware)" }
        restart(node, after: faultRandom.milliseconds(20...1500))
    }

    /// All others have saved a watermark of the node that is newer than the image. Without that, nobody can notice a
    /// restore that leaves no sign on the disk.
    private func isKnownBeyond(_ image: DiskImage, _ node: SimulatedNode) -> Bool {
        nodes.allSatisfy { peer in
            guard peer !== node, !peer.isOutside else { return true }
            guard let mark = PeerWatermarks(decoding: peer.savedWatermarks)[node.id] else { return false }
            return (UInt32(truncatingIfNeeded: mark.incarnation), mark.record) > (image.life, image.written)
        }
    }
}
