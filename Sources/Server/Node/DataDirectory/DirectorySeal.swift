import Broker
import Glibc
import Primitives

/// Shows that the files of a data directory were written over, as `cp -a image/. data/` and `rsync` do it. They leave
/// `LOCK` the file that it was.
///
/// The seal is a file without data whose modification time is derived from its own birth, and the node makes a new one
/// whenever its log has grown. An older seal that is copied back brings its time along, into a file of another birth;
/// and a copy without times gets the present one. The change time of a log file would show that too, but also each
/// `chown -R`, which container platforms run at every start.
///
/// `touch` also gives the seal the present time. Its length, which is derived from its birth as well, tells that from a
/// copy without times.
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
    /// one is as good as the new one. A seal that is missing stays so, because its directory may be on its way out.
    func renew() { if access(path, F_OK) == 0 { replace() } }

    private func replace() {
        let fresh = path + ".tmp"
        unlink(fresh)
        if make(fresh), (try? isBroken) == false, rename(fresh, path) == 0 { return }
        unlink(fresh)
    }

    /// What the directory holds now is what counts.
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
