import BackupFormat
import Primitives
import Testing

/// A backup with random files.
struct SampleBackup {
    var pieces: [BackupPiece] = []
    /// The encoded pieces. The magic belongs to the first.
    var parts: [[UInt8]] = []
    var stream: [UInt8] { parts.flatMap { $0 } }

    init(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var writer = BackupWriter()
        let groups = (0..<UInt32(2 + random.below(3))).map {
            GroupCut(group: GroupID(rawValue: $0), index: 10 + random.below(500), term: 1 + random.below(9))
        }
        let cut = ClusterCut(
            cluster: "shop",
            time: 1_766_433_600_000,
            featureLevel: 3,
            partitions: groups.count - 1,
            keyPartitions: 0,
            groups: groups,
            leaders: groups.map { _ in "n1" }
        )
        var header = BackupHeader(id: random.next() | 1, since: nil, program: "0.3.0", cut: cut)
        if seed % 2 == 0 { (header.clusterID, header.since, header.sinceTime) = ("9028e930-8ed5", 7, cut.time - 1) }
        if seed % 2 == 0 { header.completeUntil = cut.time - 2 }
        if seed % 2 == 0 { header.site = BackupSite(addresses: (1...40).map { "10.0.0.\($0)" }) }
        add(.header(header), writer.header(header))
        for group in groups {
            let files = (0..<random.below(4)).map { number in
                LogFile(
                    kind: number == 0 ? .snapshot : .segment,
                    name: "\(number)-a.\(number == 0 ? "snap" : "seg")",
                    bytes: Int(random.below(300)),
                    first: number + 1,
                    last: group.index
                )
            }
            let content = GroupContent(cut: group, incarnation: random.below(3), files: files)
            add(.group(content), writer.group(content))
            for file in files {
                add(.file(file), writer.file(file))
                let bytes = (0..<file.bytes).map { _ in UInt8(truncatingIfNeeded: random.next()) }
                let half = bytes.count / 2
                for part in [bytes[..<half], bytes[half...]] where !part.isEmpty {
                    add(.data(Array(part)), writer.data(Array(part)))
                }
                writer.endFile(file, digest: [UInt8](repeating: UInt8(file.bytes % 251), count: 32))
            }
        }
        let end = writer.end()
        add(.manifest(writer.manifest), end)
    }

    private mutating func add(_ piece: BackupPiece, _ bytes: [UInt8]) {
        pieces.append(piece)
        parts.append(bytes)
    }

    /// Reads a stream that arrives in parts of up to `step` bytes.
    static func read(_ stream: [UInt8], step: Int = .max) throws(BackupDamage) -> [BackupPiece] {
        var reader = BackupReader()
        var pieces: [BackupPiece] = []
        var from = 0
        while from < stream.count {
            let to = from + min(step, stream.count - from)
            reader.add(Array(stream[from..<to]))
            while let piece = try reader.next() { pieces.append(piece) }
            from = to
        }
        try reader.end()
        return pieces
    }
}

@Suite struct StreamTests {
    @Test("a backup is read as it was written, however it arrives", arguments: UInt64(1)...8)
    func roundTrip(_ seed: UInt64) throws {
        let sample = SampleBackup(seed: seed)
        for step in [1, 7, 100, Int.max] {
            #expect(try SampleBackup.read(sample.stream, step: step) == sample.pieces)
        }
    }

    @Test("a flipped bit is found wherever it is")
    func flipped() {
        let stream = SampleBackup(seed: 3).stream
        for place in stream.indices {
            var damaged = stream
            damaged[place] ^= 1 << UInt8(place % 8)
            #expect(throws: BackupDamage.self, "byte \(place)") { try SampleBackup.read(damaged) }
        }
    }

    @Test("truncation is detected at any offset")
    func truncated() {
        let stream = SampleBackup(seed: 4).stream
        for length in stream.indices {
            #expect(throws: BackupDamage.self, "\(length) bytes") { try SampleBackup.read(Array(stream[..<length])) }
        }
        #expect(throws: BackupDamage.trailing(offset: stream.count)) { try SampleBackup.read(stream + [0]) }
    }

    @Test("a missing piece is reported, and so is a duplicate")
    func missing() throws {
        let sample = SampleBackup(seed: 5)
        for row in sample.parts.indices.dropFirst() {
            var parts = sample.parts
            parts.remove(at: row)
            #expect(throws: BackupDamage.self, "piece \(row)") { try SampleBackup.read(parts.flatMap { $0 }) }
            parts.insert(sample.parts[row - 1], at: row)
            #expect(throws: BackupDamage.self, "piece \(row)") { try SampleBackup.read(parts.flatMap { $0 }) }
        }
        let data = try #require(sample.pieces.firstIndex { if case .data = $0 { true } else { false } })
        var parts = sample.parts
        parts.remove(at: data)
        do {
            _ = try SampleBackup.read(parts.flatMap { $0 })
        } catch {
            #expect("\(error)".contains("a piece is missing") && "\(error)".contains(".snap of "), "\(error)")
        }
    }

    @Test("pieces with good checksums are refused in the wrong order, and so are files of the wrong size")
    func order() {
        guard case .header(let header) = SampleBackup(seed: 1).pieces[0] else { return }
        let files = ["a", "b"].map { LogFile(kind: .segment, name: $0, bytes: 1, first: 1, last: 1) }
        let content = GroupContent(cut: header.cut.groups[0], incarnation: 0, files: [files[0]])
        // Header, group, file a or b, and data.
        for letters in ["hgad", "hhgad", "ghad", "", "hgbd", "hgadd", "hga", "hg", "hd", "hgadad", "hggad"] {
            var (writer, stream) = (BackupWriter(), Array("VNCJBAK1".utf8))
            for letter in letters {
                switch letter {
                case "h": stream += writer.header(header)[8...]
                case "g": stream += writer.group(content)
                case "d": stream += writer.data([1])
                default: stream += writer.file(files[letter == "a" ? 0 : 1])
                }
            }
            stream += writer.end()
            let isRead = (try? SampleBackup.read(stream)) != nil
            #expect(isRead == (letters == "hgad"), "\(letters)")
        }
    }

    @Test("a file whose digest is not that of the manifest is named")
    func digests() throws {
        guard case .manifest(let manifest)? = SampleBackup(seed: 6).pieces.last else { return }
        try manifest.check(manifest)
        var read = manifest
        read.files[0].digest[0] ^= 1
        #expect(throws: BackupDamage.self) { try manifest.check(read) }
        read = manifest
        read.files.removeLast()
        #expect(throws: BackupDamage.self) { try read.check(manifest) }
        #expect(throws: BackupDamage.self) { try manifest.check(read) }
    }

    @Test("a manifest that takes several pieces is read whole")
    func longManifest() throws {
        guard case .header(let header) = SampleBackup(seed: 1).pieces[0] else { return }
        var writer = BackupWriter()
        let start = writer.header(header)
        for number in 0..<33_000 {
            writer.endFile(LogFile(kind: .segment, name: "a.seg", bytes: number, first: 1, last: 1), digest: [1])
        }
        let isWhole = try SampleBackup.read(start + writer.end()) == [.header(header), .manifest(writer.manifest)]
        #expect(isWhole)
        let total = writer.manifest.bytes
        #expect(total == 544_483_500)
    }

    @Test("a file that is not a backup is rejected immediately")
    func foreign() {
        #expect(throws: BackupDamage.notABackup) { try SampleBackup.read(Array("REDIS0011".utf8)) }
        #expect(throws: BackupDamage.notABackup) { try SampleBackup.read(Array("no".utf8)) }
    }

    @Test("damage is reported with its kind and place, and a piece may have 8 MiB")
    func reasons() {
        func head(kind: UInt8, length: UInt32) -> [UInt8] {
            var writer = ByteWriter()
            writer.write(kind)
            writer.write(UInt64(length))  // Followed by the piece's number, 0.
            writer.write(CRC32C.checksum([UInt8](), seed: CRC32C.checksum(writer.bytes)))
            return Array("VNCJBAK1".utf8) + writer.bytes
        }
        let parts = SampleBackup(seed: 1).parts
        let gap: [UInt8] = parts[0] + parts[3]
        let rows: [([UInt8], BackupDamage)] = [
            (head(kind: 4, length: 8_388_608), .truncated(offset: 21, place: "in the header")),
            (head(kind: 4, length: 8_388_609), .flipped(offset: 8, place: "in the header")),
            (head(kind: 6, length: 0), .laterVersion(offset: 8)),
            (gap, .missing(pieces: 2, offset: parts[0].count, place: "after the header")),
        ]
        for (stream, damage) in rows { #expect(throws: damage) { try SampleBackup.read(stream) } }
    }
}
