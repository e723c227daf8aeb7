import Primitives

/// What is wrong with a backup, and where.
package enum BackupDamage: Error, Equatable, Sendable, CustomStringConvertible {
    case notABackup
    /// The checksum of a piece does not match.
    case flipped(offset: Int, place: String)
    case missing(pieces: Int, offset: Int, place: String)
    /// The stream ends before the manifest.
    case truncated(offset: Int, place: String)
    case wrongFile(String, String)
    case malformed(offset: Int, place: String, String)
    case laterVersion(offset: Int)
    case trailing(offset: Int)

    package var description: String {
        switch self {
        case .notABackup: "this is not a Vencejo backup"
        case .flipped(let offset, let place): "damaged at byte \(offset): \(place)"
        case .missing(let count, let offset, let place):
            "\(count == 1 ? "a piece is" : "pieces are") missing or out of place at byte \(offset): \(place)"
        case .truncated(let offset, let place): "truncated at byte \(offset): \(place)"
        case .wrongFile(let file, let reason): "\(file): \(reason)"
        case .malformed(let offset, let place, let reason): "invalid at byte \(offset): \(place): \(reason)"
        case .laterVersion(let offset): "a later version made it (byte \(offset)): use a newer version"
        case .trailing(let offset): "unexpected data after its end, at byte \(offset)"
        }
    }
}

/// Reads a backup from beginning to end. The caller adds bytes as they come and takes pieces until there is none.
///
/// Everything that a stream can show by itself is checked: checksums, numbers, the order of pieces, and the sizes of
/// files. The caller compares the files' digests with those of the manifest (`check`).
package struct BackupReader: Sendable {
    private var buffer: [UInt8] = []
    private var start = 0
    /// The position of `start` in the stream.
    package private(set) var offset = 0
    private var hasMagic = false
    private var number: UInt32 = 0
    private var group: GroupContent?
    private var filesSeen = 0
    private var file: LogFile?
    private var fileBytes = 0
    private var manifest = BackupManifest()
    /// Files whose rows in the manifest have not come yet. Nil before the manifest.
    private var manifestRest: Int?
    private var hasHeader = false

    package init() {}

    package var isAtEnd: Bool { manifestRest == 0 }

    package mutating func add(_ bytes: [UInt8]) {
        if start > 0 {
            buffer.removeFirst(start)
            start = 0
        }
        buffer += bytes
    }

    /// The reader's position, for error messages.
    private var place: String {
        if manifestRest != nil { return "in the manifest" }
        guard let group else { return hasHeader ? "after the header" : "in the header" }
        guard let file else { return "at the beginning of \(group.cut.group)" }
        return "in \(file.name) of \(group.cut.group)"
    }

    /// Returns nil if more bytes are needed.
    package mutating func next() throws(BackupDamage) -> BackupPiece? {
        while true {
            if !hasMagic {
                guard buffer.count - start >= BackupFormat.magic.count else {
                    guard BackupFormat.magic.starts(with: buffer[start...]) else { throw .notABackup }
                    return nil
                }
                guard buffer[start...].starts(with: BackupFormat.magic) else { throw .notABackup }
                skip(BackupFormat.magic.count)
                hasMagic = true
            }
            if isAtEnd, buffer.count > start { throw .trailing(offset: offset) }
            guard let (kind, body) = try nextBody() else { return nil }
            let piece: BackupPiece?
            do throws(DecodeError) {
                piece = try decode(kind, body)
            } catch {
                throw .malformed(offset: offset, place: place, "\(error)")
            }
            guard let piece else { continue }
            try note(piece)
            return piece
        }
    }

    /// Call this at the end of the stream.
    package func end() throws(BackupDamage) {
        guard isAtEnd else { throw .truncated(offset: offset + buffer.count - start, place: place) }
    }

    private mutating func skip(_ count: Int) {
        start += count
        offset += count
    }

    private mutating func nextBody() throws(BackupDamage) -> (UInt8, [UInt8])? {
        guard buffer.count - start >= BackupFormat.headSize else { return nil }
        let head = Array(buffer[start..<(start + BackupFormat.headSize)])
        func number(at place: Int) -> UInt32 { (0..<4).reduce(0) { $0 | UInt32(head[place + $1]) << UInt32(8 * $1) } }
        let length = Int(number(at: 1))
        guard length <= BackupLimits.piece else { throw .flipped(offset: offset, place: place) }
        guard buffer.count - start >= BackupFormat.headSize + length else { return nil }
        let from = start + BackupFormat.headSize
        let body = Array(buffer[from..<(from + length)])
        guard CRC32C.checksum(body, seed: CRC32C.checksum(Array(head[..<9]))) == number(at: 9) else {
            throw .flipped(offset: offset, place: place)
        }
        let found = number(at: 5)
        guard found == self.number else {
            throw .missing(pieces: max(1, Int(found) - Int(self.number)), offset: offset, place: place)
        }
        guard BackupFormat.Kind(rawValue: head[0]) != nil else { throw .laterVersion(offset: offset) }
        self.number += 1
        skip(BackupFormat.headSize + length)
        return (head[0], body)
    }

    /// Returns nil for a part of the manifest that is not the last.
    private mutating func decode(_ kind: UInt8, _ body: [UInt8]) throws(DecodeError) -> BackupPiece? {
        switch BackupFormat.Kind(rawValue: kind) {
        case .data: return .data(body)
        case .header:
            return try body.decoded { (reader) throws(DecodeError) in
                let id = try reader.read(UInt64.self)
                let since = try reader.read(UInt64.self)
                let origin = try reader.readString(limit: 255, "version")
                let cut = try reader.readClusterCut()
                var header = BackupHeader(id: id, since: since == 0 ? nil : since, program: "", cut: cut)
                header.origin = origin
                return .header(header)
            }
        case .group:
            return try body.decoded { (reader) throws(DecodeError) in
                let cuts = try reader.readCuts()
                guard (1...2).contains(cuts.count) else { throw .malformed("group") }
                var content = GroupContent(
                    cut: cuts[0],
                    incarnation: try reader.readVarint(),
                    after: cuts.count == 2 ? cuts[1] : nil,
                    files: []
                )
                for _ in 0..<(try reader.readCount(limit: reader.remaining, "files")) {
                    content.files.append(try reader.readLogFile())
                }
                return .group(content)
            }
        case .file:
            return .file(try body.decoded { (reader) throws(DecodeError) in try reader.readLogFile() })
        case .manifest:
            var (files, rest) = ([BackupManifest.File](), 0)
            try body.decoded { (reader) throws(DecodeError) in
                rest = try reader.readCount(limit: BackupLimits.files, "files")
                for _ in 0..<(try reader.readCount(limit: reader.remaining, "files")) {
                    files.append(
                        BackupManifest.File(
                            group: try reader.readGroup(),
                            name: try reader.readString(limit: 128, "file name"),
                            bytes: try reader.readCount(limit: 1 << 40, "file size"),
                            digest: try reader.readBytes(limit: 64, "digest")
                        )
                    )
                }
            }
            if let expected = manifestRest, expected != rest + files.count { throw .malformed("manifest") }
            manifest.files += files
            manifestRest = rest
            return rest == 0 ? .manifest(manifest) : nil
        case nil: throw .unknown(field: "piece", value: UInt64(kind))
        }
    }

    /// Checks that the piece belongs here.
    private mutating func note(_ piece: BackupPiece) throws(BackupDamage) {
        func refuse(_ reason: String) -> BackupDamage { .malformed(offset: offset, place: place, reason) }
        switch piece {
        case .header:
            guard !hasHeader else { throw refuse("a second header") }
            hasHeader = true
        case .group(let content):
            guard hasHeader else { throw refuse("a group before the header") }
            try endGroup()
            group = content
            filesSeen = 0
        case .file(let next):
            try endFile()
            guard let group, filesSeen < group.files.count, group.files[filesSeen] == next else {
                throw refuse("\(next.name) is not expected here")
            }
            file = next
            fileBytes = 0
            filesSeen += 1
        case .data(let bytes):
            guard file != nil else { throw refuse("data without a file") }
            fileBytes += bytes.count
        case .manifest:
            guard hasHeader else { throw refuse("a manifest before the header") }
            try endGroup()
        }
    }

    private mutating func endFile() throws(BackupDamage) {
        guard let group, let file else { return }
        guard fileBytes == file.bytes else {
            throw .wrongFile("\(file.name) of \(group.cut.group)", "\(fileBytes) of \(file.bytes) bytes")
        }
        self.file = nil
    }

    private mutating func endGroup() throws(BackupDamage) {
        try endFile()
        guard let group, filesSeen < group.files.count else { return }
        throw .wrongFile("\(group.files[filesSeen].name) of \(group.cut.group)", "missing")
    }
}

extension BackupManifest {
    /// Compares the files that were read with this manifest.
    package func check(_ read: BackupManifest) throws(BackupDamage) {
        for (own, other) in zip(files, read.files) where own != other {
            throw .wrongFile(
                "\(other.name) of \(other.group)",
                own.name == other.name && own.group == other.group
                    ? "its SHA-256 differs from the manifest's" : "the manifest has \(own.name) of \(own.group) here"
            )
        }
        guard files.count == read.files.count else {
            let (longer, shorter) = files.count > read.files.count ? (files, read.files) : (read.files, files)
            let file = longer[shorter.count]
            throw .wrongFile("\(file.name) of \(file.group)", files.count > read.files.count ? "missing" : "unlisted")
        }
    }
}
