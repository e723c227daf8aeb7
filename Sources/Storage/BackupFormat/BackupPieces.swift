import Primitives

/// The format of a backup. It is a stream that can be written and read from beginning to end:
///
///     magic "VNCJBAK1"
///     piece: kind u8 | length u32 | number u32 | crc u32, body
///
///     header                        the cluster, the cut, and the backup that this one continues
///     group, file, data, data, …    for each group, its files in pieces of up to 256 KiB
///     manifest                      all files with their sizes and SHA-256
///
/// Pieces are numbered from 0. The checksum (CRC32C) covers kind, length, number and body, so that a flipped byte, and
/// a piece that is missing or in the wrong place, are found where they are. The files are those of a node's log, which
/// are compressed already. A reader refuses a kind that it does not know.
enum BackupFormat {
    static let magic = Array("VNCJBAK1".utf8)
    static let headSize = 13

    enum Kind: UInt8 {
        case header = 1
        case group = 2
        case file = 3
        case data = 4
        case manifest = 5
    }
}

/// The beginning of a backup.
package struct BackupHeader: Equatable, Sendable {
    /// Random.
    package var id: UInt64
    /// The id of the backup that this one continues. Nil for a full backup.
    package var since: UInt64?
    /// The version of Vencejo that took the backup.
    package var program: String
    package var cut: ClusterCut
    /// Nil in backups of version 0.3.0, as is `sinceTime`.
    package var clusterID: String?
    /// The time of the backup that this one continues.
    package var sinceTime: Timestamp?
    /// Only if the cluster was not the primary, since 0.5.0: it had all writes up to this time, or 0 if unknown.
    package var completeUntil: Timestamp?
    package var site = BackupSite(addresses: [])

    package init(id: UInt64, since: UInt64? = nil, program: String, cut: ClusterCut) {
        self.id = id
        self.since = since
        self.program = program
        self.cut = cut
    }

    /// Whether this is the increment that follows `other`.
    package func continues(_ other: BackupHeader) -> Bool {
        since == other.id && (clusterID == nil || other.clusterID == nil || clusterID == other.clusterID)
    }

    package func belongs(to cluster: String?, at site: BackupSite) -> Bool {
        clusterID == cluster && self.site.matches(site)
    }

    /// The version, followed by optional fields as ` name=value`. Version 0.3.0 only prints this string, so it can
    /// still restore a backup that a newer version took during an upgrade.
    var origin: String {
        get {
            var text = program
            if let clusterID { text += " cluster=\(clusterID)" }
            if let sinceTime { text += " since=\(sinceTime)" }
            if let completeUntil { text += " complete=\(completeUntil)" }
            if let site = site.text { text += " site=\(site)" }
            return text
        }
        set {
            let words = newValue.split(separator: " ")
            func field(_ name: String) -> String? {
                words.first { $0.hasPrefix(name) }.map { String($0.dropFirst(name.count)) }
            }
            program = String(words.first ?? "")
            clusterID = field("cluster=")
            sinceTime = field("since=").flatMap { Timestamp($0) }
            completeUntil = field("complete=").flatMap { Timestamp($0) }
            site = BackupSite(text: field("site="))
        }
    }
}

/// The end of a backup.
package struct BackupManifest: Equatable, Sendable {
    package struct File: Equatable, Sendable {
        package var group: GroupID
        package var name: String
        package var bytes: Int
        /// SHA-256.
        package var digest: [UInt8]

        package init(group: GroupID, name: String, bytes: Int, digest: [UInt8]) {
            self.group = group
            self.name = name
            self.bytes = bytes
            self.digest = digest
        }
    }

    package var files: [File] = []

    package init() {}

    package var bytes: Int { files.reduce(0) { $0 + $1.bytes } }
}

/// A part of a backup, as `BackupReader` returns it.
package enum BackupPiece: Equatable, Sendable {
    case header(BackupHeader)
    /// The content's files follow, in this order.
    case group(GroupContent)
    case file(LogFile)
    /// Part of the last file.
    case data([UInt8])
    case manifest(BackupManifest)
}

/// Encodes the pieces of a backup.
package struct BackupWriter: Sendable {
    private var number: UInt32 = 0
    package private(set) var manifest = BackupManifest()
    private var group = GroupID(rawValue: 0)

    package init() {}

    /// Returns the next bytes of the stream.
    package mutating func header(_ header: BackupHeader) -> [UInt8] {
        var body = ByteWriter(capacity: 1024)
        body.write(header.id)
        body.write(header.since ?? 0)
        body.writeString(header.origin)
        body.write(header.cut)
        return BackupFormat.magic + piece(.header, body.bytes)
    }

    package mutating func group(_ content: GroupContent) -> [UInt8] {
        group = content.cut.group
        var body = ByteWriter(capacity: 256)
        body.write([content.cut] + (content.after.map { [$0] } ?? []))
        body.writeVarint(content.incarnation)
        body.writeVarint(UInt64(content.files.count))
        for file in content.files { body.write(file) }
        return piece(.group, body.bytes)
    }

    package mutating func file(_ file: LogFile) -> [UInt8] {
        var body = ByteWriter(capacity: 128)
        body.write(file)
        return piece(.file, body.bytes)
    }

    package mutating func data(_ bytes: [UInt8]) -> [UInt8] { piece(.data, bytes) }

    /// Notes the end of a file for the manifest.
    package mutating func endFile(_ file: LogFile, digest: [UInt8]) {
        manifest.files.append(.init(group: group, name: file.name, bytes: file.bytes, digest: digest))
    }

    /// Returns the last bytes of the stream. A manifest that is too long for one piece takes several.
    package mutating func end() -> [UInt8] {
        var stream: [UInt8] = []
        var rest = manifest.files[...]
        repeat {
            let part = rest.prefix(BackupFormat.filesPerPiece)
            rest = rest.dropFirst(part.count)
            var body = ByteWriter(capacity: part.count * 96 + 16)
            body.writeVarint(UInt64(rest.count))
            body.writeVarint(UInt64(part.count))
            for file in part {
                body.writeVarint(UInt64(file.group.rawValue))
                body.writeString(file.name)
                body.writeVarint(UInt64(file.bytes))
                body.writeBytes(file.digest)
            }
            stream += piece(.manifest, body.bytes)
        } while !rest.isEmpty
        return stream
    }

    private mutating func piece(_ kind: BackupFormat.Kind, _ body: [UInt8]) -> [UInt8] {
        precondition(body.count <= BackupLimits.piece, "a piece above its limit")
        var writer = ByteWriter(capacity: BackupFormat.headSize + body.count)
        writer.write(kind.rawValue)
        writer.write(UInt32(body.count))
        writer.write(number)
        writer.write(CRC32C.checksum(body, seed: CRC32C.checksum(writer.bytes)))
        writer.writeRaw(body)
        number += 1
        return writer.bytes
    }
}

extension BackupFormat {
    static let filesPerPiece = 16_384
}
