import BackupFormat
import BackupLogs
import DiskSimulation
import LogFormat
import LogStorage
import Primitives
import SystemOpenSSL

extension Harness {
    /// The input is the only write-ahead file of a data directory.
    static let wal = Harness("wal") {
        // Only large records are compressed.
        try [10, RecordEncoder.shortestPacked / 2].map { size in
            let disk = SimulatedDisk()
            let store = try openLog(on: disk, fileSize: 256 << 10).store
            // The second term overwrites a part of the first.
            for (group, term, first) in [(1, 1, 1), (2, 1, 1), (1, 2, 2)] as [(UInt32, Term, LogIndex)] {
                let entries = (first...3).map { Entry(term: term, index: $0, data: Array(repeating: 7, count: size)) }
                let state = HardState(term: term, vote: NodeID(1), commit: 1)
                try store.append([LogItem(group: GroupID(rawValue: group), hardState: state, entries: entries)])
                try store.sync()
            }
            try store.noteDurable()
            guard let file = disk.bytes(of: walPath), let last = file.lastIndex(where: { $0 != 0 }) else {
                throw Refusal()
            }
            return Array(file.prefix(last + RecordHeader.size))
        }
    } run: { input in
        let disk = SimulatedDisk()
        for folder in ["data", "data/wal", "data/groups"] { try disk.makeDirectory(folder) }
        let file = try disk.open(walPath, creating: true)
        _ = try ChecksumRepair.wal(input).withUnsafeBytes { try disk.write(file, $0, at: 0) }
        disk.close(file)

        let recovery = try openLog(on: disk).recovery
        disk.crash(keeping: .everything)
        let again = try? openLog(on: disk).recovery
        guard !recovery.hasHoles, !recovery.replicas.isEmpty else { throw Refusal() }
        precondition(again?.replicas.map(\.replica) == recovery.replicas.map(\.replica), "a restart changes nothing")
    }

    private static let walPath = "data/wal/0000000000000001.wal"

    private static func openLog(on disk: SimulatedDisk, fileSize: Int = 16 << 10) throws -> (
        store: LogStore<SimulatedDisk>, recovery: Recovery
    ) {
        var settings = LogSettings()
        settings.walFileSize = fileSize
        settings.walPlainFactor = 4
        return try LogStore.open(disk: disk, directory: "data", settings: settings, seed: 1)
    }

    /// Segments and snapshot files.
    static let logFile = Harness("log-file") {
        let snapshots = [10, LZ4.minimumLength].map { size in
            let descriptor = SnapshotDescriptor(index: 9, term: 2, membership: Membership(voters: [NodeID(1)]))
            var encoder = SnapshotFormat.Encoder(group: .control, incarnation: 0, descriptor: descriptor)
            var state = ArraySlice<UInt8>(repeating: 7, count: size)
            _ = encoder.take(from: &state)
            let (end, start) = encoder.finish()
            return start + end
        }
        return try snapshots + Fixtures.backups().flatMap(Fixtures.logFiles)
    } run: { input in
        let file = ChecksumRepair.logFile(input)
        if (try? entries(ofSegment: file)) == nil { try checkSnapshot(file) }
    }

    static func entries(ofSegment file: [UInt8]) throws -> [Entry] {
        let header = try file.withUnsafeBytes(SegmentHeader.decode)
        let (range, size) = (header.first...header.last, file.count)
        let scan = LogFileScan(segment: range, group: header.group, incarnation: header.incarnation, size: size)
        return try Pieces.compare(file) { pieces, entries in
            try read(pieces, with: scan) { if case .entries(let block) = $0 { entries += block } }
        }
    }

    /// A node decodes a snapshot as a whole, and a backup scans it.
    private static func checkSnapshot(_ file: [UInt8]) throws {
        let (group, incarnation, index) = try file.dropFirst(12).withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            return try (GroupID(rawValue: reader.read()), reader.read(UInt64.self), reader.read(UInt64.self))
        }
        let decoded = file.withUnsafeBytes { try? SnapshotFormat.decode($0, group: group) }
        let scan = LogFileScan(snapshot: index, group: group, incarnation: incarnation, size: file.count)
        let chunks: [[UInt8]] = try Pieces.compare(file) { pieces, chunks in
            try read(pieces, with: scan) { if case .state(let chunk) = $0 { chunks.append(chunk) } }
        }
        precondition(decoded?.state == Array(chunks.joined()), "a node can load what a backup has verified")
    }

    private static func read(_ pieces: Pieces, with scan: LogFileScan, _ body: (LogFileScan.Part) -> Void) throws {
        var scan = scan
        for piece in pieces.all { try scan.add(piece, body) }
        try scan.end()
    }

    /// The verifiers are links to files of `BackupEngine`, which would bring all of NIO into the build.
    static let backup = Harness("backup", samples: Fixtures.backups) { input in
        let file = ChecksumRepair.backup(input)
        try? verify(Pieces(splitting: file))
        let content: [BackupPiece] = try Pieces.compare(file) { pieces, content in
            var reader = BackupReader()
            for piece in pieces.all {
                reader.add(piece)
                while let next = try reader.next() { content.append(next) }
            }
            try reader.end()
        }
        try verify(Pieces(whole: withRepairedFiles(content)))
    }

    private static func verify(_ backup: Pieces) throws {
        let verifier = try BackupVerifier()
        for piece in backup.all { try verifier.add(piece) { _ in } }
        _ = try verifier.end()
    }

    /// Writes a backup again, with the right checksums in its files and the right digests in its manifest.
    private static func withRepairedFiles(_ content: [BackupPiece]) throws -> [UInt8] {
        var (writer, backup, data) = (BackupWriter(), [UInt8](), [UInt8]())
        var file: LogFile?
        let digest = try SHA256()
        for piece in content {
            if case .data(let bytes) = piece {
                data += bytes
                continue
            }
            if let file = file.take() {
                let repaired = ChecksumRepair.logFile(data)
                try digest.add(repaired)
                backup += writer.file(file) + writer.data(repaired)
                writer.endFile(file, digest: try digest.finish())
            }
            switch piece {
            case .header(let header): backup += writer.header(header)
            case .group(let group): backup += writer.group(group)
            case .file(let next):
                file = next
                data = []
            case .data, .manifest: break
            }
        }
        return backup + writer.end()
    }
}
