import Broker
import Primitives

/// An operator who takes backups of either cluster during the faults and once after them, and then restores them.
final class BackupOperator: Client {
    private var random: Xoshiro256
    private var side: Int
    /// By cluster. Each chain is a full backup, followed by its incremental backups.
    private var chains: [[[StoredBackup]]]
    private var stored = 0
    private var isBusy = false

    override init(_ simulation: Simulation) {
        random = simulation.clientRandom.split()
        side = random.pick(0...simulation.clusters.count - 1)
        chains = simulation.clusters.map { _ in [] }
        super.init(simulation)
    }

    override var isIdle: Bool { !isBusy }

    private var cluster: SimulatedCluster { simulation.clusters[side] }
    private var isSupported: Bool { cluster.isFounded }

    override func begin() {
        after(random.milliseconds(50...1500)) { [unowned self] in
            guard simulation.isFaultPhase, stored < 3 else { return }
            if !isBusy {
                if random.chance(1, in: 5) { side = simulation.clusters.count - 1 - side }
                if isSupported { backUp(isIncrement: random.chance(3, in: 4)) }
            }
            begin()
        }
    }

    private func backUp(isIncrement: Bool) {
        isBusy = true
        let last = isIncrement ? chains[side].last?.last : nil
        BackupAttempt(cluster, since: last, isFinal: isStopped, seed: random.next()).run { [unowned self] backup in
            isBusy = false
            guard let backup else { return }
            if backup.since == nil { chains[side].append([]) } else { simulation.sometimes.note(.backupContinued) }
            chains[side][chains[side].count - 1].append(backup)
            stored += 1
        }
    }

    override func check(in _: SimulatedCluster) {
        let (before, isIncrement) = (stored, random.chance(1, in: 2))
        if isSupported {
            simulation.wait(.seconds(60), "a backup succeeds") {
                if stored == before, !isBusy { backUp(isIncrement: isIncrement) }
                return stored > before
            }
        }
        for (cluster, chains) in zip(simulation.clusters, chains) {
            for chain in chains where simulation.failures.isEmpty { RestoreCheck(chain, of: cluster).run(&random) }
        }
    }
}
