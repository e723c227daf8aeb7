import Broker
import Keys
import Primitives
import Rooms

/// Checks the committed logs of two regions against each other, and against what clients see.
///
/// - After every entry, a standby's partition has the state that the primary's had at the position that it claims.
/// - A position names one message, in both regions and forever.
/// - A planned promotion includes every write of the former primary, and keeps its epochs.
/// - Writes that were never copied are saved, or reported as gone, before they are replaced.
final class RegionLedger {
    private struct Place: Hashable {
        var room: RoomName
        var epoch: UInt64
        var offset: UInt64
    }

    /// One partition in one region.
    private struct Track {
        var copy = CopyState()
        /// A summary of the state after each entry.
        var contents: [[UInt64]] = []
        var writes: [(index: LogIndex, generation: UInt64)] = []
        var promotions: [(generation: UInt64, fork: LogIndex, keepsEpochs: Bool)] = []
        /// How far the other region has copied this log.
        var copiedUpTo: LogIndex = 0
        var saved: Set<LogIndex> = []
        var truncatedBelow: LogIndex = 0
    }

    private let sides: [Simulation]
    /// By side and group.
    private var tracks: [[Track]]
    private var messages: [Place: UInt64] = [:]
    private var plannedGenerations: Set<UInt64> = []
    /// Checks that wait until the oracles have seen all commits so far.
    private var deferred: [() -> Void] = []

    init(_ sides: [Simulation]) {
        self.sides = sides
        tracks = sides.map { Array(repeating: Track(), count: $0.swarm.allPartitions + 1) }
    }

    func check() {
        for side in sides {
            if let state = side.latestControl?.region, !state.wasForced { plannedGenerations.insert(state.generation) }
        }
        guard !deferred.isEmpty else { return }
        for side in sides { for node in side.nodes { side.oracle.examine(node, simulation: side) } }
        for body in deferred { body() }
        deferred = []
    }

    // MARK: Logs

    func committed(_ entry: Entry, to group: Int, effects: [PartitionState.Effect], at side: Int) {
        let simulation = sides[side]
        let reference = simulation.oracle.references[group]
        let (before, copy, content) = (tracks[side][group].copy, reference.copy, content(of: reference))
        tracks[side][group].copy = copy
        tracks[side][group].contents.append(content)
        for effect in effects { note(effect, in: simulation) }
        if before.isData(entry), before.loadStart == nil, before.mode != .following {
            if before.mode == .sealed { simulation.fail("group \(group) writes entry \(entry.index) after its seal") }
            tracks[side][group].writes.append((entry.index, copy.generation))
        }
        if copy.abandoned.last?.upperBound == entry.index { simulation.sometimes.note(.copyAbandoned) }
        if copy.promotedAt == entry.index {
            let keepsEpochs = copy.resetAt != entry.index
            tracks[side][group].promotions.append((copy.generation, copy.position.index, keepsEpochs))
            simulation.sometimes.note(keepsEpochs ? .switchedOver : .promotedByForce)
        }
        guard copy.mode == .following else { return }
        if before.mode == .following, copy.resetAt == entry.index { simulation.sometimes.note(.copiedAgain) }
        if before.mode == .sealed, copy.resetAt != entry.index { simulation.sometimes.note(.followedWithoutCopy) }
        let index = copy.position.index
        tracks[1 - side][group].copiedUpTo = index
        if before.mode == .following, index < before.position.index {
            simulation.fail("group \(group) goes back from \(before.position) to \(copy.position)")
        }
        deferred.append { [unowned self] in
            let original = tracks[1 - side][group].contents.dropFirst(Int(index) - 1).first
            if original != content {
                simulation.fail("group \(group), entry \(entry.index): \(content), but \(original ?? []) at \(index)")
            }
            if before.mode == .sealed { checkTail(of: tracks[side][group], since: before.promotedAt, in: simulation) }
        }
    }

    /// Everything but log indexes, which differ between the regions.
    private func content(of reference: Oracle.Reference) -> [UInt64] {
        if let keys = reference.keys {
            var header = ByteWriter()
            keys.copy.encode(into: &header)
            header.writeVarint(keys.applied)
            return [UInt64(CRC32C.checksum(Array(keys.encodeSnapshot().dropFirst(header.count + 1))))]
        }
        guard let state = reference.state else { return [] }
        let heads = state.roomNames.sorted(by: RoomName.precedes).map { state.head(of: $0) }
        return [state.now, state.era, UInt64(state.scheduledCount), UInt64(state.retainedBytes)]
            + heads.flatMap { [$0.epoch, $0.first, $0.next] }
    }

    private func note(_ effect: PartitionState.Effect, in simulation: Simulation) {
        switch effect {
        case .published(_, _, let room, .appended(let at), let publication?):
            name(publication, in: room, epoch: at.epoch, simulation)
        case .released(let room, let epoch, let publication): name(publication, in: room, epoch: epoch, simulation)
        case .moved: simulation.sometimes.note(.moved)
        default: break
        }
    }

    private func name(_ publication: Publication, in room: RoomName, epoch: UInt64, _ simulation: Simulation) {
        let place = Place(room: room.compacted(), epoch: epoch, offset: publication.offset)
        let message = messageNumber(publication.body)
        if let other = messages.updateValue(message, forKey: place), other != message {
            simulation.fail("\(place) names the messages \(other) and \(message)")
        }
    }

    func saved(_ tail: DivergedTail, at side: Int) {
        let group = Int(tail.partition.rawValue) + 1
        sides[side].sometimes.note(.tailSaved)
        tracks[side][group].saved.formUnion(tail.entries.map(\.index))
        guard tail.isTruncated else { return }
        tracks[side][group].truncatedBelow = tail.entries.first?.index ?? LogIndex(tracks[side][group].contents.count)
    }

    private func checkTail(of track: Track, since start: LogIndex, in simulation: Simulation) {
        for (index, _) in track.writes where index > max(start, track.copiedUpTo) && index >= track.truncatedBelow {
            if !track.saved.contains(index) { simulation.fail("entry \(index) was neither copied nor saved") }
        }
    }

    // MARK: Clients

    /// A client has been told that this message is at this position.
    func observe(_ message: UInt64, in room: RoomName, at position: Position, _ simulation: Simulation) {
        let place = Place(room: room, epoch: position.epoch, offset: position.offset)
        deferred.append { [unowned self] in
            guard messages[place] != message else { return }
            simulation.fail("a client saw message \(message) at \(place), where the log has \(messages[place] ?? 0)")
        }
    }

    func observe(_ publication: Publication, in room: RoomName, epoch: UInt64, _ simulation: Simulation) {
        let origin = publication.formerEpoch == 0 ? epoch : publication.formerEpoch
        observe(
            messageNumber(publication.body),
            in: room,
            at: Position(epoch: origin, offset: publication.offset),
            simulation
        )
        if origin != epoch { name(publication, in: room, epoch: epoch, simulation) }
    }

    // MARK: The end

    func finish() {
        for (side, simulation) in sides.enumerated() {
            for group in tracks[side].indices {
                checkPromotions(of: group, at: side)
                readBack(simulation.oracle.references[group], simulation)
            }
        }
        check()
    }

    private func checkPromotions(of group: Int, at side: Int) {
        for (generation, fork, keepsEpochs) in tracks[side][group].promotions {
            if !keepsEpochs, plannedGenerations.contains(generation) {
                sides[side].fail("group \(group) began new epochs in the planned generation \(generation)")
            }
            let lost = tracks[1 - side][group].writes.filter { $0.index > fork && $0.generation < generation }
            if keepsEpochs, !lost.isEmpty { sides[side].fail("group \(group), generation \(generation) lacks \(lost)") }
        }
    }

    /// Reads every retained message from the log, which tests the anchors that were translated between the regions.
    private func readBack(_ reference: Oracle.Reference, _ simulation: Simulation) {
        guard let cached = reference.state,
            let state = try? PartitionState(partition: cached.partition, snapshot: cached.encodeSnapshot())
        else { return }
        for room in state.roomNames.sorted(by: RoomName.precedes) {
            let head = state.head(of: room)
            var next = head.first
            while next < head.next, case .log(var scan) = state.read(room, from: next, limit: 500, maxBytes: .max) {
                while !scan.isComplete, scan.index <= state.applied {
                    guard (try? scan.consume(reference.log[Int(scan.index) - 1])) != nil else { break }
                }
                var found = scan.publications
                guard found.first?.offset == next else { break }
                state.lineage(of: room).mark(&found)
                for publication in found { observe(publication, in: room, epoch: head.epoch, simulation) }
                next += UInt64(found.count)
            }
            if next != head.next { simulation.fail("\(room) cannot be read from \(next) on: \(head)") }
        }
    }
}

extension Oracle.Reference {
    var copy: CopyState { state?.copy ?? keys?.copy ?? CopyState() }
}
