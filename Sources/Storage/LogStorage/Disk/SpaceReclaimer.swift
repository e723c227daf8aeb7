import CPosixShims
import Glibc
import Locks

/// Frees the blocks of large removed files a few at a time.
///
/// A file system that discards freed blocks keeps its disk busy for as long as that takes, and the log's syncs wait.
/// So a file stays open when its name is removed, and a background thread then truncates it in steps. If the process
/// exits first, the kernel frees the rest.
final class SpaceReclaimer: Sendable {
    /// Each takes a descriptor. Further files are freed at once.
    static let maxFiles = 16
    private static let stepBytes = 1 << 20
    /// Huge files take larger steps, so that their space comes back within seconds.
    private static let maxSteps = 1024

    private let queue = WorkerQueue(name: "reclaimer")
    private let waitingFiles = Lock(0)
    private let hasSpace: @Sendable (_ descriptor: Int32) -> Bool
    private let pause: @Sendable () -> Void

    init(hasSpace: @escaping @Sendable (_ descriptor: Int32) -> Bool, pause: @escaping @Sendable () -> Void) {
        self.hasSpace = hasSpace
        self.pause = pause
    }

    /// Within 1 GiB of `minFreeBytes`, a disk needs the space more than it needs quick syncs.
    convenience init(minFreeBytes: Int) {
        self.init(
            hasSpace: { descriptor in
                var space = statvfs()
                return fstatvfs(descriptor, &space) == 0 && space.f_bavail * space.f_frsize > minFreeBytes + 1 << 30
            },
            pause: { usleep(4000) }
        )
    }

    /// Only a file system directly on a block device qualifies. The others, such as overlayfs, NFS and tmpfs, have the
    /// major device number 0. They may have readers that a lease does not reveal, or nothing to discard.
    static func supports(directory: String) -> Bool {
        var status = stat()
        let majorBits: dev_t = 0xF_FF00
        return stat(directory, &status) == 0 && status.st_dev & majorBits != 0
    }

    /// Opens a file that is about to be removed. Returns nil if it should be freed at once.
    func hold(_ path: String, in directory: String) -> Int32? {
        var file = stat()
        guard lstat(path, &file) == 0, file.st_mode & S_IFMT == S_IFREG, file.st_nlink == 1,
            file.st_size > 2 * SpaceReclaimer.stepBytes, SpaceReclaimer.supports(directory: directory),
            waitingFiles.withLock({ $0 < SpaceReclaimer.maxFiles }),
            case let descriptor = vencejo_open(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK, 0), descriptor >= 0
        else { return nil }
        if hasSpace(descriptor) { return descriptor }
        close(descriptor)
        return nil
    }

    /// Takes over a held file. Its removal must be durable, or a crash could bring it back truncated.
    func reclaim(_ descriptor: Int32) {
        guard let size = SpaceReclaimer.sizeIfUnshared(descriptor) else {
            close(descriptor)
            return
        }
        waitingFiles.withLock { $0 += 1 }
        queue.add { [self] in
            let step = max(SpaceReclaimer.stepBytes, size / SpaceReclaimer.maxSteps)
            for length in stride(from: size - step, to: 0, by: -step) {
                guard hasSpace(descriptor), ftruncate(descriptor, length) == 0 else { break }
                pause()
            }
            waitingFiles.withLock { $0 -= 1 }
            close(descriptor)
        }
    }

    /// Returns nil if anyone can still read the file: a backup through its hard link, or a program that has it open.
    private static func sizeIfUnshared(_ descriptor: Int32) -> Int? {
        var file = stat()
        guard fstat(descriptor, &file) == 0, file.st_nlink == 0 else { return nil }
        // F_SETSIG and F_SETLEASE, which the C library only defines as extensions. Only a file's sole descriptor gets a
        // write lease. If that is broken, SIGURG is ignored, whereas the default signal would kill the process.
        let (setSignal, setLease): (Int32, Int32) = (10, 1024)
        guard fcntl(descriptor, setSignal, SIGURG) == 0, fcntl(descriptor, setLease, F_WRLCK) == 0 else { return nil }
        return fcntl(descriptor, setLease, F_UNLCK) == 0 ? file.st_size : nil
    }
}
