import Primitives

/// A deliberate bug that tests the simulation itself, which must detect it.
package enum PlantedBug: String, CaseIterable, Sendable {
    /// Storage says that a batch is durable before it is synced; a power cut loses it.
    case skipFsync
    /// A leader commits by counting entries of earlier terms (Raft's figure 8).
    case countOldTerm
    /// A state machine restored from a snapshot has forgotten its producers.
    case forgetProducers
    /// A new owner serves from its election on: before its no-op is applied, and without asking a quorum.
    case serveBeforeNoop
    /// A damaged replica carries on as if it were intact.
    case ignoreDamage
    /// A node whose disk was rolled back votes as if it had everything that it acknowledged.
    case trustOldDisk
    /// A node on a cloned data directory takes part immediately.
    case trustCopy
    /// Reads see expiries that the log has not reached.
    case readAheadOfLog
    /// Commands on keys keep the time of their arrival while they wait.
    case stampOnArrival
    /// A node is ready while it replays its logs.
    case ignoreReplay
}

/// What kind of run a seed is used for.
package struct SimulationOptions: Sendable {
    /// Faults end only for a core of the nodes; the rest stays broken, and the core must make progress.
    package var isLiveness = false
    package var planted: PlantedBug?
    /// After the faults have healed, one replica's log is altered. The cluster must detect and replace it.
    package var changesLog = false
    /// Disks are restored from images now and then, several at a time, or a second process starts from such an image.
    package var restoresDisks = false
    var rollsBack: Bool { restoresDisks || planted == .trustOldDisk || planted == .trustCopy }
    /// After the faults have healed, most or all of its machines are restored from images taken at different times.
    /// Acknowledged messages may be lost then, but only with a report and a new epoch. There are only publishers.
    package var restoresMajority = false
    /// Clients come and go in rooms with presence, which must be exact in the end. Not for liveness runs, whose feature
    /// level may stay too low.
    package var hasPresence = false
    /// A backend schedules and cancels messages, each of which must be published once or never. Not for liveness runs.
    package var hasSchedule = false
    /// Clients change and follow a keyed room, and nodes keep a lifecycle room, a mirror of the keys, and the dead
    /// letters of a consumer that never acknowledges. Not for liveness runs.
    package var hasTables = false
    /// Clients compete for locks with short times to live, among slow commands that take their time. Not for liveness
    /// runs.
    package var hasLocks = false
    /// A second cluster follows the first, and they swap roles. It can only be combined with `restoresDisks`.
    package var hasStandby = false
    /// Keep every event as a line of text.
    package var isTraced = false
    /// The length of the fault phase in virtual time, or nil for a random length.
    package var faultPhase: Interval?
    /// Replaces the drawn cluster with one of this size that has the default settings.
    var productionNodes: Int?

    package init(
        isLiveness: Bool = false,
        planted: PlantedBug? = nil,
        changesLog: Bool = false,
        restoresDisks: Bool = false,
        restoresMajority: Bool = false,
        hasPresence: Bool = false,
        hasSchedule: Bool = false,
        hasTables: Bool = false,
        hasLocks: Bool = false,
        hasStandby: Bool = false,
        isTraced: Bool = false
    ) {
        self.hasLocks = hasLocks || [.readAheadOfLog, .stampOnArrival, .ignoreReplay].contains(planted)
        self.hasStandby = hasStandby
        self.hasPresence = hasPresence
        self.hasSchedule = hasSchedule
        self.hasTables = hasTables
        self.changesLog = changesLog
        self.restoresDisks = restoresDisks
        self.restoresMajority = restoresMajority
        self.isLiveness = isLiveness
        self.planted = planted
        self.isTraced = isTraced
    }

    /// The command that runs `seed` again and prints what happens.
    package func replayCommand(seed: UInt64) -> String {
        var command = "swift run -c release simulate --seed \(seed) --trace"
        if isLiveness { command += " --liveness" }
        if changesLog { command += " --change-log" }
        if restoresDisks { command += " --restore-disks" }
        if restoresMajority { command += " --restore-majority" }
        if hasPresence { command += " --presence" }
        if hasSchedule { command += " --schedule" }
        if hasTables { command += " --tables" }
        if hasLocks { command += " --locks" }
        if hasStandby { command += " --standby" }
        if let planted { command += " --plant \(planted.rawValue)" }
        return command
    }
}

/// A class of faults. Each seed first switches some of them off: a uniform mix hides bugs (swarm testing).
enum Fault: Int, CaseIterable {
    case kill, powerCut, dieInStorage, pause, blackout
    case split, isolate, oneWay, blackhole, reset, slowLink, swizzle
    case diskStall, diskFull, bitFlip, clockJump, leaderChurn, resign
    case join, leave, rearrange
    /// Only where `SimulationOptions.rollsBack`.
    case rollBack, cloneDisk
}

/// What clients do; switched off at random like faults.
enum Operation: Int, CaseIterable {
    case plainPublish, keyedPublish, stampedPublish, bestEffort
    case subscribe, resubscribe, consume, readHead, readHistory, slowSubscriber, producerRestart
    case keys
}
