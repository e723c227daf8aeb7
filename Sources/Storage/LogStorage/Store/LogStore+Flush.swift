import Glibc
import Locks
import LogFormat
import Primitives

/// Entries that a flush has moved into segments. Storage no longer needs them in memory.
package struct FlushedGroup: Equatable, Sendable {
    package var group: GroupID
    package var upTo: LogIndex
}

/// The maintenance side: moves entries from write-ahead files to segments, and merges small segments.
extension LogStore {
    /// Whether `flushStep` has work to do.
    package var needsFlush: Bool {
        shared.withLock { state in
            guard let oldest = state.sealed.first else { return state.mayMerge || state.mayCut }
            return state.mayMerge || state.mayCut || state.hasUnflushed(oldest)
                || state.active != nil && state.replacementsAreDurable
        }
    }

    /// Does one bounded piece of work: moves up to `flushStepBytes` of the oldest sealed file into segments, removes
    /// that file, or merges one run of small segments. Returns which entries are now in segments.
    ///
    /// Fails with `.full` if the disk is full: nothing is lost, and the caller can try again later. Fails with
    /// `.corrupt` if a segment cannot be read for a merge: later merges leave it out.
    package func flushStep() throws(StorageError) -> [FlushedGroup] {
        let step = try locked { (state) throws(StorageError) in
            try state.checkUsable()
            return state.nextStep(self.settings)
        }
        switch step {
        case .none: return []
        case .flush(let parts): return try write(parts)
        case .retire(let file): try retire(file)
        case .merge(let run, let replaced): try merge(run, after: replaced)
        }
        return []
    }

    // MARK: - Flush

    private func write(_ parts: [FlushPart]) throws(StorageError) -> [FlushedGroup] {
        var made: [(segment: Segment, file: WholeFile)] = []
        for part in parts {
            var builder = SegmentBuilder(
                group: part.group,
                incarnation: part.incarnation,
                sequence: part.sequence,
                first: part.first,
                previousTerm: part.previousTerm
            )
            for entry in part.entries.joined() { builder.append(entry) }
            made.append(try finish(&builder, group: part.group, incarnation: part.incarnation))
        }
        try write(made)
        var flushed: [FlushedGroup] = []
        for (part, (segment, _)) in zip(parts, made) {
            let (upTo, removable) = shared.withLock { state -> (LogIndex?, [String]) in
                guard state.groups[part.slot].incarnation == part.incarnation else { return (nil, []) }
                state.groups[part.slot].adopt(segment)
                state.mayMerge = true
                return (state.groups[part.slot].flushedUpTo, state.takeObsolete(part.slot))
            }
            removeFiles(removable, in: directory.group(part.group, part.incarnation))
            if let upTo { flushed.append(FlushedGroup(group: part.group, upTo: upTo)) }
        }
        return flushed
    }

    /// Writes a segment file durably.
    func write(
        _ builder: inout SegmentBuilder,
        group: GroupID,
        incarnation: UInt64
    ) throws(StorageError) -> Segment {
        let made = try finish(&builder, group: group, incarnation: incarnation)
        try write([made])
        return made.segment
    }

    private func write(_ made: [(segment: Segment, file: WholeFile)]) throws(StorageError) {
        try maintain { () throws(DiskError) in try disk.replace(made.map(\.file)) }
        shared.withLock { state in
            for (segment, file) in made {
                state.statistics.segmentsWritten += 1
                state.statistics.segmentPlainBytes += UInt64(segment.footer.plainBytes)
                state.statistics.segmentStoredBytes += UInt64(file.bytes.count)
            }
        }
    }

    private func finish(
        _ builder: inout SegmentBuilder,
        group: GroupID,
        incarnation: UInt64
    ) throws(StorageError) -> (segment: Segment, file: WholeFile) {
        let (bytes, header, footer) = builder.finish()
        let name = DataDirectory.segmentName(header.sequence, header.first, header.last)
        let folder = try groupDirectory(group, incarnation)
        let last = footer.blocks.count - 1
        let footerOffset =
            footer.blocks[last].offset
            + bytes.withBytes { raw in
                (try? SegmentBlock.decode(raw, at: footer.blocks[last].offset, of: header))?.totalLength ?? 0
            }
        let segment = Segment(
            name: name,
            header: header,
            footer: footer,
            footerOffset: footerOffset,
            fileBytes: bytes.count,
            end: header.last
        )
        return (segment, WholeFile(path: "\(folder)/\(name)", directory: folder, bytes: bytes))
    }

    /// Removes or recycles a write-ahead file whose entries are all in segments. Syncs the directory each time, because
    /// an older file that came back after a newer one was removed would roll back the logs.
    private func retire(_ file: SealedFile) throws(StorageError) {
        let path = "\(directory.wal)/\(file.name)"
        if file.mustErase {
            try maintain { () throws(DiskError) in
                do throws(DiskError) { try disk.removeGradually(directory.spare) } catch  where error.code == ENOENT {}
            }
        }
        try maintain { () throws(DiskError) in
            do throws(DiskError) {
                if file.isDamaged {
                    try disk.rename(path, to: path + ".damaged")
                } else if !file.mustErase, settings.spareFiles > 0, try !disk.exists("spare", in: directory.wal) {
                    try disk.rename(path, to: directory.spare)
                } else {
                    try disk.removeGradually(path)
                }
            } catch  where error.code == ENOENT {}
            try disk.synchronizeDirectory(directory.wal)
        }
        shared.withLock { state in
            if state.sealed.first?.sequence == file.sequence { state.sealed.removeFirst() }
            if file.mustErase, state.sealed.first?.mustErase != true { state.cleanFrom = file.sequence + 1 }
        }
    }

    // MARK: - Merge

    private func merge(_ run: MergeRun, after replaced: [String]) throws(StorageError) {
        let folder = directory.group(run.group, run.incarnation)
        // A merge leaves out replaced entries, so a segment that has the following ones would come after a hole.
        try removeDurably(replaced, in: folder)
        let lastSegment = run.segments[run.segments.count - 1]
        var builder = SegmentBuilder(
            group: run.group,
            incarnation: run.incarnation,
            sequence: lastSegment.header.sequence,
            first: run.first,
            previousTerm: run.previousTerm
        )
        for segment in run.segments {
            do throws(FileReadError) {
                let reader = try SegmentReader(disk, path: "\(folder)/\(segment.name)")
                for position in segment.footer.blocks.indices {
                    for entry in try reader.block(position, of: segment)
                    where entry.index >= run.first && entry.index <= segment.end {
                        builder.append(entry)
                    }
                }
            } catch {
                throw report(error, reading: segment, group: run.group, slot: run.slot)
            }
        }
        invariant(
            builder.nextIndex == lastSegment.end + 1,
            "a merge keeps every valid entry",
            "group \(run.group), merged below \(builder.nextIndex), valid up to \(lastSegment.end)"
        )
        let merged = try write(&builder, group: run.group, incarnation: run.incarnation)
        let removable = shared.withLock { state -> [String] in
            guard state.groups[run.slot].incarnation == run.incarnation else { return [] }
            state.mayMerge = true
            state.statistics.merges += 1
            return state.groups[run.slot].replace(run.segments, with: merged)
        }
        removeFiles(removable, in: folder)
    }

    // MARK: - Shared by the maintenance side

    /// Marks a segment as damaged, and returns the error to throw.
    func report(_ error: FileReadError, reading segment: Segment, group: GroupID, slot: Int) -> StorageError {
        switch error {
        case .disk(let error): return StorageError(error)
        case .unsupported(let value): return .unsupported(file: segment.name, value: value)
        case .damaged(let offset):
            let incarnation = segment.header.incarnation
            shared.withLock { state in
                for index in state.groups[slot].segments.indices
                where state.groups[slot].segments[index].name == segment.name {
                    state.groups[slot].segments[index].isDamaged = true
                }
            }
            return .corrupt(
                Damage(
                    .block,
                    file: "groups/\(DataDirectory.groupName(group, incarnation))/\(segment.name)",
                    offset: offset,
                    groups: [group],
                    indices: segment.first...segment.header.last
                )
            )
        }
    }

    /// Returns the directory of a group's incarnation, and makes it if necessary.
    func groupDirectory(_ group: GroupID, _ incarnation: UInt64) throws(StorageError) -> String {
        let path = directory.group(group, incarnation)
        // Listing all groups for each of them would make a flush quadratic.
        let hasSegments = shared.withLock { state -> Bool in
            guard let slot = state.slots[group] else { return false }
            return state.groups[slot].incarnation == incarnation && !state.groups[slot].segments.isEmpty
        }
        if hasSegments { return path }
        try maintain { () throws(DiskError) in
            if try !disk.exists(DataDirectory.groupName(group, incarnation), in: directory.groups) {
                try disk.makeDirectory(path)
                do throws(DiskError) {
                    try disk.synchronizeDirectory(directory.groups)
                } catch {
                    // Remove it, or the next call would find it and assume that its name is durable.
                    try? disk.removeDirectory(path)
                    throw error
                }
            }
        }
        return path
    }

    /// Runs disk operations of the maintenance side. A failed sync poisons the log, as in the write-ahead log. A full
    /// disk does not, even if the file system reports it only during the sync: the temporary file is removed, and
    /// nothing depends on it.
    func maintain<T>(_ body: () throws(DiskError) -> T) throws(StorageError) -> T {
        do throws(DiskError) {
            return try body()
        } catch {
            let failure = StorageError(error)
            if case .full = failure { throw failure }
            switch error.operation {
            case .synchronize, .synchronizeDirectory: throw poison(error)
            default: throw failure
            }
        }
    }

    /// Removes files that are no longer needed. If that fails, the next start recognizes them as replaced.
    func removeFiles(_ names: [String], in folder: String) {
        for name in names { try? maintain { () throws(DiskError) in try disk.removeGradually("\(folder)/\(name)") } }
    }
}

/// Entries that a flush writes into one segment.
struct FlushPart: Sendable {
    var slot: Int
    var group: GroupID
    var incarnation: UInt64
    var sequence: UInt64
    var previousTerm: Term
    var first: LogIndex
    var entries: [ArraySlice<Entry>]
}

/// Adjacent segments that are merged into one, which begins with entry `first`.
struct MergeRun: Sendable {
    var slot: Int
    var group: GroupID
    var incarnation: UInt64
    var segments: [Segment]
    var first: LogIndex
    var previousTerm: Term
}

/// The work of one `flushStep`.
enum FlushWork: Sendable {
    case none
    case flush([FlushPart])
    case retire(SealedFile)
    /// `replaced` names the group's obsolete segments.
    case merge(MergeRun, replaced: [String])
}

extension LogState {
    func hasUnflushed(_ file: SealedFile) -> Bool {
        for slot in file.lastIndices.indices where file.lastIndices[slot] > groups[slot].flushedUpTo { return true }
        return false
    }

    mutating func nextStep(_ settings: LogSettings) -> FlushWork {
        if let file = sealed.first {
            let parts = takeUnflushed(file, settings)
            if !parts.isEmpty { return .flush(parts) }
            // The checkpoint in the active file contains the terms and votes that the oldest file has.
            if active != nil, replacementsAreDurable {
                for (log, last) in zip(groups, file.lastIndices) {
                    invariant(
                        min(last, log.last) <= log.flushedUpTo,
                        "a write-ahead file is removed only after its entries are in segments",
                        "\(file.name), group \(log.group), entry \(last), flushed \(log.flushedUpTo)"
                    )
                }
                return .retire(file)
            }
        }
        guard replacementsAreDurable else { return .none }
        if mayCut, let run = cutRun(settings) { return .merge(run, replaced: takeObsolete(run.slot)) }
        mayCut = false
        if mayMerge, let run = mergeRun(settings) { return .merge(run, replaced: takeObsolete(run.slot)) }
        mayMerge = false
        return .none
    }

    private mutating func takeUnflushed(_ file: SealedFile, _ settings: LogSettings) -> [FlushPart] {
        var parts: [FlushPart] = []
        var left = settings.flushStepBytes
        for slot in file.lastIndices.indices where file.lastIndices[slot] > groups[slot].flushedUpTo {
            guard left > 0, parts.count < settings.flushStepFiles else { break }
            let log = groups[slot]
            let available = Int(min(file.lastIndices[slot], log.last) - log.flushedUpTo)
            guard available > 0 else { continue }
            let (entries, bytes) = log.memory.first(available, bytes: left)
            left -= bytes
            groups[slot].lowestReplaced = .max
            parts.append(
                FlushPart(
                    slot: slot,
                    group: log.group,
                    incarnation: log.incarnation,
                    sequence: log.nextSequence,
                    previousTerm: log.term(at: log.flushedUpTo) ?? 0,
                    first: log.flushedUpTo + 1,
                    entries: entries
                )
            )
            // Use each sequence number only once: a step that fails may leave a renamed file with it.
            groups[slot].nextSequence += 1
        }
        return parts
    }

    /// Returns the replaced segment files that can be removed, which is none until the replacements are durable.
    mutating func takeObsolete(_ slot: Int) -> [String] {
        guard replacementsAreDurable, !groups[slot].obsolete.isEmpty else { return [] }
        let live = Set(groups[slot].obsolete).intersection(groups[slot].segments.map(\.name))
        invariant(live.isEmpty, "a segment in use is never removed", "group \(groups[slot].group), \(live.sorted())")
        defer { groups[slot].obsolete = [] }
        return groups[slot].obsolete
    }

    /// Finds at least `mergeFanIn` adjacent, readable segments of similar size. Small sizes come first, so that each
    /// entry is rewritten about log(size) times.
    private func mergeRun(_ settings: LogSettings) -> MergeRun? {
        for slot in groups.indices where groups[slot].segments.count >= settings.mergeFanIn {
            let segments = groups[slot].segments
            let total = segments.reduce(0) { $0 + $1.fileBytes }
            let limit = min(settings.mergeLimit, max(settings.mergeFloor, total / 8))
            var ceiling = min(settings.mergeFloor, limit)
            while ceiling <= limit {
                var run: [Segment] = []
                var bytes = 0
                for segment in segments {
                    let fits = segment.fileBytes < ceiling && !segment.isDamaged
                    if fits, bytes + segment.fileBytes <= limit {
                        run.append(segment)
                        bytes += segment.fileBytes
                    } else if run.count >= settings.mergeFanIn {
                        break
                    } else {
                        run = fits ? [segment] : []
                        bytes = fits ? segment.fileBytes : 0
                    }
                }
                if run.count >= settings.mergeFanIn {
                    return MergeRun(
                        slot: slot,
                        group: groups[slot].group,
                        incarnation: groups[slot].incarnation,
                        segments: run,
                        first: run[0].first,
                        previousTerm: run[0].header.previousTerm
                    )
                }
                ceiling *= 8
            }
        }
        return nil
    }
}

extension GroupLog {
    /// Replaces `old` by `merged`, unless the log has changed there during the merge. Returns the files to remove.
    mutating func replace(_ old: [Segment], with merged: Segment) -> [String] {
        guard let from = segments.firstIndex(where: { $0.name == old[0].name }), segments.count - from >= old.count,
            (0..<old.count).allSatisfy({ segments[from + $0].name == old[$0].name })
        else {
            // Some of the old segments are gone. The merged file contains the same entries as they did, so it can stay
            // until the next segment of the log is durable, which takes precedence.
            obsolete.append(merged.name)
            return []
        }
        invariant(
            !old.contains(where: { $0.name == merged.name }),
            "a merged segment is not among the files that it replaces",
            "group \(group), \(merged.name)"
        )
        var valid = merged
        valid.end = min(merged.end, segments[from + old.count - 1].end)
        if from == 0 { begin(at: merged.first) }
        segments.replaceSubrange(from..<(from + old.count), with: [valid])
        // A process that crashed during the same merge may have left a file with this name, which recovery listed as
        // obsolete. It has just been written again, so it must stay.
        obsolete.removeAll { $0 == merged.name }
        assertInvariants()
        return old.map(\.name)
    }
}
