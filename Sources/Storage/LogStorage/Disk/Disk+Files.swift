import Glibc
import LogFormat

extension Disk {
    /// Writes all of `bytes`. A write of zero bytes counts as a full disk.
    func writeAll(_ file: DiskFile, _ bytes: UnsafeRawBufferPointer, at offset: Int) throws(DiskError) {
        var done = 0
        while done < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[done...])
            let count = try write(file, rest, at: offset + done)
            guard count > 0 else { throw DiskError(.write, file.path, ENOSPC) }
            done += count
        }
    }

    package func writeAll(_ file: DiskFile, _ bytes: [UInt8], at offset: Int) throws(DiskError) {
        try bytes.withBytes { (raw) throws(DiskError) in try writeAll(file, raw, at: offset) }
    }

    /// Writes part of a large file, and syncs at each multiple of `interval` bytes. The write-ahead log's syncs share
    /// the disk, and would otherwise wait for the whole file.
    func writePaced(_ file: DiskFile, _ bytes: [UInt8], at offset: Int, syncingEvery interval: Int = 8 << 20)
        throws(DiskError)
    {
        try bytes.withBytes { (raw) throws(DiskError) in
            var done = 0
            while done < raw.count {
                let piece = raw[done...].prefix(interval - (offset + done) % interval)
                try writeAll(file, UnsafeRawBufferPointer(rebasing: piece), at: offset + done)
                done += piece.count
                if (offset + done).isMultiple(of: interval) { try synchronize(file) }
            }
        }
    }

    func readUpTo(_ file: DiskFile, count: Int, at offset: Int) throws(DiskError) -> [UInt8] {
        var failure: DiskError?
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            do throws(DiskError) {
                while filled < count {
                    let rest = UnsafeMutableRawBufferPointer(rebasing: UnsafeMutableRawBufferPointer(buffer)[filled...])
                    let got = try read(file, into: rest, at: offset + filled)
                    if got == 0 { break }
                    filled += got
                }
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
        return bytes
    }

    /// Reads a whole file. Fails with `EFBIG` if it is longer than `limit` bytes.
    package func contents(of path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let file = try open(path, creating: false)
        defer { close(file) }
        let length = try size(of: file)
        guard length <= limit else { throw DiskError(.read, path, EFBIG) }
        return try readUpTo(file, count: length, at: 0)
    }

    /// Reads up to `count` bytes of a file from `offset` on.
    package func part(of path: String, from offset: Int, count: Int) throws(DiskError) -> [UInt8] {
        let file = try open(path, creating: false)
        defer { close(file) }
        return try readUpTo(file, count: count, at: offset)
    }

    /// Replaces the content of `path` atomically and durably: writes a temporary file, syncs it, renames it, and syncs
    /// the directory. After an error before the rename, the temporary file is removed and nothing has changed.
    package func replace(_ path: String, in directory: String, with bytes: [UInt8]) throws(DiskError) {
        try replace([WholeFile(path: path, directory: directory, bytes: bytes)])
    }

    /// Replaces several files, and takes each step for all of them together. A file system's journal then commits once
    /// for all files, not once per file, and other threads that sync wait for fewer commits.
    ///
    /// After an error, files that were already renamed are removed, too. With several files in the list, all of them
    /// must therefore be new.
    func replace(_ files: [WholeFile]) throws(DiskError) {
        var renamed = 0
        do throws(DiskError) {
            var opened: [DiskFile] = []
            // Closing them here leaves a descriptor for the directories.
            defer { for file in opened { close(file) } }
            for file in files {
                let made = try open(file.temporary, creating: true)
                opened.append(made)
                try truncate(made, to: 0)
                try writePaced(made, file.bytes, at: 0)
                if files.count > 1 { startWriting(made) }
            }
            for file in opened { try synchronize(file) }
            for file in files {
                try rename(file.temporary, to: file.path)
                renamed += 1
            }
        } catch {
            for (row, file) in files.enumerated() { try? remove(row < renamed ? file.path : file.temporary) }
            throw error
        }
        for directory in Set(files.map(\.directory)).sorted() { try synchronizeDirectory(directory) }
    }

    func exists(_ name: String, in directory: String) throws(DiskError) -> Bool {
        try list(directory).contains(name)
    }
}

/// A file that is written in one piece, and its directory.
struct WholeFile {
    var path: String
    var directory: String
    var bytes: [UInt8]

    var temporary: String { path + ".tmp" }
}
