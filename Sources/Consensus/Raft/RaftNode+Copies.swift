import Primitives

extension RaftNode {
    /// The number of voters, itself included, that lack no more than the last `slack` entries of this leader's log.
    /// Mutating for the same reason as `takeReadyIfAny`.
    package mutating func upToDateVoters(within slack: LogIndex, isInReach: (NodeID) -> Bool) -> Int {
        progress.indices.count { row in
            guard progress[row].isVoter else { return false }
            if progress[row].id == id { return !isFaulty }
            // A replica that is being filled has acknowledged nothing, however short the log is.
            return progress[row].state == .replicate && progress[row].match + slack >= log.lastIndex
                && isInReach(progress[row].id)
        }
    }
}
