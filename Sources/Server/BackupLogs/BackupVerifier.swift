import BackupFormat
import Primitives
import SystemOpenSSL

/// The result of reading a whole backup without finding damage.
package struct VerifiedBackup: Sendable {
    package var header: BackupHeader
    package var files: Int
    package var bytes: Int
    /// The control group's entry at the cut. Only a cluster with the same history has it, too.
    package var barrier: Entry?
    package var span: BackupSpan
}

/// Reads a backup and verifies all of it: each piece, each file by its SHA-256, each block within the files, and that
/// the files have every group up to the cut.
package final class BackupVerifier {
    private var reader = BackupReader()
    private let digest: SHA256
    private var header: BackupHeader?
    private var cuts: [GroupCut] = []
    private var group: GroupVerifier?
    private var file: LogFile?
    private var read = BackupManifest()
    private var barrier: Entry?
    private var timelines: [PartitionTimeline] = []

    package init() throws { digest = try SHA256() }

    /// Takes the next bytes of the backup, and calls `body` for each piece that is complete.
    package func add(_ bytes: [UInt8], _ body: (BackupPiece) throws -> Void) throws {
        reader.add(bytes)
        while let piece = try reader.next() {
            switch piece {
            case .header(let found): header = found
            case .group(let content):
                try endGroup()
                guard content.isContiguous, content.after == nil || header?.since != nil else {
                    throw BackupDamage.wrongFile("\(content.cut.group)", "entries of its log are missing")
                }
                cuts.append(content.cut)
                group = GroupVerifier(content, partitions: header?.cut.partitions ?? 0)
            case .file(let next):
                try endFile()
                file = next
                try group?.begin(next)
            case .data(let bytes):
                try digest.add(bytes)
                try group?.add(bytes)
            case .manifest(let manifest):
                try endGroup()
                try manifest.check(read)
            }
            try body(piece)
        }
    }

    /// Call this at the end of the backup. Throws if it is not complete.
    package func end() throws(BackupDamage) -> VerifiedBackup {
        try reader.end()
        guard let header else { throw .notABackup }
        guard cuts == header.cut.groups else { throw .wrongFile("its groups", "they do not match its header") }
        return VerifiedBackup(
            header: header,
            files: read.files.count,
            bytes: read.bytes,
            barrier: barrier,
            span: BackupSpan(header, timelines)
        )
    }

    private func endFile() throws {
        guard let cut = cuts.last, let file = file.take() else { return }
        try group?.endFile()
        read.files.append(.init(group: cut.group, name: file.name, bytes: file.bytes, digest: try digest.finish()))
    }

    private func endGroup() throws {
        try endFile()
        guard let group = group.take() else { return }
        if cuts.last?.group == .control { barrier = group.lastEntry }
        if var timeline = group.timeline {
            timeline.endSnapshot()
            timelines.append(timeline)
        }
    }
}
