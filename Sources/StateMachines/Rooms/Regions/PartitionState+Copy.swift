import DequeModule
import Primitives

/// What rooms do when their partition copies another cluster, or is promoted.
extension PartitionState {
    /// Passes an entry to `copy`. Returns true if it contains commands that must be applied.
    mutating func admit(index: LogIndex, data: [UInt8]) throws(DecodeError) -> Bool {
        switch try copy.step(index: index, data: data) {
        case .apply: return true
        case .ignore, .changePrimary(epochSeed: 0): break
        case .install(let snapshot): try install(snapshot)
        case .changePrimary(let seed):
            copy.formerSeed = epochSeed
            adopt(PartitionFormat.identity)
            // A partition that was never copied gets its seed together with its namespaces.
            if epochSeed != 0 { beginEpochs(seed, isPromotion: true) }
        }
        return false
    }

    /// Continues from the source's state, whose messages are now at other indexes of another log.
    private mutating func install(_ snapshot: [UInt8]) throws(DecodeError) {
        var state = try PartitionState(
            partition: partition,
            snapshot: snapshot,
            tailBytesMax: tails.limit,
            hashSeed: hashSeed
        )
        let map = copy.map
        let end = applied
        let floor = state.logFloor
        func local(_ index: LogIndex) -> LogIndex { map.firstCommand(from: index) ?? end }
        state.rejected.removeAll { $0.index < floor }
        for row in state.rejected.indices { state.rejected[row].index = local(state.rejected[row].index) }
        state.milestones.renumberEntries(local)
        for slot in state.rooms.indices where !state.rooms[slot].anchors.isEmpty {
            for (row, anchor) in state.rooms[slot].anchors.enumerated() {
                state.rooms[slot].anchors[row].index = local(anchor.index)
            }
            state.noteLogStart(slot)
        }
        state.folds.renumberEntries(local)
        copy.inheritSeeds(of: state.copy)
        state.copy = copy
        state.applied = applied
        state.roomsTouched = roomsTouched
        let localFloor = state.logFloor
        state.erasures.relocate(to: end, floor: localFloor)
        self = state
    }

    /// After a forced promotion, the last surviving position of each former epoch of the room. A client that got no
    /// further has seen nothing that is lost.
    package func continuedEpochs(of room: RoomName) -> [Position] {
        guard copy.renewedSeed == epochSeed, copy.formerSeed != 0 else { return [] }
        // The lineage leaves out an epoch in which nothing was published.
        let ends = lineage(of: room).ends
        let previous = epoch(of: room, in: eras.era(of: room, namespaces), seed: copy.formerSeed)
        return ends + [Position(epoch: previous, offset: ends.last?.offset ?? 0)]
    }
}
