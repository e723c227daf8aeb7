import CPosixShims
import Glibc

/// Removes a directory when this object is released, or when the process exits for any reason, SIGKILL included.
///
/// A child process does the work as soon as its standard input closes.
final class DirectoryRemover {
    /// Servers that are being killed may still create files, which fails the first attempt.
    private static let script = #"read -r _; rm -rf -- "$1" || { sleep 1; rm -rf -- "$1"; }"#

    private let input: Int32
    private let child: pid_t

    init(_ path: String) throws {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw BenchError("cannot create a socket: \(String(cString: strerror(errno)))")
        }
        defer { close(ends[0]) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, ends[0], STDIN_FILENO)
        posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0)
        vencejo_spawn_close_from(&actions, STDERR_FILENO + 1)
        // In its own process group, the child survives signals to this one.
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETPGROUP))

        let arguments = ["sh", "-c", Self.script, "sh", path]
        let pointers: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) } + [nil]
        defer { for pointer in pointers { free(pointer) } }
        var child: pid_t = 0
        // Without an environment, the shell finds `rm` on its default path.
        let error = posix_spawn(&child, "/bin/sh", &actions, &attributes, pointers, [nil])
        guard error == 0 else {
            close(ends[1])
            throw BenchError("cannot start /bin/sh: \(String(cString: strerror(error)))")
        }
        (input, self.child) = (ends[1], child)
    }

    deinit {
        shutdown(input, Int32(SHUT_WR))
        close(input)
        while waitpid(child, nil, 0) < 0, errno == EINTR {}
    }
}
