import LogFormat
import Primitives

/// A segment file of a group. Its header and footer are in memory, and its blocks are read on demand.
struct Segment: Sendable {
    var name: String
    var header: SegmentHeader
    var footer: SegmentFooter
    /// Offset of the end of the last block.
    var footerOffset: Int
    var fileBytes: Int
    /// The last valid index. Later segments or unflushed entries may have replaced the entries above it.
    var end: LogIndex
    /// The file cannot be read. The range comes from its name.
    var isDamaged = false

    var first: LogIndex { header.first }

    /// Offset of the end of a block.
    func blockEnd(_ position: Int) -> Int {
        position + 1 < footer.blocks.count ? footer.blocks[position + 1].offset : footerOffset
    }

    /// Finds the block that contains `index`, by binary search in the sparse index.
    func blockPosition(of index: LogIndex) -> Int {
        var low = 0
        var high = footer.blocks.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if footer.blocks[middle].first <= index { low = middle } else { high = middle }
        }
        return low
    }
}

/// Why a stored file could not be read.
enum FileReadError: Error {
    case disk(DiskError)
    /// The data at this byte offset is damaged.
    case damaged(offset: Int)
    case unsupported(UInt64)

    init(_ error: DecodeError, at offset: Int) {
        if case .unknown(_, let value) = error { self = .unsupported(value) } else { self = .damaged(offset: offset) }
    }
}

/// Reads one segment file.
struct SegmentReader<D: Disk>: ~Copyable {
    private let disk: D
    private let file: DiskFile

    init(_ disk: D, path: String) throws(FileReadError) {
        self.disk = disk
        do throws(DiskError) { file = try disk.open(path, creating: false) } catch { throw .disk(error) }
    }

    deinit { disk.close(file) }

    /// Reads the header and the footer. A damaged footer is rebuilt from the blocks, which have their own checksums;
    /// `rebuilt` is then true.
    func open(name: String, group: GroupID, incarnation: UInt64) throws(FileReadError) -> (Segment, rebuilt: Bool) {
        let size = try fileSize()
        guard size >= SegmentHeader.size, size <= LogLimits.segmentFile else { throw .damaged(offset: 0) }
        let header = try decode(at: 0, count: SegmentHeader.size) { (raw) throws(DecodeError) in
            try SegmentHeader.decode(raw)
        }
        guard let named = DataDirectory.parseSegment(name), header.group == group, header.incarnation == incarnation,
            header.sequence == named.sequence, header.first == named.first, header.last == named.last
        else { throw .damaged(offset: 0) }
        do throws(FileReadError) {
            let trailerOffset = size - SegmentFooter.trailerSize
            let location = try decode(at: trailerOffset, count: SegmentFooter.trailerSize) {
                (raw) throws(DecodeError) in
                try SegmentFooter.locate(trailer: raw, fileSize: size)
            }
            let footer = try decode(at: location.offset, count: location.length) { (raw) throws(DecodeError) in
                try SegmentFooter.decode(
                    raw,
                    checksum: location.checksum,
                    header: header,
                    footerOffset: location.offset
                )
            }
            return (
                Segment(
                    name: name,
                    header: header,
                    footer: footer,
                    footerOffset: location.offset,
                    fileBytes: size,
                    end: header.last
                ), false
            )
        } catch .damaged {
            return (try rebuild(name: name, header: header, size: size), true)
        }
    }

    /// Reads the entries of one block.
    ///
    /// - Parameter isWanted: gets the index of each entry and the size of its data.
    func block(
        _ position: Int,
        of segment: Segment,
        where isWanted: (LogIndex, Int) -> Bool = { _, _ in true }
    ) throws(FileReadError) -> [Entry] {
        let blocks = segment.footer.blocks
        let offset = blocks[position].offset
        let length = segment.blockEnd(position) - offset
        let next = position + 1 < blocks.count ? blocks[position + 1].first : segment.header.last + 1
        return try decode(at: offset, count: length) { (raw) throws(DecodeError) in
            let block = try SegmentBlock.decode(raw, at: 0, of: segment.header)
            // The block must be complete, or a reader would mistake the next block's first entry for one after a hole.
            guard block.totalLength == length, block.first == blocks[position].first,
                block.first + LogIndex(block.count) == next
            else { throw DecodeError.malformed("block length") }
            return try block.entries(raw, at: 0, of: segment.header, where: isWanted)
        }
    }

    private func rebuild(name: String, header: SegmentHeader, size: Int) throws(FileReadError) -> Segment {
        var footer = SegmentFooter()
        var offset = SegmentHeader.size
        var next = header.first
        while next <= header.last {
            guard size - offset >= SegmentBlock.headSize else { throw .damaged(offset: offset) }
            let block = try decode(at: offset, count: SegmentBlock.headSize) { (raw) throws(DecodeError) in
                try SegmentBlock.decode(raw, at: 0, of: header)
            }
            guard block.first == next, size - offset >= block.totalLength else { throw .damaged(offset: offset) }
            let entries = try decode(at: offset, count: block.totalLength) { (raw) throws(DecodeError) in
                try block.entries(raw, at: 0, of: header)
            }
            for entry in entries where footer.termStarts.last?.term != entry.term {
                footer.termStarts.append(TermStart(index: entry.index, term: entry.term))
            }
            footer.blocks.append(BlockPosition(first: next, offset: offset))
            footer.plainBytes += block.plainLength
            next += LogIndex(entries.count)
            offset += block.totalLength
        }
        return Segment(
            name: name,
            header: header,
            footer: footer,
            footerOffset: offset,
            fileBytes: size,
            end: header.last
        )
    }

    private func fileSize() throws(FileReadError) -> Int {
        do throws(DiskError) { return try disk.size(of: file) } catch { throw .disk(error) }
    }

    private func decode<T>(
        at offset: Int,
        count: Int,
        _ body: (UnsafeRawBufferPointer) throws(DecodeError) -> T
    ) throws(FileReadError) -> T {
        let bytes: [UInt8]
        do throws(DiskError) {
            bytes = try disk.readUpTo(file, count: count, at: offset)
        } catch {
            throw .disk(error)
        }
        guard bytes.count == count else { throw .damaged(offset: offset + bytes.count) }
        do throws(DecodeError) { return try bytes.withBytes(body) } catch { throw FileReadError(error, at: offset) }
    }
}
