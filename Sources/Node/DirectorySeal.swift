import CFileBirth
import Glibc
import Primitives

/// Shows that the files of a data directory were written over, as `cp -a image/. data/` and `rsync` do it. They leave
/// `LOCK` the file that it was.
///
/// The seal is an empty file whose modification time is derived from its own birth, and the node makes a new one
/// whenever its log has grown. An older seal that is copied back brings its time along, into a file of another birth;
/// and a copy without times gets the present one. The change time of a log file would show that too, but also each
/// `chown -R`, which container platforms run at every start.
struct DirectorySeal: Sendable {
    private let path: String

    init(_ directory: String) { path = directory + "/SEAL" }

    /// False if there is no seal, or if the file system keeps no birth times.
    var isBroken: Bool {
        guard let (birth, modified) = DirectorySeal.times(path), birth != 0 else { return false }
        return modified != DirectorySeal.time(forBirth: birth)
    }

    /// Replaces the seal unless it is broken, which has to stay visible. Needs no sync: after a power failure, the old
    /// one is as good as the new one. A seal that is missing stays so, because its directory may be on its way out.
    func renew() { if access(path, F_OK) == 0 { replace() } }

    private func replace() {
        let fresh = path + ".tmp"
        unlink(fresh)
        if make(fresh), !isBroken, rename(fresh, path) == 0 { return }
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
        close(descriptor)
        guard let birth = DirectorySeal.times(file)?.birth, birth != 0 else { return false }
        let seconds = DirectorySeal.time(forBirth: birth)
        let time = timespec(tv_sec: Int(seconds), tv_nsec: 0)
        guard utimensat(AT_FDCWD, file, [time, time], 0) == 0, let made = DirectorySeal.times(file) else {
            return false
        }
        return made == (birth, seconds)
    }

    /// An even second between 1987 and 2004. Any two seals differ by whole seconds, or rsync would skip the file.
    private static func time(forBirth birth: UInt64) -> Int64 { Int64(SplitMix64.mix(birth) >> 36) * 2 + (1 << 29) }

    private static func times(_ file: String) -> (birth: UInt64, modified: Int64)? {
        var (inode, birth, modified): (UInt64, UInt64, Int64) = (0, 0, 0)
        return vencejo_file_birth(file, &inode, &birth, &modified) == 0 ? (birth, modified) : nil
    }
}
