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
            throw BenchError("cannot create a socket: \(lastError())")
        }
        defer { close(ends[0]) }
        // Without an environment, the shell finds `rm` on its default path.
        let spawner = Spawner(input: .descriptor(ends[0]), error: .null, inheritsEnvironment: false)
        do {
            child = try spawner.start(["/bin/sh", "-c", Self.script, "sh", path])
        } catch {
            close(ends[1])
            throw error
        }
        input = ends[1]
    }

    deinit {
        shutdown(input, Int32(SHUT_WR))
        close(input)
        ExitStatus.wait(for: child)
    }
}
