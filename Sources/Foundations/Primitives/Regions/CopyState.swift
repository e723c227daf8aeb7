/// The part of a partition's replicated state that says whether it writes its own log or copies that of another
/// cluster, and how far it has got.
///
/// Copied entries are stored unchanged. While the partition follows, each entry that is not a `CopyCommand` is the
/// source's next one, so the position advances atomically with the data.
package struct CopyState: Equatable, Sendable {
    package enum Mode: UInt8, Sendable {
        case active
        /// The partition has its own data, and takes no writes.
        case sealed
        case following
    }

    /// What the state machine has to do with an entry.
    package enum Step {
        case apply
        case ignore
        /// Continue from this snapshot, whose log indexes are the source's.
        case install([UInt8])
        /// The other cluster has become the primary, or this one. See `CopyCommand.activate` for the seed.
        case changePrimary(epochSeed: UInt64)
    }

    /// The local entry with which this partition became the primary of a generation.
    package struct Promotion: Equatable, Sendable {
        package var index: LogIndex
        package var generation: UInt64
    }

    /// A snapshot that is arriving. The partition serves its former state until the snapshot is complete.
    private struct Load: Equatable {
        var start: LogIndex
        var position: SourcePosition
        var map = IndexMap()
        var chunks: [[UInt8]] = []
    }

    package private(set) var mode = Mode.active
    /// The control state that last sealed or activated the partition. Leaders ignore older ones.
    package private(set) var revision: UInt64 = 0
    package private(set) var generation: UInt64 = 0
    /// The last entry that was copied. After a promotion, this is where the two histories fork.
    package private(set) var position = SourcePosition()
    package private(set) var map = IndexMap()
    /// The entries of abandoned snapshots. They were never applied, so readers of the log must skip them.
    package private(set) var abandoned: [Range<LogIndex>] = []
    /// The hand-over for which this partition is sealed, or 0.
    package private(set) var sealedFor: UInt64 = 0
    /// The source's hand-over up to which everything was copied, or 0.
    package private(set) var drainedFor: UInt64 = 0
    /// The local entry with which this partition last became the primary.
    package private(set) var promotedAt: LogIndex = 0
    package private(set) var promotedIn: UInt64 = 0
    /// The earliest promotion whose tail has been neither saved nor replaced, once another one has followed it.
    package private(set) var keptTail: Promotion?
    /// The last local entry that replaced the state or its epochs.
    package private(set) var resetAt: LogIndex = 0
    /// Whatever this partition wrote after the fork has been saved, so its state may be replaced.
    package private(set) var isTailSaved = false
    /// Writes may have been lost since the rooms' epochs began, so the partition needs new ones before it writes.
    package var isInDoubt = false
    /// The seeds of the rooms' epochs before and after the last forced promotion.
    package var formerSeed: UInt64 = 0
    package private(set) var renewedSeed: UInt64 = 0
    private var load: Load?

    package init() {}

    /// The local entry with which the arriving snapshot begins, if there is one.
    package var loadStart: LogIndex? { load?.start }

    /// Anything that this partition wrote after this promotion may be missing in the other cluster.
    package var tailStart: Promotion { keptTail ?? Promotion(index: promotedAt, generation: promotedIn) }

    /// Whether the entry has changed rooms or keys.
    package func isData(_ entry: Entry) -> Bool {
        entry.kind == .command && !entry.data.isEmpty && entry.data[0] != CopyCommand.marker
            && !abandoned.contains { $0.contains(entry.index) }
    }

    /// Takes a committed entry before the state machine does.
    package mutating func step(index: LogIndex, data: [UInt8]) throws(DecodeError) -> Step {
        if data.first == CopyCommand.marker { return try apply(CopyCommand(decoding: data), at: index) }
        guard mode != .active else { return .apply }
        if var loading = load.take() {
            loading.position.index += 1
            loading.map.add(source: loading.position.index, local: index)
            load = loading
            return .ignore
        }
        if mode == .following {
            position.index += 1
            map.add(source: position.index, local: index)
        }
        // A recovery from the loss of a majority writes to sealed partitions, too.
        sealedFor = 0
        drainedFor = 0
        return .apply
    }

    private mutating func apply(_ command: CopyCommand, at index: LogIndex) throws(DecodeError) -> Step {
        switch command {
        case .nothing: break
        case .seal(let revision, let generation, let isHandOver):
            if mode == .active { mode = .sealed }
            self.revision = revision
            self.generation = generation
            if isHandOver { sealedFor = revision }
        case .activate(let revision, let generation, let seed):
            let isPromotion = generation != self.generation
            abandonLoad(at: index)
            mode = .active
            self.revision = revision
            self.generation = generation
            sealedFor = 0
            isTailSaved = false
            if isPromotion { (promotedAt, promotedIn) = (index, generation) }
            if seed != 0 { (drainedFor, map, resetAt, renewedSeed, isInDoubt) = (0, IndexMap(), index, seed, false) }
            if isPromotion || seed != 0 { return .changePrimary(epochSeed: seed) }
        case .keepTail: keptTail = tailStart
        case .tailSaved:
            isTailSaved = true
            keptTail = nil
        case .skip(let next): if load == nil { position = next } else { load?.position = next }
        case .beginLoad(let start):
            abandonLoad(at: index)
            load = Load(start: index, position: start)
        case .chunk(let bytes): load?.chunks.append(bytes)
        case .endLoad:
            guard let loaded = load.take() else { throw .malformed("end of a snapshot") }
            follow(from: loaded.position, loaded.map)
            abandoned = []
            resetAt = index
            var snapshot: [UInt8] = []
            snapshot.reserveCapacity(loaded.chunks.reduce(0) { $0 + $1.count })
            for chunk in loaded.chunks { snapshot += chunk }
            return .install(snapshot)
        case .abortLoad: abandonLoad(at: index)
        case .adopt(let position, let map):
            follow(from: position, map)
            return .changePrimary(epochSeed: 0)
        case .drained(let handOver): drainedFor = handOver
        case .doubt: isInDoubt = true
        }
        return .ignore
    }

    private mutating func follow(from position: SourcePosition, _ map: IndexMap) {
        mode = .following
        self.position = position
        self.map = map
        sealedFor = 0
        drainedFor = 0
        keptTail = nil
    }

    private mutating func abandonLoad(at index: LogIndex) {
        if let start = load.take()?.start { abandoned.append(start..<index) }
    }

    /// Takes over what a snapshot's source knew about its last forced promotion.
    package mutating func inheritSeeds(of source: CopyState) {
        formerSeed = source.formerSeed
        renewedSeed = source.renewedSeed
    }

    /// Forgets the log below `floor`. A promoted partition keeps its map for the former primary.
    package mutating func trim(below floor: LogIndex) {
        guard mode == .following else { return }
        map.trim(below: floor)
        abandoned.removeAll { $0.upperBound <= floor }
    }

    // MARK: Snapshots

    /// Precedes the partition's snapshot. Writes nothing if the partition has never been sealed, and is not in doubt.
    package func encode(into writer: inout ByteWriter) {
        guard revision > 0 || isInDoubt else { return }
        writer.write(CopyCommand.marker)
        writer.write(mode.rawValue)
        writer.writeVarints(revision, generation, sealedFor, drainedFor, promotedAt, promotedIn)
        var flags: UInt64 = isTailSaved ? 1 : 0
        if isInDoubt { flags |= 2 }
        if keptTail != nil { flags |= 4 }
        writer.writeVarints(formerSeed, renewedSeed, resetAt, flags)
        if let keptTail { writer.writeVarints(keptTail.index, keptTail.generation) }
        position.encode(into: &writer)
        map.encode(into: &writer)
        writer.writeVarint(UInt64(abandoned.count))
        for range in abandoned { writer.writeVarints(range.lowerBound, range.upperBound) }
        writer.writeVarint(load?.start ?? 0)
        guard let load else { return }
        load.position.encode(into: &writer)
        load.map.encode(into: &writer)
        writer.writeVarint(UInt64(load.chunks.count))
        for chunk in load.chunks { writer.writeBytes(chunk) }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        var ahead = reader
        guard try ahead.readByte() == CopyCommand.marker else { return }
        reader = ahead
        guard let mode = Mode(rawValue: try reader.readByte()) else { throw .malformed("copy mode") }
        self.mode = mode
        (revision, generation) = try (reader.readVarint(), reader.readVarint())
        (sealedFor, drainedFor) = try (reader.readVarint(), reader.readVarint())
        (promotedAt, promotedIn) = try (reader.readVarint(), reader.readVarint())
        (formerSeed, renewedSeed) = try (reader.readVarint(), reader.readVarint())
        resetAt = try reader.readVarint()
        let flags = try reader.readVarint()
        isTailSaved = flags & 1 != 0
        isInDoubt = flags & 2 != 0
        if flags & 4 != 0 { keptTail = try Promotion(index: reader.readVarint(), generation: reader.readVarint()) }
        position = try SourcePosition(from: &reader)
        map = try IndexMap(from: &reader)
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "abandoned entries")) {
            let (start, end) = try (reader.readVarint(), reader.readVarint())
            guard start <= end else { throw .malformed("abandoned entries") }
            abandoned.append(start..<end)
        }
        let start = try reader.readVarint()
        guard start > 0 else { return }
        load = try Load(start: start, position: SourcePosition(from: &reader), map: IndexMap(from: &reader))
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "snapshot chunks")) {
            load?.chunks.append(try reader.readBytes(limit: reader.remaining, "snapshot chunk"))
        }
    }
}
