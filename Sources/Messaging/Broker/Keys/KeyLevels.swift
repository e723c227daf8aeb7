import Keys
import PeerProtocol
import Primitives
import Raft

/// Batches that need a higher feature level than the log of the keys has, and everything that arrived after them.
///
/// Nodes do not learn at the same instant that the cluster has agreed on a level. Example: a client's node knows it,
/// and lets a transaction with EVAL pass. In the log before the new level, EVAL would be an unknown command to all
/// replicas, and they would run only the rest of the transaction.
struct EarlyBatches {
    var streams: [PublishStream] = []
    var reads: [KeyOwner.Read] = []
}

/// The rules of a feature level take effect at a specific entry of the log.
extension KeyOwner {
    /// Writes a new feature level to the log, so that all replicas follow its rules from the same entry on.
    func raiseLevel(from known: UInt16) {
        let level = min(context.control.featureLevel, KeyCommands.all.newestLevel)
        guard level > known, raisedLevel?.term != replica.raft.term || raisedLevel?.level != level else { return }
        raisedLevel = (replica.raft.term, level)
        let newLimit = memoryLimit(forLevel: level)
        let newCategories = categories(forLevel: level)
        gather {
            $0.level(level)
            if let newLimit { $0.memoryLimit(newLimit) }
            if let newCategories { $0.categories(newCategories) }
        }
        beginStream()
    }

    /// Begins a new stream of the message backlog. It must precede the first batch whenever writes begin or resume,
    /// because the log may have lost messages that the rooms have.
    func beginStream() {
        guard acceptsWrites, levelOfNextEntry >= FeatureLevel.keyEffects else { return }
        let channels = StoredChannels(context.shared.namespaces, context.settings.channelNames)
        gather { $0.stream(context.random.next(), channels) }
    }

    /// The keys follow the rules that the cluster has agreed on, as far as this version knows them.
    var hasAgreedLevel: Bool {
        withKeys { $0.keyspace.level } >= min(context.control.featureLevel, KeyCommands.all.newestLevel)
    }

    /// The feature level under which the next command will be applied.
    var levelOfNextEntry: UInt16 {
        let known = withKeys { $0.keyspace.level }
        return raisedLevel.map { $0.term == replica.raft.term ? max(known, $0.level) : known } ?? known
    }

    /// Returns false if the batches need a higher feature level than the log will have before them.
    func isInLog(levelOf batches: [ArraySlice<UInt8>]) -> Bool {
        let known = withKeys { $0.keyspace.level }
        guard known < KeyCommands.all.newestLevel else { return true }
        raiseLevel(from: known)
        let level = levelOfNextEntry
        return level == KeyCommands.all.newestLevel || batches.allSatisfy { KeyOwner.level(of: $0) <= level }
    }

    static func level(of batch: ArraySlice<UInt8>) -> UInt16 {
        batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }?.level ?? 1
    }

    /// Retries the batches that arrived before the log had their feature level.
    func takeEarly() {
        guard !early.streams.isEmpty || !early.reads.isEmpty else { return }
        let batches = early
        early = EarlyBatches()
        for stream in batches.streams { take(stream) }
        for read in batches.reads { if read.deadline <= now { timeOut(read) } else { take(read) } }
    }

    /// Returns the agreed limit if it differs from the one in the log. A policy that some replicas may not know has to
    /// wait until `raiseLevel`.
    func memoryLimit(forLevel level: UInt16) -> MemoryLimit? {
        let limit = context.shared.keyMemory
        return limit != state.memoryLimit && limit.policy.level <= level ? limit : nil
    }

    /// Returns the agreed categories if the log has others, and all replicas know what they are.
    func categories(forLevel level: UInt16) -> KeyCategories? {
        let categories = context.shared.keyCategories.limited(to: level)
        return level >= FeatureLevel.keyCategories && categories != state.keyspace.categories ? categories : nil
    }
}
