import Glibc
import LogStorage

/// Reads /proc and other files of the system. What is missing or unreadable is empty.
enum SystemText {
    /// The fields of each line in the first 256 KiB.
    static func rows(_ path: String, separators: String = " \t") -> [[String]] {
        guard let file = fopen(path, "re") else { return [] }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 256 << 10)
        let count = fread(&bytes, 1, bytes.count, file)
        return bytes[..<count].split(separator: UInt8(ascii: "\n")).map { line in
            line.split { separators.utf8.contains($0) }.map { String(decoding: $0, as: UTF8.self) }
        }
    }

    static func names(in directory: String) -> [String] { (try? PosixDisk().list(directory)) ?? [] }

    /// The absolute path without symbolic links, or `path` itself if it does not exist.
    static func realPath(_ path: String) -> String {
        guard let resolved = realpath(path, nil) else { return path }
        defer { free(resolved) }
        return String(cString: resolved)
    }

    static func link(_ path: String) -> String {
        var bytes = [CChar](repeating: 0, count: Int(PATH_MAX))
        let count = readlink(path, &bytes, bytes.count)
        return String(decoding: bytes.prefix(max(0, count)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
