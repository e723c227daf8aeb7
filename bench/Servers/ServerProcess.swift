import FoundationEssentials
import Glibc

/// A server under test. It runs as a child process, logs to a file, and is killed when this process exits.
final class ServerProcess {
    let name: String
    let logPath: String
    private(set) var pid: pid_t
    private let arguments: [String]
    /// The wait status, if `isRunning` has found that the server exited.
    private var exitStatus: ExitStatus?

    /// Starts `arguments[0]`, and appends its standard output and error to `logPath`.
    init(name: String, arguments: [String], logPath: String) throws {
        self.name = name
        self.logPath = logPath
        self.arguments = ChildProcesses.launcher + arguments
        pid = 0
        try start()
    }

    deinit { kill() }

    /// Starts the server again after `kill()` or `strike()`, in the same directory. `additions` are extra arguments for
    /// this start only.
    func start(adding additions: [String] = []) throws {
        kill()
        exitStatus = nil
        ChildProcesses.installCleanUp()
        let spawner = Spawner(input: .null, output: .appending(to: logPath), error: .descriptor(STDOUT_FILENO))
        pid = try spawner.start(arguments + additions)
        ChildProcesses.add(pid)
    }

    /// Returns when the server accepts connections.
    func awaitAnswer(port: UInt16) throws {
        try awaitResult(seconds: 10, every: 20, or: "\(name) did not start") {
            (try? BlockingSocket(port: port, timeoutMilliseconds: 500)).map { _ in }
        }
    }

    /// Polls for something that the process has to do. Throws `failure` with the log if it exits or takes too long.
    func awaitResult<Value>(seconds: Double, every pause: UInt32, or failure: String, _ look: () throws -> Value?)
        throws -> Value
    {
        var result: Value?
        try Clock.wait(seconds: seconds, every: pause) {
            result = try look()
            return result != nil || !isRunning
        }
        guard let result else { throw BenchError("\(failure):\n\(logTail())") }
        return result
    }

    /// Kills the server with SIGKILL, and returns when it has exited.
    func kill() {
        guard pid > 0 else { return }
        _ = Glibc.kill(pid, SIGKILL)
        ExitStatus.wait(for: pid)
        ChildProcesses.remove(pid)
        pid = 0
    }

    /// Kills the server with SIGKILL and does not wait, so that the load can continue.
    func strike() { signal(SIGKILL) }

    /// Sends a signal, such as SIGTERM, SIGSTOP or SIGCONT.
    func signal(_ number: Int32) {
        guard pid > 0 else { return }
        _ = Glibc.kill(pid, number)
    }

    /// True if the server is running. Reaps the process if it has exited.
    var isRunning: Bool {
        guard pid > 0 else { return false }
        var status: Int32 = 0
        guard waitpid(pid, &status, WNOHANG) == pid else { return true }
        exitStatus = ExitStatus(waitStatus: status)
        ChildProcesses.remove(pid)
        pid = 0
        return false
    }

    /// Returns the end of the log, and how the server has exited, for error messages.
    func logTail(lines: Int = 15) -> String {
        let text = (try? String(contentsOfFile: logPath, encoding: .utf8)) ?? "(no log)"
        var tail = text.split(separator: "\n").suffix(lines)
        if !isRunning, let exitStatus { tail.append("(\(exitStatus))") }
        return tail.joined(separator: "\n")
    }

    /// Returns the user and system time of all threads so far, in microseconds.
    func processorMicroseconds() -> UInt64 {
        var (clock, time) = (clockid_t(), timespec())
        guard pid > 0, clock_getcpuclockid(pid, &clock) == 0, clock_gettime(clock, &time) == 0 else { return 0 }
        return UInt64(time.tv_sec * 1_000_000 + time.tv_nsec / 1000)
    }

    /// Returns the name and the CPU time of each thread, by its id.
    func threads() -> [String: (name: String, microseconds: UInt64)] {
        let tasks = "/proc/\(pid)/task"
        return ((try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? []).reduce(into: [:]) { threads, id in
            guard let name = try? String(contentsOfFile: "\(tasks)/\(id)/comm", encoding: .utf8),
                let times = try? String(contentsOfFile: "\(tasks)/\(id)/schedstat", encoding: .utf8),
                let nanoseconds = UInt64(times.prefix { $0 != " " })
            else { return }
            threads[id] = (String(name.dropLast()), nanoseconds / 1000)
        }
    }

    /// Returns the two parts of the CPU time in microseconds, at a resolution of 10 ms.
    func processorTime() -> (user: UInt64, kernel: UInt64) {
        guard pid > 0, let text = try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8),
            let end = text.lastIndex(of: ")")
        else { return (0, 0) }
        // The command name may contain spaces, so fields are counted from its closing parenthesis. The first one after
        // it is field 3.
        let fields = text[text.index(after: end)...].split(separator: " ")
        guard fields.count > 12, let user = UInt64(fields[11]), let system = UInt64(fields[12]) else { return (0, 0) }
        let tick = 1_000_000 / UInt64(sysconf(Int32(_SC_CLK_TCK)))
        return (user * tick, system * tick)
    }

    /// Returns the resident memory (VmRSS) in bytes.
    func residentBytes() -> UInt64 { Self.number(after: "VmRSS:", in: "/proc/\(pid)/status") * 1024 }

    /// Returns the proportional memory (Pss) in bytes, in which shared pages count partially.
    func proportionalBytes() -> UInt64 { Self.number(after: "Pss:", in: "/proc/\(pid)/smaps_rollup") * 1024 }

    /// Without the pages of the program and its libraries.
    func ownBytes() -> UInt64 { Self.ownBytes(of: pid) }

    static func ownBytes(of pid: pid_t) -> UInt64 { number(after: "RssAnon:", in: "/proc/\(pid)/status") * 1024 }

    /// The pages of files that the server has changed so far. A page counts again after each sync.
    func writtenBytes() -> UInt64 { Self.number(after: "write_bytes:", in: "/proc/\(pid)/io") }

    func descriptorCount() -> Int {
        (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/fd").count) ?? 0
    }

    private static func number(after field: String, in path: String) -> UInt64 {
        guard let text = try? String(contentsOfFile: path, encoding: .utf8) else { return 0 }
        for line in text.split(separator: "\n") where line.hasPrefix(field) {
            return line.split(whereSeparator: { $0 == " " || $0 == "\t" }).dropFirst().first.flatMap { UInt64($0) } ?? 0
        }
        return 0
    }
}

/// Why a benchmark could not continue.
struct BenchError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// Unlike `access` alone, this is false for directories.
func isExecutableFile(_ path: String) -> Bool {
    var status = stat()
    return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG && access(path, X_OK) == 0
}

func ownProgram() throws -> String { try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe") }

/// Returns the path of a program on the PATH.
func findExecutable(_ name: String) -> String? {
    if name.contains("/") { return isExecutableFile(name) ? name : nil }
    let path = ProcessInfo.processInfo.environment["PATH"] ?? "/usr/local/bin:/usr/bin:/bin"
    for directory in path.split(separator: ":") {
        let candidate = "\(directory)/\(name)"
        if isExecutableFile(candidate) { return candidate }
    }
    return nil
}

/// The running child processes, in a list that a signal handler can read.
enum ChildProcesses {
    private static let capacity = 64
    // Safe: only one thread adds and removes, and the signal handler only reads whole words.
    nonisolated(unsafe) private static let table: UnsafeMutablePointer<pid_t> = {
        let table = UnsafeMutablePointer<pid_t>.allocate(capacity: capacity)
        table.initialize(repeating: 0, count: capacity)
        return table
    }()
    // Safe: only the main thread accesses it.
    nonisolated(unsafe) private static var isInstalled = false

    /// With setpriv (util-linux), the kernel kills a child even if this process is killed with SIGKILL.
    static var launcher: [String] { findExecutable("setpriv").map { [$0, "--pdeathsig", "KILL"] } ?? [] }

    static func add(_ pid: pid_t) {
        for slot in 0..<capacity where table[slot] == 0 {
            table[slot] = pid
            return
        }
    }

    static func remove(_ pid: pid_t) {
        for slot in 0..<capacity where table[slot] == pid { table[slot] = 0 }
    }

    static func killAll() {
        for slot in 0..<capacity where table[slot] != 0 { _ = Glibc.kill(table[slot], SIGKILL) }
    }

    /// Kills the child processes at exit, and on signals that terminate this process. Called on the main thread only.
    static func installCleanUp() {
        guard !isInstalled else { return }
        isInstalled = true
        _ = table
        atexit { ChildProcesses.killAll() }
        for number in [SIGINT, SIGTERM, SIGHUP] {
            signal(number) { number in
                ChildProcesses.killAll()
                _exit(128 + number)
            }
        }
        signal(SIGPIPE, SIG_IGN)
    }
}
