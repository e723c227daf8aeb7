import LogFormat
import Primitives

extension LogStore {
    /// Reads entries `from...upTo` of a group from memory or segments: at least one if there is any, and none after
    /// `maxBytes` of data are reached. Returns nothing if `from` was compacted away or is after the end of the log.
    ///
    /// Fails with `.corrupt` if a checksum does not match. Never returns wrong bytes.
    package func read(
        group: GroupID,
        from: LogIndex,
        upTo: LogIndex,
        maxBytes: Int
    ) throws(StorageError) -> [Entry] {
        var entries: [Entry] = []
        var left = maxBytes
        var next = from
        while next <= upTo, entries.isEmpty || left > 0 {
            let location = try locked { (state) throws(StorageError) in
                state.locate(group, next, upTo: upTo, maxBytes: entries.isEmpty ? max(1, left) : left)
            }
            switch location {
            case .nowhere: return entries
            case .memory(let found):
                assert(found.first?.index == next, "a read has no gap between segments and memory")
                entries.append(contentsOf: found)
                return entries
            case .segment(let segment, let slot):
                try read(segment, slot: slot, group: group, &next, upTo: upTo, &left, into: &entries)
            }
        }
        return entries
    }

    /// Reads the entries with these ascending indexes, and only the blocks that hold them. Stops before an entry that
    /// the log does not have, or at the end of the block with which `maxBytes` are reached.
    package func read(group: GroupID, each indexes: [LogIndex], maxBytes: Int) throws(StorageError) -> [Entry] {
        assert(zip(indexes, indexes.dropFirst()).allSatisfy { $0 < $1 }, "the indexes are in log order")
        var entries: [Entry] = []
        var wanted = indexes[...]
        var left = max(1, maxBytes)
        while left > 0, let next = wanted.first {
            let location = try locked { (state) throws(StorageError) in
                state.locate(group, next, upTo: next, maxBytes: 1)
            }
            switch location {
            case .nowhere: return entries
            case .memory(let found):
                entries.append(contentsOf: found)
                left -= found[0].data.count
                wanted.removeFirst()
            case .segment(let segment, let slot):
                do throws(FileReadError) {
                    let reader = try reader(of: segment, group: group)
                    while left > 0, let next = wanted.first, next <= segment.end {
                        for entry in try reader.block(segment.blockPosition(of: next), of: segment) {
                            left -= entry.data.count
                            guard entry.index == wanted.first, entry.index <= segment.end else { continue }
                            entries.append(entry)
                            wanted.removeFirst()
                        }
                    }
                } catch {
                    throw report(error, reading: segment, group: group, slot: slot)
                }
            }
        }
        return entries
    }

    private func reader(of segment: Segment, group: GroupID) throws(FileReadError) -> SegmentReader<D> {
        guard !segment.isDamaged else { throw .damaged(offset: 0) }
        return try SegmentReader(disk, path: "\(directory.group(group, segment.header.incarnation))/\(segment.name)")
    }

    private func read(
        _ segment: Segment,
        slot: Int,
        group: GroupID,
        _ next: inout LogIndex,
        upTo: LogIndex,
        _ left: inout Int,
        into entries: inout [Entry]
    ) throws(StorageError) {
        do throws(FileReadError) {
            let reader = try reader(of: segment, group: group)
            let end = min(upTo, segment.end)
            var position = segment.blockPosition(of: next)
            while next <= end, entries.isEmpty || left > 0 {
                for entry in try reader.block(position, of: segment) where entry.index == next && next <= end {
                    guard entries.isEmpty || left > 0 else { return }
                    left -= entry.data.count
                    entries.append(entry)
                    next += 1
                }
                position += 1
            }
        } catch {
            throw report(error, reading: segment, group: group, slot: slot)
        }
    }
}

/// Where an entry is stored.
enum EntryLocation: Sendable {
    case nowhere
    case memory([Entry])
    case segment(Segment, slot: Int)
}

extension LogState {
    func locate(_ group: GroupID, _ index: LogIndex, upTo: LogIndex, maxBytes: Int) -> EntryLocation {
        guard let slot = slots[group] else { return .nowhere }
        let log = groups[slot]
        guard index >= log.first, index > 0, index <= log.last else { return .nowhere }
        if index > log.flushedUpTo {
            let from = Int(index - log.flushedUpTo - 1)
            let end = Int(min(upTo, log.last) - log.flushedUpTo)
            var left = maxBytes
            var to = from
            while to < end, to == from || left > 0 {
                left -= log.memory[to].data.count
                to += 1
            }
            return .memory(Array(log.memory[from..<to]))
        }
        var low = 0
        var high = log.segments.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if log.segments[middle].first <= index { low = middle } else { high = middle }
        }
        guard low < log.segments.count, log.segments[low].first <= index, index <= log.segments[low].end else {
            return .nowhere
        }
        return .segment(log.segments[low], slot: slot)
    }
}
