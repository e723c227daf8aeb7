import Primitives

/// What clients and operators use in a run.
package enum Feature: CaseIterable, Sendable {
    case subscribers, consumers, readers, bestEffort, presence, tables
    /// These come before `lifecycle`, whose final check expects their browsers to have left.
    case edits, sidebar
    case lifecycle, schedules, webhooks, revocations
    case keys, scripts, mirrors, locks
    case backups, standby
    /// The cluster is founded by an earlier release, and upgraded node by node.
    case upgrade
    /// Clients rest until nodes fall asleep, and a fault wakes them.
    case idle
    case erasure
    case outbox
    case replicaReads
    case reloads
    case streams
    /// The reloads make a room start and stop being stored.
    case classChanges
    case plainChannels

    /// A run in which this has happened has really used the feature.
    package var witness: Sometimes {
        switch self {
        case .subscribers: .resumed
        case .consumers: .cursorResumed
        case .readers: .readServed
        case .bestEffort: .bestEffortDelivered
        case .presence: .presenceExact
        case .tables: .tablesExact
        case .edits: .foldedExact
        case .sidebar: .countsExact
        case .lifecycle: .deadLetter
        case .schedules: .scheduleReleased
        case .webhooks: .webhookDelivered
        case .revocations: .revokedUserClosed
        case .keys: .keyAnswered
        case .scripts: .messageForwarded
        case .mirrors: .mirrorExact
        case .locks: .lockTaken
        case .backups: .backupRestored
        case .standby: .switchedOver
        case .upgrade: .upgraded
        case .idle: .faultWhileAsleep
        case .erasure: .erasedFromDisks
        case .outbox: .outboxExact
        case .replicaReads: .replicaAnswered
        case .reloads: .reloaded
        case .streams: .streamExact
        case .classChanges: .classChanged
        case .plainChannels: .channelBecameRoom
        }
    }
}

/// A class of faults.
package enum Fault: CaseIterable, Sendable {
    // These strike a cluster again and again, and may overlap.
    case kill, powerCut, dieInStorage, pause, blackout
    case split, isolate, oneWay, blockedLink, reset, slowLink, swizzle
    case diskStall, diskFull, bitFlip, clockJump, leaderChurn, resign
    case join, leave, rearrange, restoredDisk, clonedDisk
    // These need a standby.
    case regionLink, forcedPromotion
    /// Most or all machines of a cluster are restored from images of different ages.
    case restoredMajority
    /// A minority of the nodes stays broken for good.
    case permanent
    /// At the end, one replica's log is altered, and its checksums match.
    case changedLog
    /// Again and again, all links of one node lose packets.
    case lossyNode
    /// A node is drained. It then restarts, or returns to service.
    case drain
    /// A node is paused for longer than every lease, and loses its links. It may be killed soon afterwards.
    case longPause
    /// An owner is suspended with its clock, and another voter is restored from a copy before the owner resumes.
    case suspension

    var isRepeated: Bool {
        switch self {
        case .regionLink, .forcedPromotion, .restoredMajority, .permanent, .changedLog: false
        default: true
        }
    }

    /// Is only survived by a majority that it has spared.
    var needsMajority: Bool {
        [.bitFlip, .restoredDisk, .clonedDisk, .suspension, .permanent, .changedLog].contains(self)
    }

    /// Needs a second node.
    var isBetweenNodes: Bool {
        switch self {
        case .split, .isolate, .oneWay, .blockedLink, .reset, .slowLink, .swizzle, .leaderChurn, .resign, .lossyNode:
            true
        default: false
        }
    }
}

/// The features and faults of one run. Each seed switches most of them off, because a uniform mix hides bugs (Groce et
/// al., "Swarm Testing", 2012). The seed also decides everything else: see `Swarm`.
package struct Scenario: Equatable, Sendable {
    package let seed: UInt64
    private var features: [Feature]
    private(set) var faults: [Fault]

    package static let allNames = Feature.allCases.map { "\($0)" } + Fault.allCases.map { "\($0)" }

    /// Has exactly the features and faults that are named, except those that need a standby where there is none.
    package init(seed: UInt64, only names: [String]) {
        self.seed = seed
        features = Feature.allCases.filter { names.contains("\($0)") }
        faults = Fault.allCases.filter { names.contains("\($0)") }
        if !has(.standby) { faults.removeAll { $0 == .regionLink || $0 == .forcedPromotion } }
    }

    /// Draws those that are not named.
    package init(seed: UInt64, with: [String] = [], without: [String] = []) {
        var random = Xoshiro256(seed: SplitMix64.mix(~seed))
        let featureShare: UInt64 = random.pick([4, 6, 10])
        // A single node can suffer few kinds of faults, so it gets more of those.
        let isAlone = Scenario.prefersOneNode(seed)
        let faultShare: UInt64 = random.pick(isAlone ? [4, 8] : [1, 2, 4, 8])
        let features = Feature.allCases.filter { (feature: Feature) -> Bool in
            if feature == .edits { return SplitMix64.mix(seed &+ 5) % 16 < featureShare }
            if feature == .sidebar { return SplitMix64.mix(seed &+ 33) % 16 < featureShare }
            if feature == .outbox { return SplitMix64.mix(seed &+ 6) % 16 < featureShare }
            if feature == .replicaReads { return SplitMix64.mix(seed &+ 7) % 16 < featureShare }
            if feature == .reloads || feature == .classChanges { return SplitMix64.mix(seed &+ 9) % 16 < featureShare }
            if feature == .plainChannels { return SplitMix64.mix(seed &+ 31) % 16 < featureShare }
            if feature == .streams { return SplitMix64.mix(seed &+ 12) % 16 < featureShare }
            return random.chance(feature == .standby || feature == .upgrade ? 4 : featureShare, in: 16)
        }
        let faults = Fault.allCases.filter { fault in
            switch fault {
            case _ where isAlone && (fault.needsMajority || fault.isBetweenNodes): false
            case .join where isAlone: random.chance(1, in: 4)
            // These runs take twice as long.
            case .longPause, .suspension: random.chance(faultShare, in: 32)
            case .regionLink, .forcedPromotion: random.chance(1, in: 2)
            case .restoredMajority where features.contains(.standby): random.chance(1, in: 3)
            case .restoredMajority, .permanent, .changedLog: random.chance(1, in: 6)
            default: random.chance(faultShare, in: 16)
            }
        }
        let drawn = features.map { "\($0)" } + faults.map { "\($0)" }
        self.init(seed: seed, only: (drawn + with).filter { !without.contains($0) })
    }

    /// Standalone nodes take shortcuts of their own, and their runs are quick.
    static func prefersOneNode(_ seed: UInt64) -> Bool { SplitMix64.mix(seed) % 4 == 0 }

    package func has(_ feature: Feature) -> Bool { features.contains(feature) }
    package func has(_ fault: Fault) -> Bool { faults.contains(fault) }

    package var names: [String] { features.map { "\($0)" } + faults.map { "\($0)" } }

    /// The arguments with which `simulate` runs it.
    package var arguments: [String] { ["--seed", "\(seed)", "--only=\(names.joined(separator: ","))"] }

    package var command: String { "scripts/simulate \(arguments.joined(separator: " "))" }

    /// Drops features and faults for as long as the run still fails: many at a time first, and then one by one.
    package func shrunk(stillFails: (Scenario) -> Bool) -> Scenario {
        var (best, size) = (self, (names.count + 1) / 2)
        while size > 0 {
            let before = best
            var start = 0
            while start < best.names.count {
                var names = best.names
                names.removeSubrange(start..<min(start + size, names.count))
                let smaller = Scenario(seed: seed, only: names)
                if stillFails(smaller) { best = smaller } else { start += size }
            }
            if size > 1 || best == before { size /= 2 }
        }
        return best
    }
}
