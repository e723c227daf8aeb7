import BackupFormat
import Foundation
import Primitives
import SystemOpenSSL
import Testing

@testable import Backup

/// Damages and alters backups, and the files that they are taken from.
package enum BackupFiles {
    /// The paths below `folder` that end in `suffix`, sorted.
    package static func list(_ folder: String, _ suffix: String = "") -> [String] {
        let names = (try? FileManager.default.subpathsOfDirectory(atPath: folder)) ?? []
        return names.filter { $0.hasSuffix(suffix) }.sorted().map { "\(folder)/\($0)" }
    }

    /// Flips a bit in place. `number` is reduced to the size of the file, which may be gone.
    package static func flip(bit number: UInt64, in path: String) throws {
        guard let file = FileHandle(forUpdatingAtPath: path) else { return }
        let offset = number / 8 % (try file.seekToEnd())
        try file.seek(toOffset: offset)
        let byte = try #require(try file.read(upToCount: 1)?.first)
        try file.seek(toOffset: offset)
        try file.write(contentsOf: [byte ^ 1 << UInt8(number % 8)])
        try file.close()
    }

    /// Rewrites a backup, with checksums and digests that match the changes.
    package static func rewrite(
        _ path: String,
        header change: (inout BackupHeader) -> Void = { _ in },
        data damage: (inout [UInt8]) -> Void = { _ in }
    ) throws {
        var (writer, stream, current) = (BackupWriter(), [UInt8](), LogFile?.none)
        let digest = try SHA256()
        try BackupKeys().read(path, "check") { piece in
            if case .data = piece {
            } else if let file = current.take() {
                writer.endFile(file, digest: try digest.finish())
            }
            switch piece {
            case .header(var header):
                change(&header)
                stream += writer.header(header)
            case .group(let content): stream += writer.group(content)
            case .file(let file):
                current = file
                stream += writer.file(file)
            case .data(var bytes):
                damage(&bytes)
                try digest.add(bytes)
                stream += writer.data(bytes)
            case .manifest: stream += writer.end()
            }
        }
        try Data(stream).write(to: URL(fileURLWithPath: path))
    }
}
