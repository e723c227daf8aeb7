import CPosixShims
import CommandKit
import Glibc

/// The shell command of `--to-command`, which reads a backup from its standard input.
struct BackupReceiver: Sendable {
    /// Passes a suggested file name to the command. It has no `VENCEJO_` prefix, because a `vencejo` inside the command
    /// would read it as a setting.
    static let nameVariable = "BACKUP_NAME"
    /// `POSIX_SPAWN_SETSID`, which Glibc does not export.
    private static let ownSession: Int32 = 0x80
    /// How long the command gets to exit when the backup is aborted.
    private static let timeoutMilliseconds = 5000
    /// Debian's /bin/sh has no `pipefail`. Bash follows POSIX when it is started under the name `sh`.
    private static var shell: String { access("/bin/bash", X_OK) == 0 ? "/bin/bash" : "/bin/sh" }

    /// The command's standard input.
    let descriptor: Int32
    private let pid: pid_t

    /// Starts the command in a session of its own, so that all of its processes can be stopped together. It
    /// therefore has no terminal, and cannot prompt for a password.
    init(_ command: String, name: String) throws {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw BackupFailure("a pipe to the command", errno) }
        defer { close(ends[0]) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, ends[0], STDIN_FILENO)
        vencejo_spawn_close_from(&actions, STDERR_FILENO + 1)

        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var (none, all) = (sigset_t(), sigset_t())
        sigemptyset(&none)
        sigfillset(&all)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        let flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | BackupReceiver.ownSession
        posix_spawnattr_setflags(&attributes, Int16(flags))

        var environment = ProcessEnvironment.inherited
        environment[BackupReceiver.nameVariable] = name
        // Without `pipefail`, `upload | tee log` would report a backup that was never stored.
        let words: [String] = ["sh", "-o", "pipefail", "-c", command]
        let argv: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) } + [nil]
        let envp: [UnsafeMutablePointer<CChar>?] = environment.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for pointer in argv + envp { free(pointer) } }
        var child: pid_t = 0
        let shell = BackupReceiver.shell
        let code = posix_spawn(&child, shell, &actions, &attributes, argv, envp)
        guard code == 0 else {
            close(ends[1])
            throw BackupFailure(shell, code)
        }
        descriptor = ends[1]
        pid = child
    }

    /// Closes the command's input and waits for it to exit. Throws if it fails.
    func finish() throws {
        close(descriptor)
        var status: Int32 = 0
        while waitpid(pid, &status, 0) < 0 {
            guard errno == EINTR else { throw BackupFailure("the command", errno) }
        }
        guard status == 0 else { throw BackupFailure("the command failed with \(Self.describe(status))") }
    }

    /// Explains why the command closed its input before the end of the backup. Call this instead of `finish`.
    func refusal() -> BackupFailure {
        let status = awaitEnd()
        if status == nil { stop() }
        close(descriptor)
        let how = status.map { "stopped with \(Self.describe($0))" } ?? "closed its input"
        return BackupFailure("the command \(how) before it had read the whole backup")
    }

    /// Stops the command while its input is still open. If it saw end-of-file, an upload would store half a backup as
    /// if it were complete.
    func stop() {
        kill(-pid, SIGTERM)
        guard awaitEnd() == nil else { return }
        kill(-pid, SIGKILL)
        _ = awaitEnd()
    }

    /// Returns the shell's wait status, or nil if it is still running after the timeout.
    private func awaitEnd() -> Int32? {
        for _ in 0..<(BackupReceiver.timeoutMilliseconds / 10) {
            var status: Int32 = 0
            if waitpid(pid, &status, WNOHANG) != 0 { return status }
            usleep(10_000)
        }
        return nil
    }

    private static func describe(_ status: Int32) -> String {
        let signal = status & 0x7f
        return signal == 0
            ? "exit code \(status >> 8 & 0xff)" : "signal \(signal) (\(String(cString: strsignal(signal))))"
    }
}
