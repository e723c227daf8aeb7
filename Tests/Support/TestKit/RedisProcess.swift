import Foundation
import Glibc
import Locks

/// A redis-server owned by a test, without persistence unless requested, or a Vencejo node that stands in for one
/// (`vencejoNodes`). `stop` cleans up everything, and the server is killed if the test process dies.
public final class RedisProcess: Sendable {
    /// Why the server is unavailable.
    public struct Failure: Error, CustomStringConvertible {
        /// A human-readable reason.
        public let description: String
    }

    /// The port on the loopback interface.
    public let port: Int
    /// The Sentinel port, or 0 if there is none.
    public let sentinelPort: Int
    /// The server's private working directory.
    public let directory: String
    private let program: [String]
    /// The readiness check: a command, and a string that its reply must contain.
    private let question: (command: [String], answer: String)
    private let running = Lock<SpawnedProgram?>(nil)

    /// The path of redis-server, or nil if it is not installed.
    public static let executable = ["/usr/bin/redis-server", "/usr/local/bin/redis-server"].first {
        FileManager.default.isExecutableFile(atPath: $0)
    }
    /// The condition for tests that need redis-server.
    public static var isInstalled: Bool { executable != nil }
    /// The paths of Redis 8 and Valkey, as far as they are installed in `.build/redis8` and `.build/valkey`.
    public static let currentServers = ["redis8/bin/redis-server", "valkey/bin/valkey-server"]
        .map { "\(Checkout.root)/.build/\($0)" }
        .filter { FileManager.default.isExecutableFile(atPath: $0) }

    /// A redis-server. `arguments` follow the port; the first may be a configuration file.
    public convenience init(port: Int, _ arguments: [String] = [], executable: String? = RedisProcess.executable) throws
    {
        guard let executable else { throw Failure(description: "no redis-server") }
        let hasFile = arguments.first?.hasSuffix(".conf") == true
        let directory = RedisProcess.directory(port)
        try self.init(
            port: port,
            sentinelPort: arguments.contains("--sentinel") ? port : 0,
            program: [executable] + arguments.prefix(hasFile ? 1 : 0)
                + ["--port", String(port), "--dir", directory, "--save", ""] + arguments.dropFirst(hasFile ? 1 : 0),
            question: (["PING"], "PONG")
        )
    }

    init(port: Int, sentinelPort: Int, program: [String], question: (command: [String], answer: String)) throws {
        self.port = port
        self.sentinelPort = sentinelPort
        self.program = program
        self.question = question
        directory = RedisProcess.directory(port)
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    }

    static func directory(_ port: Int) -> String {
        FileManager.default.temporaryDirectory.path + "/vencejo-redis-\(getpid())-\(port)"
    }

    deinit { stop() }

    /// Starts the server and waits until it is ready.
    public func start() throws { try RedisProcess.start([self]) }

    /// Starts all servers before waiting for any, because they may need each other to become ready.
    public static func start(_ all: [RedisProcess]) throws {
        for server in all { try server.launch() }
        for server in all { try server.awaitAnswer() }
    }

    private func launch() throws {
        // The shell kills the server when its stdin closes, which also happens if this process exits.
        let script = #""$@" >log 2>&1 & pid=$!; trap 'kill -9 $pid' TERM; cat; kill -9 $pid; wait $pid"#
        let input = Pipe()
        let process = try SpawnedProgram(
            ["/bin/sh", "-c", script, "redis"] + program,
            in: directory,
            // A node would mistake the tests' environment variables for settings.
            environment: ProcessInfo.processInfo.environment.filter { !$0.key.hasPrefix("VENCEJO_") },
            streams: [STDIN_FILENO: input.fileHandleForReading.fileDescriptor]
        )
        try input.fileHandleForReading.close()
        running.withLock { $0 = process }
        inputs.withLock { $0 = input }
    }

    private func awaitAnswer() throws {
        for _ in 0..<3000 {
            // NOAUTH also shows that the server is up.
            if let reply = try? command(question.command),
                reply.contains(question.answer) || reply.contains("NOAUTH")
            {
                return
            }
            usleep(20_000)
        }
        throw Failure(description: "\(program[0]) on \(port) does not answer: \((try? log()) ?? "")")
    }

    private let inputs = Lock<Pipe?>(nil)

    /// The server's output so far.
    public func log() throws -> String { try String(contentsOfFile: directory + "/log", encoding: .utf8) }

    /// Simulates a crash with SIGKILL, and waits for the process to exit.
    public func kill() {
        let process = running.withLock { process -> SpawnedProgram? in
            defer { process = nil }
            return process
        }
        inputs.withLock { pipe in
            try? pipe?.fileHandleForWriting.close()
            pipe = nil
        }
        process?.wait()
    }

    /// Kills the server and deletes its files.
    public func stop() {
        kill()
        try? FileManager.default.removeItem(atPath: directory)
    }

    /// Stalls all clients, and returns at once. `command` would wait until the pause is over.
    public func pause(milliseconds: Int) throws {
        let socket = try RawSocket(port: port, readTimeout: 30)
        guard socket.send("CLIENT PAUSE \(milliseconds) ALL\r\n"), socket.receiveExactly(5) == Array("+OK\r\n".utf8)
        else { throw Failure(description: "the server on \(port) did not pause") }
    }

    /// Sends one command on a new connection, and returns the raw reply.
    @discardableResult
    public func command(_ words: [String]) throws -> String {
        let socket = try RawSocket(port: port, readTimeout: 30)
        // QUIT closes the connection after the reply, which marks where the reply ends.
        guard socket.send(RESPClient.encoded(commands: [words, ["QUIT"]])) else {
            throw Failure(description: "the connection to \(port) broke")
        }
        let said = String(decoding: socket.receiveAll(), as: UTF8.self)
        return said.hasSuffix("+OK\r\n") ? String(said.dropLast(5)) : said
    }
}
