import BackupFormat
import FoundationEssentials

/// Files of other test suites. Paths begin in `Tests`.
enum Fixtures {
    private static let root = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")

    /// The contents of a file, or of the files in a folder, by name.
    static func files(_ path: String) throws -> [[UInt8]] {
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: "\(root)/\(path)") else {
            return [try file(path)]
        }
        return try names.sorted().map { try file("\(path)/\($0)") }
    }

    static func file(_ path: String) throws -> [UInt8] { Array(try Data(contentsOf: URL(filePath: "\(root)/\(path)"))) }

    /// Full backups and increments that earlier releases have written.
    static func backups() throws -> [[UInt8]] {
        try ["0.3.0", "0.4.0", "0.5.0", "0.6.0"].flatMap { try files("Server/ClusterTests/Releases/\($0)-backups") }
    }

    /// The segments and snapshots in a backup.
    static func logFiles(in backup: [UInt8]) throws -> [[UInt8]] {
        var (reader, files) = (BackupReader(), [[UInt8]]())
        reader.add(backup)
        while let piece = try reader.next() {
            if case .file = piece { files.append([]) }
            if case .data(let bytes) = piece { files[files.count - 1] += bytes }
        }
        return files
    }
}
