import Keys
import PeerProtocol
import Primitives
import Raft

/// Writes the agreed feature level and settings to the log of a `KeyOwner`, so that all replicas follow them from the
/// same entry on. Until then, it keeps the batches that need that level, and everything that arrived after them.
///
/// Nodes do not learn at the same instant that the cluster has agreed on a level. Example: a client's node knows it,
/// and lets a transaction with EVAL pass. In the log before the new level, EVAL would be an unknown command to all
/// replicas, and they would run only the rest of the transaction.
struct KeyLevels {
    struct State {
        /// The feature level that this leader has put into the log, and the term in which it did so.
        fileprivate var raised: (term: Term, level: UInt16)?
        fileprivate var early: [PublishStream] = []
    }

    let owner: KeyOwner
    private var context: ShardContext { owner.context }

    /// The level of the keys that the owner answers from.
    var applied: UInt16 { owner.withKeys { $0.keyspace.level } }
    /// The level that the cluster has agreed on, as far as this version knows it.
    private var agreed: UInt16 { min(context.featureLevel, KeyCommands.all.newestLevel) }
    var isAgreed: Bool { applied >= agreed }

    /// The level under which the next command will be applied.
    var ofNextEntry: UInt16 {
        guard let raised = owner.levelState.raised, raised.term == owner.replica.raft.term else { return applied }
        return max(applied, raised.level)
    }

    static func level(of batch: ArraySlice<UInt8>) -> UInt16 {
        batch.withUnsafeBytes { try? KeyBatch(decoding: $0) }?.level ?? 1
    }

    /// Writes the agreed level to the log, unless it is there or on its way.
    func raise() {
        let level = agreed
        let term = owner.replica.raft.term
        let raised = owner.levelState.raised
        guard level > applied, raised?.term != term || raised?.level != level else { return }
        owner.levelState.raised = (term, level)
        let addSettings = changedSettings(at: level)
        owner.gather {
            $0.level(level)
            addSettings?(&$0)
        }
        beginStream()
    }

    /// Begins a new stream of the forwarding queue. It must precede the first batch whenever writes begin or resume,
    /// because the log may have lost messages that the rooms have.
    func beginStream() {
        guard owner.acceptsWrites, ofNextEntry >= FeatureLevel.keyEffects else { return }
        let channels = StoredChannels(context.shared.namespaces, context.settings.channelNames)
        owner.gather { $0.stream(context.random.next(), channels) }
    }

    /// Returns a function that writes the agreed settings which differ from those in the log, or nil if none does. A
    /// setting that some replicas may not know at this level has to wait until `raise`.
    func changedSettings(at level: UInt16) -> ((inout KeyEntryWriter) -> Void)? {
        let limit = context.shared.keyMemory
        let categories = context.shared.keyCategories.limited(to: level)
        let isNewLimit = limit != owner.state.memoryLimit && limit.policy.level <= level
        let areNewCategories = level >= FeatureLevel.keyCategories && categories != owner.state.keyspace.categories
        let instructions = context.shared.scriptInstructions
        let isNewScriptLimit =
            level >= FeatureLevel.longScripts && instructions != owner.state.keyspace.scriptInstructions
        guard isNewLimit || areNewCategories || isNewScriptLimit else { return nil }
        return {
            if isNewLimit { $0.memoryLimit(limit) }
            if areNewCategories { $0.categories(categories) }
            if isNewScriptLimit { $0.scriptInstructions(instructions) }
        }
    }

    /// Returns false if the batches have to wait for their level. They are then kept until `takeEarly`.
    func admit(_ message: PublishStream) -> Bool {
        if owner.levelState.early.isEmpty, isInLog(levelOf: message.commands) { return true }
        owner.levelState.early.removeAll { $0.relay == message.relay && $0.attempt < message.attempt }
        owner.levelState.early.append(message)
        return false
    }

    /// Returns false if the batches need a higher level than the log will have before them.
    private func isInLog(levelOf batches: [ArraySlice<UInt8>]) -> Bool {
        guard applied < KeyCommands.all.newestLevel else { return true }
        raise()
        let level = ofNextEntry
        return level == KeyCommands.all.newestLevel || batches.allSatisfy { KeyLevels.level(of: $0) <= level }
    }

    func takeEarly() -> [PublishStream] { exchange(&owner.levelState.early, with: []) }
}
