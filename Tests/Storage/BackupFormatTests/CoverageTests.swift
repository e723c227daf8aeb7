import BackupFormat
import Primitives
import Testing

@Suite struct CoverageTests {
    /// The head of a snapshot of keys. `following` makes it that of a standby, whose head is long.
    private static func snapshot(at time: Timestamp, following: Bool = false) throws -> [UInt8] {
        var (copy, writer) = (CopyState(), ByteWriter())
        if following {
            _ = try copy.step(index: 1, data: CopyCommand.seal(revision: 1, generation: 1, isHandOver: false).encoded)
            _ = try copy.step(index: 2, data: CopyCommand.adopt(SourcePosition(), IndexMap()).encoded)
            for index: LogIndex in 2...200 { _ = try copy.step(index: 2 * index, data: [1]) }
        }
        copy.encode(into: &writer)
        writer.writeVarints(1, 7, time)
        return writer.bytes
    }

    private static func write(at time: Timestamp) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeVarints(1, time)
        return writer.bytes
    }

    private static func load(at time: Timestamp) throws -> [[UInt8]] {
        let bytes = try snapshot(at: time, following: true)
        let commands: [CopyCommand] = [
            .beginLoad(after: SourcePosition()), .chunk(Array(bytes.dropLast(2))), .chunk(bytes.suffix(2)), .endLoad,
        ]
        return commands.map(\.encoded)
    }

    /// The barrier of a partition that takes no writes.
    private static let idle = CopyCommand.nothing.encoded

    private static func timeline(_ log: [[UInt8]], snapshot: [UInt8] = []) -> PartitionTimeline {
        var timeline = PartitionTimeline(hasRooms: false)
        for byte in snapshot { timeline.add(snapshot: [byte]) }
        for (row, data) in log.enumerated() { timeline.add(Entry(term: 1, index: LogIndex(row + 1), data: data)) }
        return timeline
    }

    private typealias Backup = (time: Timestamp, completeUntil: Timestamp?, partitions: [PartitionTimeline])

    private static func coverage(_ chain: Backup...) -> BackupCoverage {
        var coverage = BackupCoverage()
        for (row, backup) in chain.enumerated() {
            let cut = ClusterCut(
                cluster: "c",
                time: backup.time,
                featureLevel: 4,
                partitions: 0,
                keyPartitions: backup.partitions.count,
                groups: [],
                leaders: []
            )
            var header = BackupHeader(id: 1, since: row == 0 ? nil : 1, program: "", cut: cut)
            header.sinceTime = row == 0 ? nil : chain[row - 1].time
            header.completeUntil = backup.completeUntil
            coverage.add(BackupSpan(header, backup.partitions))
        }
        return coverage
    }

    @Test("a snapshot hides the times before it, whatever roles the cluster has had", arguments: [false, true])
    func ownSnapshot(following: Bool) throws {
        let partition = Self.timeline([Self.write(at: 900)], snapshot: try Self.snapshot(at: 500, following: following))
        let coverage = Self.coverage((900, nil, [partition]))
        #expect(coverage.ranges == [500...900])
        #expect([499, 500, 2000].map(coverage.verdict) == [.tooEarly(500), .covered, .covered])
    }

    @Test("a standby whose snapshot includes the barrier is not mistaken for a primary", arguments: [false, true])
    func snapshotAtCut(following: Bool) throws {
        var partition = Self.timeline([], snapshot: try Self.snapshot(at: 500, following: following))
        partition.endSnapshot()
        let coverage = Self.coverage((900, following ? 600 : nil, [partition]))
        #expect(coverage.ranges == [following ? 500...600 : 500...900])
        #expect(coverage.verdict(on: 700) == (following ? .tooLate : .covered))
    }

    @Test("a log without a snapshot reaches back to its first write")
    func wholeLog() {
        let coverage = Self.coverage((900, nil, [Self.timeline([0, 200, 900].map(Self.write))]))
        #expect(coverage.ranges == [200...900] && coverage.verdict(on: 199) == .beforeFirstWrite)
    }

    @Test("the primary's snapshot leaves a gap in a standby's backups")
    func primarysSnapshot() throws {
        let full = Self.timeline(try Self.load(at: 100) + [Self.write(at: 150), Self.idle])
        let next = Self.timeline(try [Self.write(at: 250)] + Self.load(at: 600) + [Self.idle])
        let coverage = Self.coverage((200, 190, [full]), (700, 690, [next]))
        #expect(coverage.ranges == [100...190, 600...690])
        #expect([400, 650, 695].map(coverage.verdict) == [.tooEarly(600), .covered, .tooLate])
        #expect([690, 691].map(coverage.verdict) == [.covered, .tooLate])
    }

    @Test("a former primary's lost writes are never mixed with its successor's")
    func divergedWrites() throws {
        let diverged = Self.timeline(try [Self.write(at: 500)] + Self.load(at: 300) + [Self.idle])
        let other = Self.timeline(try [Self.write(at: 100)] + Self.load(at: 350) + [Self.idle])
        #expect(Self.coverage((900, 890, [diverged, other])).ranges == [500...890])
    }

    @Test("the writes of a fenced cluster are no point in time, even if its successor's snapshot is older")
    func fencedWrites() throws {
        let primary = Self.timeline([100, 200].map(Self.write))
        let fenced = Self.timeline([Self.write(at: 500), Self.idle])
        let following = Self.timeline(try Self.load(at: 300) + [Self.idle])
        let coverage = Self.coverage((200, nil, [primary]), (600, 0, [fenced]), (900, 890, [following]))
        #expect(coverage.ranges == [100...200, 600...890])
        #expect(coverage.verdict(on: 400) == .tooEarly(600))
    }

    @Test(
        "the entries of a snapshot that is abandoned, also by a promotion, have no time, and later ones do",
        arguments: [CopyCommand.abortLoad, .activate(revision: 2, generation: 2, epochSeed: 9)]
    )
    func abandonedSnapshot(end: CopyCommand) throws {
        let loading = Array(try Self.load(at: 800).dropLast())
        let rest = [Self.write(at: 700), end.encoded, Self.write(at: 200)]
        let timeline = Self.timeline(loading + rest)
        #expect(timeline.newest == 200 && timeline.floor == 0)
    }

    @Test("a snapshot of rooms has its time after the partition's number, and one that is cut short hides all times")
    func snapshotOfRooms() {
        let floors = [4, 3].map { (count: Int) -> Timestamp in
            var timeline = PartitionTimeline(hasRooms: true)
            timeline.add(snapshot: Array([1, 3, 7, 100].prefix(count)))
            timeline.endSnapshot()
            return timeline.floor
        }
        #expect(floors == [100, .max])
    }

    @Test("the primary's snapshot may still be arriving when the standby takes one of its own")
    func snapshotWhileLoading() throws {
        var (copy, writer) = (CopyState(), ByteWriter())
        _ = try copy.step(index: 1, data: CopyCommand.seal(revision: 1, generation: 1, isHandOver: false).encoded)
        _ = try copy.step(index: 2, data: CopyCommand.beginLoad(after: SourcePosition()).encoded)
        copy.encode(into: &writer)
        writer.writeVarints(1, 7, 500)
        let timeline = Self.timeline([Self.write(at: 900)], snapshot: writer.bytes)
        #expect(timeline.isLoading && timeline.newest == 500)
    }

    @Test("a snapshot that began in an earlier backup hides the times up to this one")
    func splitSnapshot() throws {
        let load = try Self.load(at: 300)
        let logs = [[Self.write(at: 100), load[0], load[1]], [load[2], load[3], Self.write(at: 500)], []]
        let parts = logs.map { Self.timeline($0 + [Self.idle]) }
        let coverage = Self.coverage((400, 150, [parts[0]]), (600, 590, [parts[1]]), (800, 790, [parts[2]]))
        #expect(coverage.ranges == [100...150, 600...790])
    }

    @Test("a standby that did not say how far it had copied is trusted up to its newest entry")
    func withoutLag() throws {
        let partitions = [100, 300].map { Self.timeline([Self.write(at: $0), Self.idle]) }
        #expect(Self.coverage((900, nil, partitions)).ranges == [100...300])
        let load = try Self.load(at: 800)
        let loading = Self.timeline([Self.write(at: 200), load[0], load[1], Self.idle])
        #expect(Self.coverage((900, nil, partitions + [loading])).ranges == [100...200])
        #expect(Self.coverage((900, 0, partitions)).ranges.isEmpty)
        #expect(Self.coverage((900, 950, partitions)).ranges == [100...900])
        let writing = Self.timeline([Self.write(at: 400)])
        #expect(Self.coverage((900, nil, partitions + [writing])).ranges == [100...400])
    }
}
