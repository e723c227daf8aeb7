import Broker
import Glibc
import Primitives

/// Detects that the files of a data directory were overwritten in place, as by `cp -a image/. data/` or `rsync`. These
/// keep the inode and birth time of `LOCK`, so that file reveals nothing.
///
/// The seal is a file without data whose mtime is derived from its own birth time. The node creates a new one whenever
/// its log has grown. Copying an older seal over it sets an mtime that no longer matches: the old seal's if timestamps
/// are preserved, and the current time otherwise. A log file's ctime would reveal the same, but also changes with
/// `chown -R`, which container platforms run at every start.
///
/// A harmless `touch` also sets the current time. The seal's length, also derived from its birth time, distinguishes
/// that from a copy that does not preserve timestamps.
struct DirectorySeal: Sendable {
    private let path: String

    init(_ directory: String) { path = directory + "/SEAL" }

    /// False if there is no seal, or if the file system keeps no birth times.
    var isBroken: Bool {
        get throws(FileBirth.Failure) {
            guard let (birth, file) = try DirectorySeal.examine(path) else { return false }
            let modified = Int64(file.st_mtim.tv_sec)
            if DirectorySeal.times.contains(modified) { return modified != DirectorySeal.time(forBirth: birth) }
            return file.st_size != DirectorySeal.length(forBirth: birth)
        }
    }

    /// Replaces the seal unless it is broken, which has to stay visible. Needs no sync: after a power failure, the old
    /// one is as good as the new one. A missing seal is not recreated, because someone may be deleting the directory.
    func renew() { if access(path, F_OK) == 0 { replace() } }

    private func replace() {
        let fresh = path + ".tmp"
        unlink(fresh)
        if make(fresh), (try? isBroken) == false, rename(fresh, path) == 0 { return }
        unlink(fresh)
    }

    /// Creates a new seal even if the old one is broken or missing.
    func reset() {
        unlink(path)
        replace()
    }

    /// Returns false if the disk is full, or if its file system cannot keep a seal.
    private func make(_ file: String) -> Bool {
        let descriptor = open(file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o640)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        guard let birth = try? DirectorySeal.examine(file)?.birth else { return false }
        let time = timespec(tv_sec: Int(DirectorySeal.time(forBirth: birth)), tv_nsec: 0)
        guard ftruncate(descriptor, DirectorySeal.length(forBirth: birth)) == 0,
            futimens(descriptor, [time, time]) == 0, let made = try? DirectorySeal.examine(file)
        else { return false }
        return made.birth == birth && made.file.st_mtim.tv_sec == time.tv_sec
    }

    /// From 1987 to 2004.
    private static let times: Range<Int64> = (1 << 29)..<(1 << 30)

    /// An even second. Any two seals differ by whole seconds, or rsync would skip the file.
    private static func time(forBirth birth: UInt64) -> Int64 {
        Int64(SplitMix64.mix(birth) >> 36) * 2 + times.lowerBound
    }

    /// Up to 64 KiB, all of it a hole.
    private static func length(forBirth birth: UInt64) -> Int { Int(SplitMix64.mix(birth) & 0xffff) + 1 }

    /// Nil if the file is missing or has no birth time, or if the node has renewed it in the meantime.
    private static func examine(_ path: String) throws(FileBirth.Failure) -> (birth: UInt64, file: stat)? {
        guard let birth = try FileBirth(path), birth.time != 0 else { return nil }
        var file = stat()
        guard lstat(path, &file) == 0 else {
            if errno == ENOENT { return nil }
            throw FileBirth.Failure(path: path, code: errno)
        }
        return try FileBirth(path) == birth ? (birth.time, file) : nil
    }
}
