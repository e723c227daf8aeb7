import Broker
import Primitives
import Raft

/// `Fault.suspension`: an owner is suspended like a virtual machine, and its group goes on without it. Another voter is
/// then restored from a copy that is older than the election. When the owner resumes, it reaches only that voter.
struct Suspension {
    private let cluster: SimulatedCluster
    private let owner: SimulatedNode
    private let restored: SimulatedNode
    private let image: DiskImage
    /// The owner's process.
    private let life: UInt32

    /// Nil if the cluster is in no state for it. Nodes of the previous release check no terms.
    init?(in cluster: SimulatedCluster) {
        let partition = cluster.faultRandom.pick(cluster.swarm.partitionIDs)
        let members = cluster.nodes.filter { !$0.isOutside }
        guard cluster.isFounded, cluster.clone == nil, let owner = cluster.owner(of: partition),
            members.allSatisfy({ $0.isRunning && !$0.isPaused && $0.agreedLevel >= FeatureLevel.termChecks })
        else { return nil }
        let voters = cluster.replicas(of: partition).filter { $0 !== owner }
        guard !voters.isEmpty else { return nil }
        let restored = cluster.faultRandom.pick(voters)
        cluster.takeImage(of: restored)
        guard let image = restored.image, cluster.mayRollBack(restored, to: image) else { return nil }
        (self.cluster, self.owner, self.restored, self.image, life) = (cluster, owner, restored, image, owner.life)
    }

    private var others: [SimulatedNode] { cluster.nodes.filter { $0 !== owner && $0 !== restored } }
    private var isOn: Bool { cluster.simulation.isFaultPhase && owner.life == life && owner.isPaused }

    func begin() {
        let working = cluster.faultRandom.milliseconds(400...900)
        let booting = cluster.faultRandom.milliseconds(50...300)
        cluster.pause(owner)
        let pausedAt = cluster.now
        cluster.after(working) { if isOn { restore() } }
        cluster.after(working + booting) { if isOn, owner.pausedAt.time == pausedAt { wake() } }
    }

    private func restore() {
        // The mesh resets a silent link.
        for peer in cluster.nodes where peer !== owner { cluster.reset(owner.index, peer.index) }
        guard restored.isRunning, cluster.clone == nil, cluster.mayRollBack(restored, to: image) else { return }
        cluster.crash(restored, .kill)
        restored.restore(image)
        restored.directory.overwriteFiles()
        cluster.sometimes.note(.turnedBack)
        cluster.log { "node \(restored.id): the disk is restored while node \(owner.id) is suspended" }
        cluster.restart(restored, after: .milliseconds(20))
    }

    private func wake() {
        // The clock stops only after read leases and the lag of replica reads have run out. The manual admits stale
        // reads for as long as those would last.
        let running = max(cluster.swarm.broker.leasePromise * 2, cluster.swarm.broker.replicaReadLag)
        owner.clockLag = owner.clockLag + (cluster.now - (owner.pausedAt.time + running))
        let (isDeposed, wasWaiting) = (cluster.oracle.leadsStaleGroup(owner), !restored.isRunning)
        cluster.resume(owner)
        // The restored node has been waiting to meet all members.
        cluster.stepSearch(restored)
        if isDeposed, wasWaiting, restored.isRunning { cluster.sometimes.note(.deposedMetRestored) }
        let pairs = others.flatMap { other in [owner, restored].map { (other.index, $0.index) } }
        for (a, b) in pairs {
            cluster.cut(from: a, to: b)
            cluster.cut(from: b, to: a)
        }
        cluster.until(cluster.faultRandom.milliseconds(100...1000)) { [unowned cluster] in
            for (a, b) in pairs {
                cluster.mend(from: a, to: b)
                cluster.mend(from: b, to: a)
            }
        }
    }
}
