import Broker
import Keys
import Primitives
import Rooms

/// Checks the committed logs of two regions against each other.
///
/// - After every entry, a standby's partition has the state that the primary's had at the position that it claims.
/// - A planned promotion includes every write of the former primary, and keeps its epochs.
/// - Writes that were never copied are saved, or reported as gone, before they are replaced.
final class RegionLedger {
    /// One partition in one region.
    private struct Track {
        /// A summary of the state after each entry. An index has two if a restored majority has written it again.
        var contents: [LogIndex: [[UInt64]]] = [:]
        var writes: [(index: LogIndex, generation: UInt64)] = []
        var promotions: [(generation: UInt64, fork: LogIndex, keepsEpochs: Bool)] = []
        /// How far the other region has copied this log.
        var copiedUpTo: LogIndex = 0
        var saved: Set<LogIndex> = []
        var truncatedBelow: LogIndex = 0
    }

    private let sides: [SimulatedCluster]
    /// By side and group.
    private var tracks: [[Track]]
    private var plannedGenerations: Set<UInt64> = []

    init(_ sides: [SimulatedCluster]) {
        self.sides = sides
        tracks = sides.map { Array(repeating: Track(), count: $0.swarm.allPartitions + 1) }
    }

    func noteRole(of side: SimulatedCluster) {
        if let state = side.latestControl?.region, !state.wasForced { plannedGenerations.insert(state.generation) }
    }

    // MARK: Logs

    func committed(_ entry: Entry, to group: Int, after before: CopyState, at side: Int) {
        let cluster = sides[side]
        let reference = cluster.oracle.references[group]
        let (copy, content) = (reference.copy, content(of: reference))
        tracks[side][group].contents[entry.index, default: []].append(content)
        while tracks[side][group].writes.last?.index ?? 0 >= entry.index { tracks[side][group].writes.removeLast() }
        if before.isData(entry), before.loadStart == nil, before.mode != .following {
            if before.mode == .sealed { cluster.fail("group \(group) writes entry \(entry.index) after its seal") }
            tracks[side][group].writes.append((entry.index, copy.generation))
        }
        if copy.abandoned.last?.upperBound == entry.index { cluster.sometimes.note(.copyAbandoned) }
        if copy.promotedAt == entry.index {
            let keepsEpochs = copy.resetAt != entry.index
            tracks[side][group].promotions.append((copy.generation, copy.position.index, keepsEpochs))
            cluster.sometimes.note(keepsEpochs ? .switchedOver : .promotedByForce)
        }
        guard copy.mode == .following else { return }
        if before.mode == .following, copy.resetAt == entry.index { cluster.sometimes.note(.copiedAgain) }
        if before.mode == .sealed, copy.resetAt != entry.index { cluster.sometimes.note(.followedWithoutCopy) }
        let index = copy.position.index
        tracks[1 - side][group].copiedUpTo = index
        // A snapshot hides that the primary has gone back in time.
        let mayGoBack = sides[1 - side].oracle.mayRewind && copy.resetAt == entry.index
        if before.mode == .following, index < before.position.index, !mayGoBack {
            cluster.fail("group \(group) goes back from \(before.position) to \(copy.position)")
        }
        let originals = tracks[1 - side][group].contents[index] ?? []
        if !originals.contains(content) {
            cluster.fail("group \(group), entry \(entry.index): \(content), but \(originals) at \(index)")
        }
        if before.mode == .sealed { checkTail(of: tracks[side][group], since: before.tailStart.index, in: cluster) }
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

    func saved(_ tail: DivergedTail, at side: Int) {
        let group = Int(tail.partition.rawValue) + 1
        sides[side].sometimes.note(.tailSaved)
        tracks[side][group].saved.formUnion(tail.entries.map(\.index))
        guard tail.isTruncated else { return }
        tracks[side][group].truncatedBelow = tail.entries.first?.index ?? LogIndex(tracks[side][group].contents.count)
    }

    private func checkTail(of track: Track, since start: LogIndex, in cluster: SimulatedCluster) {
        for (index, _) in track.writes where index > max(start, track.copiedUpTo) && index >= track.truncatedBelow {
            if !track.saved.contains(index) { cluster.fail("entry \(index) was neither copied nor saved") }
        }
    }

    // MARK: The end

    func finish() {
        for (side, cluster) in sides.enumerated() {
            for group in tracks[side].indices {
                checkPromotions(of: group, at: side)
                readBack(cluster.oracle.references[group], cluster)
            }
        }
    }

    private func checkPromotions(of group: Int, at side: Int) {
        for (generation, fork, keepsEpochs) in tracks[side][group].promotions {
            if !keepsEpochs, plannedGenerations.contains(generation), !sides[side].oracle.mayRewind {
                sides[side].fail("group \(group) began new epochs in the planned generation \(generation)")
            }
            let lost = tracks[1 - side][group].writes.filter { $0.index > fork && $0.generation < generation }
            if keepsEpochs, !lost.isEmpty { sides[side].fail("group \(group), generation \(generation) lacks \(lost)") }
        }
    }

    /// Reads every retained message from the log, which tests the anchors that were translated between the regions.
    private func readBack(_ reference: Oracle.Reference, _ cluster: SimulatedCluster) {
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
                let found = scan.publications
                guard found.first?.offset == next else { break }
                for publication in found {
                    let position = Position(epoch: head.epoch, offset: publication.offset)
                    cluster.simulation.messages.observe(messageNumber(publication.body), in: room, at: position)
                }
                next += UInt64(found.count)
            }
            if next != head.next { cluster.fail("\(room) cannot be read from \(next) on: \(head)") }
        }
    }
}
