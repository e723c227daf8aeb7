import CPosixShims
import Glibc

/// Starts child processes.
///
/// Foundation's `Process` is not used, because its run loop needs a working loopback device.
struct Spawner {
    /// What a standard stream of the child is connected to.
    enum Stream {
        case inherited
        case null
        case descriptor(Int32)
        case appending(to: String)
    }

    var input = Stream.inherited
    var output = Stream.inherited
    var error = Stream.inherited
    var inheritsOtherDescriptors = false
    var inheritsEnvironment = true
    /// In its own process group, the child does not get the terminal's interrupts or other signals to this group.
    var startsProcessGroup = true

    /// Starts the program whose path is the first argument. The caller must reap it.
    func start(_ arguments: [String]) throws -> pid_t {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for (stream, number) in [(input, STDIN_FILENO), (output, STDOUT_FILENO), (error, STDERR_FILENO)] {
            switch stream {
            case .inherited: break
            case .null: posix_spawn_file_actions_addopen(&actions, number, "/dev/null", O_RDWR, 0)
            case .descriptor(let source): posix_spawn_file_actions_adddup2(&actions, source, number)
            case .appending(let path):
                posix_spawn_file_actions_addopen(&actions, number, path, O_WRONLY | O_CREAT | O_APPEND, 0o644)
            }
        }
        if !inheritsOtherDescriptors { vencejo_spawn_close_from(&actions, STDERR_FILENO + 1) }

        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        if startsProcessGroup { posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETPGROUP)) }

        let pointers: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) } + [nil]
        defer { for pointer in pointers { free(pointer) } }
        var child: pid_t = 0
        let code =
            inheritsEnvironment
            ? posix_spawn(&child, arguments[0], &actions, &attributes, pointers, environ)
            : posix_spawn(&child, arguments[0], &actions, &attributes, pointers, [nil])
        guard code == 0 else { throw BenchError("cannot start \(arguments[0]): \(String(cString: strerror(code)))") }
        return child
    }
}
