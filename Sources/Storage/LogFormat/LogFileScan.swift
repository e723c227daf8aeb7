import Primitives

/// Decodes a segment or snapshot file from beginning to end as its bytes arrive, and verifies every checksum. It keeps
/// one block in memory, whatever the size of the file.
package struct LogFileScan {
    package enum Part {
        /// One block of a segment.
        case entries([Entry])
        /// One chunk of a snapshot's state.
        case state([UInt8])
    }

    /// What the next bytes of the file are.
    private enum Step {
        case segmentHeader(ClosedRange<LogIndex>)
        case blockHead(SegmentHeader)
        case block(SegmentHeader, SegmentBlock)
        case footer(SegmentHeader)
        case snapshotHead(LogIndex)
        case descriptor(SnapshotFormat.Head)
        case chunkHead(SnapshotFormat.Head)
        case chunk(SnapshotFormat.Head, length: Int)
        case end
    }

    private let group: GroupID
    private let incarnation: UInt64
    private let size: Int
    private var step: Step
    private var buffer: [UInt8] = []
    private var blocks: [BlockPosition] = []
    private var nextIndex: LogIndex = 0
    private var chunks = 0
    private var stateBytes = 0
    /// The number of verified bytes. After an error, the damaged part begins here.
    package private(set) var offset = 0

    /// Expects a segment that begins with `entries`.
    package init(segment entries: ClosedRange<LogIndex>, group: GroupID, incarnation: UInt64, size: Int) {
        self.group = group
        self.incarnation = incarnation
        self.size = size
        step = .segmentHeader(entries)
    }

    package init(snapshot index: LogIndex, group: GroupID, incarnation: UInt64, size: Int) {
        self.group = group
        self.incarnation = incarnation
        self.size = size
        step = .snapshotHead(index)
    }

    /// Takes the next bytes, and calls `body` for each part that they complete.
    package mutating func add(_ bytes: [UInt8], _ body: (Part) -> Void) throws(DecodeError) {
        var pending = buffer
        buffer = []
        pending += bytes
        let start = offset
        try pending.withBytes { (raw) throws(DecodeError) in
            while let count = needed {
                guard count <= size - offset else { throw DecodeError.truncated }
                guard count <= raw.count - (offset - start) else { return }
                offset += try take(raw.part(offset - start, count), body)
            }
            guard offset - start == raw.count else { throw DecodeError.malformed("end of the file") }
        }
        pending.removeFirst(offset - start)
        buffer = pending
    }

    /// Throws unless the file is complete.
    package func end() throws(DecodeError) { guard needed == nil, offset == size else { throw .truncated } }

    /// How many bytes the next step looks at. Nil at the end.
    private var needed: Int? {
        switch step {
        case .segmentHeader: SegmentHeader.size
        case .blockHead: SegmentBlock.headSize
        case .block(_, let block): block.totalLength
        case .footer: max(size - offset, SegmentFooter.trailerSize)
        case .snapshotHead: SnapshotFormat.headSize
        case .descriptor(let head): head.descriptorLength
        case .chunkHead: SnapshotFormat.chunkHeadSize
        case .chunk(_, let length): length
        case .end: nil
        }
    }

    /// Returns the number of bytes consumed. The head of a block or chunk is consumed together with its body.
    private mutating func take(_ raw: UnsafeRawBufferPointer, _ body: (Part) -> Void) throws(DecodeError) -> Int {
        switch step {
        case .segmentHeader(let entries):
            let header = try SegmentHeader.decode(raw)
            guard header.group == group, header.incarnation == incarnation, header.first == entries.lowerBound,
                header.last >= entries.upperBound, size <= LogLimits.segmentFile
            else { throw .malformed("segment header") }
            step = .blockHead(header)
            nextIndex = header.first
        case .blockHead(let header):
            step = .block(header, try SegmentBlock.decode(raw, at: 0, of: header))
            return 0
        case .block(let header, let block):
            guard block.first == nextIndex else { throw .malformed("block order") }
            body(.entries(try block.entries(raw, at: 0, of: header)))
            blocks.append(BlockPosition(first: block.first, offset: offset))
            nextIndex += LogIndex(block.count)
            step = nextIndex > header.last ? .footer(header) : .blockHead(header)
        case .footer(let header):
            try checkFooter(raw, header)
            step = .end
        case .snapshotHead(let index):
            let head = try SnapshotFormat.Head(raw, group: group)
            guard head.incarnation == incarnation, head.index == index, head.descriptorLength <= LogLimits.meta else {
                throw .malformed("snapshot head")
            }
            step = .descriptor(head)
        case .descriptor(let head):
            _ = try head.descriptor(in: raw)
            try expectChunk(head)
        case .chunkHead(let head):
            let stored = Int(raw.get(UInt32.self, at: 4))
            guard stored <= LogLimits.snapshotChunk else { throw .malformed("snapshot chunk") }
            step = .chunk(head, length: raw.count + stored)
            return 0
        case .chunk(let head, _):
            var (reader, state) = (ByteReader(raw), [UInt8]())
            let seed = SnapshotFormat.chunkSeed(group, head.index, chunks)
            try SnapshotFormat.readChunk(&reader, seed: seed, limit: head.plainLength - stateBytes, into: &state)
            body(.state(state))
            chunks += 1
            stateBytes += state.count
            try expectChunk(head)
        case .end: preconditionFailure("nothing is needed at the end")
        }
        return raw.count
    }

    private func checkFooter(_ raw: UnsafeRawBufferPointer, _ header: SegmentHeader) throws(DecodeError) {
        let length = raw.count - SegmentFooter.trailerSize
        let place = try SegmentFooter.locate(trailer: raw.part(length, SegmentFooter.trailerSize), fileSize: size)
        let bytes = raw.part(0, length)
        let footer = try SegmentFooter.decode(bytes, checksum: place.checksum, header: header, footerOffset: offset)
        guard place.offset == offset, footer.blocks == blocks else { throw .malformed("segment footer") }
    }

    private mutating func expectChunk(_ head: SnapshotFormat.Head) throws(DecodeError) {
        guard chunks < head.chunks || stateBytes == head.plainLength else { throw .malformed("snapshot length") }
        step = chunks < head.chunks ? .chunkHead(head) : .end
    }
}
