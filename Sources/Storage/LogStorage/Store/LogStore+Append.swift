import Glibc
import Locks
import LogFormat
import Primitives

/// The writer's side: appends and syncs.
extension LogStore {
    /// Writes a batch. It is durable only after `sync`. After an error, none of it may be acknowledged.
    ///
    /// Returns the LSN of the last record. Fails with `.notContiguous` or `.tooLarge` before anything is written, and
    /// with `.full` if the disk is full: then try again later.
    @discardableResult
    package func append(_ items: [LogItem]) throws(StorageError) -> UInt64 {
        try stage(LogBatch(items))
        return try writeStaged()
    }

    /// Whether a record with this many items and bytes of entries fits into the active file. Writing it then neither
    /// creates a file nor syncs.
    @_specialize(where D == PosixDisk)
    package func hasSpace(bytes: Int, items: Int) -> Bool {
        let bound = RecordHeader.size * 2 + bytes + items * 80
        return writer.file != nil && !writer.isCutOff && writer.plainBytes < plainCapacity
            && writer.offset + bound <= writer.capacity
    }

    /// Checks items and adds them to the next record. Items that are refused leave no trace, so the items of many
    /// callers can share a record.
    @_specialize(where D == PosixDisk)
    package func stage(_ batch: LogBatch) throws(StorageError) {
        if batch.dataBytes > LogLimits.entryData,
            let entry = batch.entries.first(where: { $0.data.count > LogLimits.entryData })
        {
            throw .tooLarge(field: "entry", size: entry.data.count, limit: LogLimits.entryData)
        }
        try locked { (state) throws(StorageError) in
            try state.checkUsable()
            try self.writer.ends.place(batch, in: &state)
        }
        var next = StagedRecord.Position()
        while !writer.record.add(batch, from: &next, places: writer.ends.places) { _ = try emit() }
    }

    /// Stages an item without entries. Nothing else may be staged.
    func stage(change item: ItemHead, slot: Int) {
        assert(writer.record.isEmpty, "a change is a record of its own")
        writer.record.add(item, slot: slot)
    }

    /// Writes the staged items as one record, and makes them visible to readers. Returns the LSN of the last record
    /// written.
    @_specialize(where D == PosixDisk)
    @discardableResult
    package func writeStaged() throws(StorageError) -> UInt64 {
        defer { writer.ends.forget() }
        return try emit()
    }

    /// Writes the staged record in the middle of a batch. The staged ends of the logs stay valid for the rest of it.
    @_specialize(where D == PosixDisk)
    private func emit() throws(StorageError) -> UInt64 {
        guard !writer.record.isEmpty else { return writer.nextLSN - 1 }
        do throws(StorageError) {
            try locked { (state) throws(StorageError) in try state.checkUsable() }
            // Uses the uncompressed size, so that whether a record fits does not depend on compression.
            let bound = RecordHeader.size * 2 + writer.record.encoder.bodyLength + writer.record.encoder.groupCount * 4
            let isFull = writer.plainBytes >= plainCapacity
            if writer.file == nil || writer.isCutOff || isFull || writer.offset + bound > writer.capacity {
                try rotate(reserving: bound)
            }
            try write(type: .batch)
        } catch {
            writer.record.removeAll()
            writer.ends.forget()
            throw error
        }
        let (lsn, end) = (writer.nextLSN - 1, writer.offset)
        let (items, entries) = (writer.record.itemCount, writer.record.entryCount)
        writer.entries += entries
        shared.withLock { state in
            state.noteWritten(lsn, end: end, items: items, entries: entries)
            writer.publish(to: &state)
        }
        writer.record.removeAll()
        return lsn
    }

    /// Writes the next entry of a group as a record of its own, without the lists that a batch needs. `hasSpace` must
    /// be true for it, and nothing may be staged.
    @_specialize(where D == PosixDisk)
    package func append(_ entry: Entry, of group: GroupID, hardState: HardState?) throws(StorageError) {
        assert(writer.record.isEmpty, "nothing is staged")
        assert(hasSpace(bytes: entry.data.count, items: 1), "the entry fits in the active file")
        let (slot, incarnation) = try locked { (state) throws(StorageError) in
            try state.checkUsable()
            let slot = state.slot(of: group)
            guard state.groups[slot].last + 1 == entry.index else {
                throw state.groups[slot].refusal(of: entry.index, after: state.groups[slot].last)
            }
            return (slot, state.groups[slot].incarnation)
        }
        let item = ItemHead(group: group, incarnation: incarnation, hardState: hardState)
        let entries = CollectionOfOne(entry)
        writer.record.encoder.add(item, entries: entries.span)
        defer { writer.record.encoder.begin() }
        try write(type: .batch)
        writer.unsynced.note(slot, from: entry.index)
        let (lsn, end) = (writer.nextLSN - 1, writer.offset)
        shared.withLock { state in
            state.noteWritten(lsn, end: end, items: 1, entries: 1)
            state.apply(item, entries: entries.span, slot: slot)
        }
    }

    /// Makes everything written so far durable (fdatasync), and returns its LSN.
    ///
    /// Fails with `.full` if the disk is full, which some file systems report only here. Then nothing since the last
    /// sync is durable, and the next sync writes all of it again, into another file. Any other error poisons the log:
    /// the process must exit.
    @_specialize(where D == PosixDisk)
    @discardableResult
    package func sync() throws(StorageError) -> UInt64 {
        guard let sync = try beginSync() else { return writer.durableLSN }
        return try endSync(sync, perform(sync))
    }

    /// Begins a sync of everything written so far. Returns nil if all of it is durable.
    ///
    /// Until `endSync`, the writer's side may only write records for which `hasSpace` is true.
    @_specialize(where D == PosixDisk)
    package func beginSync() throws(StorageError) -> LogSync? {
        try locked { (state) throws(StorageError) in try state.checkUsable() }
        if writer.isCutOff { try rotate() }
        guard let file = writer.file, writer.durableLSN < writer.nextLSN - 1 else { return nil }
        writer.beginSync()
        return LogSync(file: file, lsn: writer.nextLSN - 1)
    }

    /// Waits for the disk. Belongs to neither side, so appends can continue in the meantime.
    @_specialize(where D == PosixDisk)
    package func perform(_ sync: LogSync) -> DiskError? {
        do throws(DiskError) {
            try disk.synchronize(sync.file)
            return nil
        } catch {
            return error
        }
    }

    /// Notes the outcome of `perform`, and returns the LSN up to which everything is durable.
    @_specialize(where D == PosixDisk)
    @discardableResult
    package func endSync(_ sync: LogSync, _ error: DiskError?) throws(StorageError) -> UInt64 {
        defer { writer.syncing.removeAll() }
        if let error {
            for (slot, first) in writer.syncing.all { writer.unsynced.note(slot, from: first) }
            let failure = StorageError(error)
            guard case .full = failure else { throw poison(error) }
            writer.isCutOff = true
            throw failure
        }
        assert(sync.lsn >= writer.durableLSN, "the durable position never moves back")
        invariant(
            sync.lsn < writer.nextLSN,
            "only written records become durable",
            "record \(sync.lsn), next \(writer.nextLSN)"
        )
        writer.durableLSN = sync.lsn
        shared.withLock { state in
            state.durableLSN = sync.lsn
            state.statistics.syncs += 1
        }
        return sync.lsn
    }

    /// Whether the newest durable position is not written in the log yet. See `noteDurable`.
    package var hasUnnotedDurable: Bool { writer.notedLSN < writer.durableLSN }

    /// Writes the durable position as a record of its own, without a sync. The writer calls this when it is idle. Until
    /// some record says that the last batch is durable, recovery could mistake damage to that batch for a torn tail.
    package func noteDurable() throws(StorageError) {
        try locked { (state) throws(StorageError) in try state.checkUsable() }
        guard hasUnnotedDurable, writer.file != nil, !writer.isCutOff, writer.record.isEmpty,
            writer.offset + RecordHeader.size <= writer.capacity
        else { return }
        defer { writer.record.removeAll() }
        try write(type: .durablePosition)
        let (lsn, end) = (writer.nextLSN - 1, writer.offset)
        shared.withLock { state in
            state.writtenLSN = lsn
            state.active?.end = end
        }
    }

    // MARK: - Files

    /// Less than an eighth of the active write-ahead file is left. Belongs to the writer's side.
    package var isNearlyFull: Bool {
        writer.file != nil && !writer.isCutOff
            && (writer.offset > writer.capacity / 8 * 7
                || writer.plainBytes > plainCapacity / 8 * 7)
    }

    /// See `LogSettings.walMemoryTarget`. Belongs to the writer's side.
    var isOverMemoryTarget: Bool {
        guard let target = settings.walMemoryTarget else { return false }
        let overheadPerEntry = 160
        // Replicas write the same entries. Without jitter they would flush together, and leave no quorum of idle disks.
        let percent = 75 + Int(writer.header.salt % 51)
        return writer.plainBytes + writer.entries * overheadPerEntry > target / 100 * percent
    }

    private var plainCapacity: Int { min(writer.capacity * settings.walPlainFactor, settings.walPlainBytes) }

    /// Seals the active write-ahead file before it is full, and begins the next one.
    package func beginFile() throws(StorageError) {
        guard writer.record.isEmpty else { return }
        try rotate()
    }

    /// Writes the encoder's record at the end of the active file. After an error, the position and the LSN are
    /// unchanged, and the next record overwrites whatever was written of this one.
    @_specialize(where D == PosixDisk)
    private func write(type: RecordType) throws(StorageError) {
        guard let file = writer.file else { return }
        invariant(!writer.isCutOff, "nothing is appended to a file whose sync has failed", "\(file.path)")
        assert(writer.offset % RecordHeader.alignment == 0, "records are aligned")
        let header = writer.record.encoder.finish(
            type: type,
            salt: writer.header.salt,
            lsn: writer.nextLSN,
            durable: writer.durableLSN
        )
        let end = writer.offset + header.totalLength
        assert(end <= writer.capacity, "a record fits in the preallocated file")
        writer.record.encoder.fill(LogStore.restOfPage(from: writer.offset, to: end, capacity: writer.capacity))
        do throws(DiskError) {
            try disk.writeAll(file, writer.record.encoder.record, at: writer.offset)
        } catch {
            let failure = StorageError(error)
            guard case .full = failure else { throw poison(error) }
            // Best effort: erase the header, so that this unacknowledged record does not look valid.
            try? disk.writeAll(file, [UInt8](repeating: 0, count: RecordHeader.size), at: writer.offset)
            throw failure
        }
        writer.offset = end
        writer.plainBytes += header.plainLength
        writer.notedLSN = writer.durableLSN
        writer.nextLSN += 1
        shared.withLock { state in
            state.statistics.records += 1
            state.statistics.plainBytes += UInt64(header.plainLength)
            state.statistics.storedBytes += UInt64(header.storedLength)
        }
    }

    /// If a write is the first to touch its last page, returns the number of zeros that pad it to the end of that page.
    ///
    /// The system would otherwise first read the page from disk if the file is recycled and no longer in memory. While
    /// a large snapshot is being saved, each such read can take a tenth of a second.
    static func restOfPage(from start: Int, to end: Int, capacity: Int) -> Int {
        let page = 4096
        let lastPage = (end - 1) / page * page
        return lastPage < start ? 0 : min(lastPage + page, capacity) - end
    }

    /// Seals the active file and makes the next one, which begins with a checkpoint of all groups.
    ///
    /// The old file, and the header and checkpoint of the new one, are synced before the new file gets its name.
    /// Everything below a file's first LSN is therefore durable, and a file with its final name always has a header.
    ///
    /// If the old file was cut off, its records after the durable position are written again into the new file, from
    /// memory.
    func rotate(reserving bound: Int = 0, recycling: Bool = true) throws(StorageError) {
        if !writer.isCutOff { _ = try sync() }
        invariant(
            writer.isCutOff || writer.durableLSN == writer.nextLSN - 1,
            "a file is durable before it is sealed",
            "durable \(writer.durableLSN), next \(writer.nextLSN)"
        )
        let sequence = writer.header.sequence + 1
        let first = writer.durableLSN + 1
        let header = WALFileHeader(salt: writer.salts.next() | 1, sequence: sequence, firstLSN: first)
        var encoder = RecordEncoder()
        encoder.add(checkpoint: shared.withLock { $0.groups.map(\.checkpoint) }, fileSequence: sequence)
        encoder.finish(
            type: .checkpoint,
            salt: header.salt,
            lsn: header.firstLSN,
            durable: writer.durableLSN
        )
        var bytes = header.encode() + encoder.record
        let (last, plainBytes) = rewriteUnsynced(header, into: &bytes)
        let start = bytes.count
        let capacity = max(settings.walFileSize, start + bound)
        bytes += repeatElement(0, count: LogStore.restOfPage(from: 0, to: start, capacity: capacity))
        let (file, isRecycled) = try makeFile(
            bytes,
            capacity: capacity,
            name: DataDirectory.walName(sequence),
            recycling: recycling
        )
        if let old = writer.file { disk.close(old) }
        writer.file = file
        writer.header = header
        writer.offset = start
        writer.capacity = capacity
        writer.plainBytes = plainBytes
        writer.entries = 0
        writer.notedLSN = first
        writer.nextLSN = last + 1
        writer.durableLSN = last
        writer.isCutOff = false
        let taken = writer.unsynced.all
        writer.unsynced.removeAll()
        shared.withLock { state in
            state.seal()
            state.active = (DataDirectory.walName(sequence), sequence, start)
            for (slot, _) in taken where !state.groups[slot].memory.isEmpty {
                state.activeIndices[slot] = state.groups[slot].last
            }
            state.writtenLSN = last
            state.durableLSN = last
            // All replacements are durable. After a cut-off, their LSNs may have been reused.
            state.replacedLSN = min(state.replacedLSN, last)
            state.statistics.rotations += 1
            state.statistics.recycledFiles += isRecycled ? 1 : 0
        }
    }

    /// Appends records with all entries that were written but not synced, as far as the logs still contain them.
    /// Returns the last LSN (that of the checkpoint if there are no such entries), and the uncompressed length of the
    /// records.
    private func rewriteUnsynced(_ header: WALFileHeader, into bytes: inout [UInt8]) -> (last: UInt64, plainBytes: Int)
    {
        var last = header.firstLSN
        var plainBytes = 0
        var encoder = RecordEncoder()
        let unsynced = writer.unsynced.all
        let parts = shared.withLock { state in
            unsynced.map { slot, first -> (ItemHead, ArraySlice<Entry>) in
                let log = state.groups[slot]
                let from = first > log.flushedUpTo ? Int(first - log.flushedUpTo - 1) : 0
                return (
                    ItemHead(group: log.group, incarnation: log.incarnation), Array(log.memory.dropFirst(from))[...]
                )
            }
        }
        for (item, entries) in parts {
            var rest = entries
            while !rest.isEmpty {
                var size = 0
                let part = rest.prefix { entry in
                    defer { size += entry.data.count + 16 }
                    return size < LogLimits.batchBytes
                }
                rest = rest.dropFirst(part.count)
                last += 1
                encoder.begin()
                encoder.add(item, entries: part.span)
                let record = encoder.finish(type: .batch, salt: header.salt, lsn: last, durable: header.firstLSN - 1)
                bytes += encoder.record
                plainBytes += record.plainLength
            }
        }
        return (last, plainBytes)
    }

    private func makeFile(
        _ start: [UInt8],
        capacity: Int,
        name: String,
        recycling: Bool
    ) throws(StorageError) -> (DiskFile, isRecycled: Bool) {
        let path = "\(directory.wal)/\(name)"
        var isRecycled = false
        var file: DiskFile?
        do throws(DiskError) {
            // A recycled file still contains its old records. The new salt makes them invalid.
            if recycling, !shared.withLock({ $0.sealed.contains { $0.mustErase } }) {
                do throws(DiskError) {
                    try disk.rename(directory.spare, to: directory.newFile)
                    isRecycled = true
                } catch  where error.code == ENOENT {}
            }
            let made = try disk.open(directory.newFile, creating: true)
            file = made
            try disk.preallocate(made, length: capacity)
            try disk.writeAll(made, start, at: 0)
        } catch {
            if let file { disk.close(file) }
            try? disk.remove(directory.newFile)
            throw StorageError(error)
        }
        guard let file else { throw .stopped }
        do throws(DiskError) {
            try disk.synchronize(file)
            try disk.rename(directory.newFile, to: path)
            try disk.synchronizeDirectory(directory.wal)
        } catch {
            disk.close(file)
            let failure = StorageError(error)
            guard case .full = failure else { throw poison(error) }
            if error.operation == .synchronizeDirectory {
                // The new file may already have its name on disk. The old file must then end here.
                writer.isCutOff = true
            } else {
                try? disk.remove(directory.newFile)
            }
            throw failure
        }
        return (DiskFile(descriptor: file.descriptor, path: path), isRecycled)
    }
}

/// A sync that has begun.
package struct LogSync: Sendable {
    fileprivate let file: DiskFile
    fileprivate let lsn: UInt64
}

extension LogStore.WriteAheadFile {
    mutating func beginSync() { swap(&unsynced, &syncing) }

    /// Enters the items of the record that was just written into their logs.
    @inline(__always)
    mutating func publish(to state: inout LogState) {
        record.forEachItem { item, entries, slot in
            if !entries.isEmpty { unsynced.note(slot, from: entries[0].index) }
            state.apply(item, entries: entries, slot: slot)
        }
    }
}
