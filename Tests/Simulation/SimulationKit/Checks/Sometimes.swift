/// Coverage events: situations that some runs must reach, or the simulation proves less than it seems to. Each run
/// counts them, and the tests assert that each occurs for at least one seed.
package enum Sometimes: String, CaseIterable, Sendable {
    case faultInjected = "fault injected"
    case ownerChanged = "owner changed"
    case ownerChangedInFlight = "owner changed with publishes in flight"
    case leadershipReturned = "leadership went back to the preferred owner"
    case resigned = "a node that leaves handed everything over"
    case duplicateAcrossFailover = "duplicate recognized after a change of owner"
    case duplicateAnswered = "duplicate recognized"
    case producerFenced = "old producer generation fenced"
    case snapshotSaved = "snapshot saved"
    case snapshotInstalled = "snapshot installed"
    case restartedFromSnapshot = "restarted from a snapshot"
    case logDropped = "log dropped by retention"
    case roomEnded = "room ended"
    case moved = "messages moved to the log's end"
    case segmentsWritten = "entries moved to segments"
    case readFromDisk = "entries read back from disk"
    case cacheRefilled = "message cache refilled from the log"
    case lightTick = "light tick of a sleeping shard"
    case faultWhileAsleep = "fault while a node was asleep"
    case tornTailCut = "torn tail cut"
    case diskFull = "append refused by a full disk"
    case syncFoundDiskFull = "sync found the disk full"
    case diskRecovered = "append accepted after a full disk"
    case diskStalled = "disk stalled"
    case diedInStorage = "died in the middle of a storage operation"
    case replicaFaulty = "damage made a replica faulty"
    case replicaRepaired = "faulty replica repaired"
    case changedLogReplaced = "log with changed bytes replaced"
    case readFailed = "a read met damaged bytes"
    case staleLeaderResumed = "paused owner resumed after it was replaced"
    case gapSent = "gap sent"
    case resumed = "subscription resumed without a gap"
    case resumedElsewhere = "subscription resumed on another node"
    case cursorResumed = "consumer continued from its cursor"
    case redelivered = "unacknowledged message delivered again"
    case subscriberPaused = "slow subscriber caught up from the log"
    case sessionResumed = "browser's session resumed without a gap"
    case sessionPaused = "slow browser caught up from the log"
    case sessionMoved = "browser went to another node because its own was drained"
    case redisClientMoved = "idle Redis client disconnected because its node was drained"
    case pipelineAnswered = "pipeline answered in order"
    case slowCommand = "command ran off the event loop"
    case scriptRun = "script run"
    case messageForwarded = "message of a script or transaction stored"
    case transactionDone = "transaction done"
    case transactionRefused = "transaction refused because a watched key had changed"
    case blockedClientServed = "blocked Redis client served"
    case copyDropped = "Redis client told to drop its copy of a key"
    case publishRefused = "publish refused without a quorum"
    case publishTimedOut = "publish timed out"
    case streamRestarted = "publish stream sent again"
    case readServed = "linearizable read served"
    case linkReset = "link reset with messages in flight"
    case bulkPassed = "live message overtook bulk"
    case oneWay = "messages lost one way only"
    case clockJumped = "wall clock jumped"
    case bestEffortDelivered = "best-effort message delivered"
    case writtenAtOnce = "command written within the call"
    case keyWaited = "command waited for a key"
    case keyServed = "wait for a key ended"
    case keyHistoryJudged = "history of a key found linearizable"
    case leaseEnded = "key with a time to live ended in time"
    case keyEvicted = "key evicted"
    case keyAnsweredEarly = "owner of keys lost with what it had answered early"
    case keyKeptEarly = "owner of keys answered early and lost nothing"
    case shardCrossed = "publish crossed shards"
    case oldFile = "a node started with an outdated configuration"
    case upgraded = "a cluster of older versions was upgraded node by node"
    case nodeJoined = "a node joined"
    case nodeLeft = "a node left"
    case replaced = "a new placement was agreed"
    case replicaAdded = "a replica was added"
    case replicaRemoved = "a replica was removed"
    case turnedBack = "a disk went back in time"
    case severalTurnedBack = "a disk went back in time before another one had caught up"
    case lossToldAtStart = "a node learned from another one that its disk went back, before it had brokers"
    case lossToldLater = "a node learned from another one that its disk went back, and exited"
    case lossReported = "a majority went back in time, and what was lost was reported"
    case lossAverted = "a majority went back in time, and the others had everything"
    case switchedOver = "a partition was promoted as planned"
    case promotedByForce = "a partition was promoted by force"
    case followedWithoutCopy = "a former primary followed without a snapshot"
    case copiedAgain = "a standby caught up from a snapshot"
    case copyAbandoned = "a standby abandoned a snapshot"
    case tailSaved = "a diverged tail was saved"
    case deadLetter = "a message became a dead letter"
    case caughtUp = "a node whose disk went back in time caught up"
    case copyRefused = "a process on a cloned disk was refused"
    case copyTookOver = "a process on a cloned disk took the place of its original"
    case conflictReported = "a standby reported that the primary lacks data"
    case nodeAbandoned = "a node stayed broken"
    case abandonedWhileChanging = "a node stayed broken during a change of membership"
    case continuedEpoch = "a position from before a loss was still valid"
    case firstMessageHeard = "a Redis subscriber got the first messages of a room"
    case presenceExact = "presence found exact"
    case tablesExact = "a client's table found exact"
    case mirrorExact = "the mirror found to have the keys"
    case scheduleReleased = "scheduled message published"
    case keyAnswered = "command on a key answered"
    case lockTaken = "lock taken"
    case webhookDelivered = "webhook delivered"
    case revokedUserClosed = "connection of a revoked user closed"
    case backupRestored = "backup restored and compared"
    case backupContinued = "a backup continued the one before"
    case momentRestored = "a backup was restored to a point in time"
    case momentRefused = "a restore to a point in time was refused"
}

/// How often each coverage event occurred.
package struct SometimesCounts: Codable, Sendable {
    private var counts = [Int](repeating: 0, count: Sometimes.allCases.count)

    package init() {}

    package subscript(_ event: Sometimes) -> Int { counts[SometimesCounts.slot(event)] }

    mutating func note(_ event: Sometimes, _ times: Int = 1) { counts[SometimesCounts.slot(event)] += times }

    /// Adds another run's counts.
    package mutating func merge(_ other: SometimesCounts) {
        for slot in counts.indices { counts[slot] += other.counts[slot] }
    }

    /// What never happened.
    package var missing: [Sometimes] { Sometimes.allCases.filter { self[$0] == 0 } }

    /// The case's place. Searching `allCases` would compare strings.
    private static func slot(_ event: Sometimes) -> Int { Int(unsafeBitCast(event, to: UInt8.self)) }
}
