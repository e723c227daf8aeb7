import CZLib
import FoundationEssentials
import Glibc

/// The rotated files of an audit log, `path.1` being the newest. They are kept by number, or by age.
struct AuditArchive {
    let path: String
    let sizeMax: Int
    let filesMax: Int
    /// Seconds for which lines are kept, or 0 to keep `filesMax` files.
    let retention: Int

    /// With a retention, a file has the lines of one period, so that they expire at about the same time.
    var period: Int { max(1, min(86_400, retention / 10)) }

    /// Whether the current file was last written in an earlier period.
    func isRotationDue(at now: Int) -> Bool {
        guard retention > 0, let file = status(of: path), file.st_size > 0 else { return false }
        return file.st_mtim.tv_sec / period < now / period
    }

    /// Makes the current file `path.1`.
    func rotate() {
        // Another program may have moved the file away.
        guard access(path, F_OK) == 0 else { return }
        for number in (retention > 0 ? numbers : Array(1..<filesMax)).reversed() {
            rename("\(path).\(number)", "\(path).\(number + 1)")
        }
        rename(path, path + ".1")
    }

    /// Removes expired files. Together the files may be as large as `filesMax` full ones, because anyone can cause
    /// denials. Returns how many had to go early for that reason.
    func prune(at now: Int) -> Int {
        guard retention > 0 else { return 0 }
        var (bytes, early) = (0, 0)
        for name in numbers.map({ "\(path).\($0)" }) {
            guard let file = status(of: name) else { continue }
            let isExpired = file.st_mtim.tv_sec + retention < now
            if isExpired || bytes >= sizeMax * filesMax, unlink(name) == 0, !isExpired { early += 1 }
            bytes += file.st_size
        }
        return early
    }

    /// The end of the file that was rotated last, by the node or by logrotate, which may have dated and compressed it.
    var newestEnd: [UInt8]? {
        // `.1` wins a tie with older numbers. The other logs have suffixes of letters.
        let rotated = suffixes.filter { $0.first.map("-._".contains) == true && $0.dropFirst().first?.isNumber == true }
        let newest = rotated.compactMap { suffix in
            status(of: path + suffix).map {
                (suffix: suffix, age: [$0.st_mtim.tv_sec, $0.st_mtim.tv_nsec, suffix == ".1" ? 1 : 0])
            }
        }.max { $0.age.lexicographicallyPrecedes($1.age) }
        // zlib reads a file that is not compressed as it is.
        guard let newest, let file = gzopen(path + newest.suffix, "rbe") else { return nil }
        defer { gzclose(file) }
        var (content, block) = ([UInt8](), [UInt8](repeating: 0, count: 1 << 16))
        while case let count = gzread(file, &block, 1 << 16), count > 0 {
            content += block[..<Int(count)]
            // No line is that long.
            if content.count > 4 << 20 { content.removeFirst(2 << 20) }
        }
        return content
    }

    /// The numbers of the rotated files, ascending. An operator may have removed some.
    private var numbers: [Int] {
        // Larger numbers are dates in the names of somebody's copies.
        suffixes.compactMap { $0.hasPrefix(".") ? UInt16($0.dropFirst()) : nil }.map(Int.init).sorted()
    }

    /// What follows `path` in the names of the files that begin with it.
    private var suffixes: [String] {
        let name = path.lastIndex(of: "/").map(path.index(after:)) ?? path.startIndex
        let files = (try? FileManager.default.contentsOfDirectory(atPath: path[..<name] + ".")) ?? []
        return files.filter { $0.hasPrefix(path[name...]) }.map { String($0.dropFirst(path[name...].count)) }
    }

    private func status(of name: String) -> stat? {
        var file = stat()
        return stat(name, &file) == 0 ? file : nil
    }
}
