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
                state.locate(group, next...upTo, maxBytes: entries.isEmpty ? max(1, left) : left)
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
        while left > 0, !wanted.isEmpty {
            let location = try locked { (state) throws(StorageError) in state.locate(group, wanted, maxBytes: left) }
            switch location {
            case .nowhere: return entries
            case .memory(let found): return entries.isEmpty ? found : entries + found
            case .segment(let segment, let slot):
                do throws(FileReadError) {
                    let reader = try reader(of: segment, group: group)
                    while left > 0, let next = wanted.first, next <= segment.end {
                        entries += try reader.block(segment.blockPosition(of: next), of: segment) { index, bytes in
                            left -= bytes
                            guard index == wanted.first, index <= segment.end else { return false }
                            wanted.removeFirst()
                            return true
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
            var isEmpty = entries.isEmpty
            while next <= end, isEmpty || left > 0 {
                entries += try reader.block(position, of: segment) { index, bytes in
                    guard index == next, next <= end, isEmpty || left > 0 else { return false }
                    (left, next, isEmpty) = (left - bytes, next + 1, false)
                    return true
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
    /// Finds the first of some ascending indexes. If it is in memory, the others follow until `maxBytes` are reached.
    func locate(_ group: GroupID, _ indexes: some Collection<LogIndex>, maxBytes: Int) -> EntryLocation {
        guard let slot = slots[group], let index = indexes.first else { return .nowhere }
        let log = groups[slot]
        guard index >= log.first, index > 0, index <= log.last else { return .nowhere }
        if index > log.flushedUpTo {
            var (found, left): ([Entry], Int) = ([], maxBytes)
            for index in indexes {
                guard index <= log.last, found.isEmpty || left > 0 else { break }
                let entry = log.memory[Int(index - log.flushedUpTo - 1)]
                left -= entry.data.count
                found.append(entry)
            }
            return .memory(found)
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
