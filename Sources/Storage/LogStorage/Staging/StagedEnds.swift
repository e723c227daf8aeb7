import Primitives

/// Checks that items continue their logs, including the items that are staged and not written yet.
struct StagedEnds {
    /// The log that an item belongs to.
    struct Place {
        let slot: Int
        let incarnation: UInt64
        /// What a refusal of a later item restores.
        fileprivate let former: End
    }

    /// The last index of a log with its staged items. Only valid in its `round`.
    fileprivate struct End {
        var last: LogIndex = 0
        var round: UInt64 = 0
    }

    /// One for each item of the batch that was last placed.
    private(set) var places: [Place] = []
    /// By slot.
    private var ends: [End] = []
    private var round: UInt64 = 1

    /// The staged items are written, or lost.
    mutating func forget() { round += 1 }

    /// Finds the `places` of the items. If one is refused, none of them counts.
    mutating func place(_ batch: LogBatch, in state: inout LogState) throws(StorageError) {
        places.removeAll(keepingCapacity: true)
        let entries = batch.entries
        for part in batch.parts {
            let slot = state.slot(of: part.group)
            while ends.count <= slot { ends.append(End()) }
            let end = ends[slot]
            places.append(Place(slot: slot, incarnation: state.groups[slot].incarnation, former: end))
            guard !part.entries.isEmpty else { continue }
            let last = end.round == round ? end.last : state.groups[slot].last
            var next = entries[part.entries.lowerBound].index
            guard state.groups[slot].accepts(next, after: last) else {
                throw undo(state.groups[slot].refusal(of: next, after: last))
            }
            for row in part.entries {
                guard entries[row].index == next, next < .max else {
                    throw undo(state.groups[slot].refusal(of: entries[row].index, after: last))
                }
                next += 1
            }
            ends[slot] = End(last: next - 1, round: round)
        }
    }

    private mutating func undo(_ refusal: StorageError) -> StorageError {
        while let place = places.popLast() { ends[place.slot] = place.former }
        return refusal
    }
}
