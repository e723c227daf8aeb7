import FoundationEssentials
import Glibc

/// A PostgreSQL server with its default settings, and one connection to it.
final class Postgres {
    /// PostgreSQL refuses to run as root, so root runs it as "nobody".
    private static let nobody: uid_t = 65534
    private let server: ServerProcess
    private let workspace: Workspace
    private var socket = BlockingSocket(descriptor: -1)
    private var input = [UInt8](repeating: 0, count: 65536)

    /// Returns the directory of initdb, which Debian does not put on the PATH.
    static func findPrograms() -> String? {
        let versions = (try? FileManager.default.contentsOfDirectory(atPath: "/usr/lib/postgresql")) ?? []
        let debian = versions.sorted().reversed().map { "/usr/lib/postgresql/\($0)/bin/initdb" }
        return (["initdb"] + debian).lazy.compactMap(findExecutable).first.map { String($0.dropLast("/initdb".count)) }
    }

    init(programs: String, keep: Bool) throws {
        workspace = try Workspace(keep: keep)
        var launcher: [String] = []
        if getuid() == 0 {
            guard let setpriv = findExecutable("setpriv"), chown(workspace.path, Self.nobody, Self.nobody) == 0 else {
                throw BenchError("cannot run PostgreSQL as a user other than root")
            }
            let user = ["--reuid", "\(Self.nobody)", "--regid", "\(Self.nobody)", "--clear-groups"]
            launcher = [setpriv] + user + ["--pdeathsig", "KILL"]
        }
        let (data, port) = ("\(workspace.path)/data", try freePorts(count: 1)[0])
        try SystemTool.run(launcher + ["\(programs)/initdb", "-D", data, "-U", "bench", "-A", "trust", "--no-sync"])
        server = try ServerProcess(
            name: "postgres",
            arguments: launcher + ["\(programs)/postgres", "-D", data, "-h", loopbackHost, "-p", "\(port)", "-k", ""],
            logPath: "\(workspace.path)/postgres.log"
        )
        // The server accepts connections a moment before it accepts logins.
        try server.awaitResult(seconds: 10, every: 100, or: "PostgreSQL did not start") { try? logIn(port: port) }
    }

    deinit {
        shutdown(socket.descriptor, Int32(SHUT_RDWR))
        // A server that is killed leaves its shared memory behind.
        server.signal(SIGQUIT)
        Clock.wait(seconds: 5, every: 10) { !server.isRunning }
    }

    private func logIn(port: UInt16) throws {
        socket = try BlockingSocket(port: port, timeoutMilliseconds: 60_000)
        sendWithoutDelay(socket.descriptor)
        _ = try exchange(type: [], "\0\u{3}\0\0user\0bench\0database\0postgres\0\0")
    }

    /// Returns the first column of the last row, or nil if there is no row.
    @discardableResult
    func query(_ statement: String) throws -> String? { try exchange(type: [UInt8(ascii: "Q")], statement + "\0") }

    /// Sends a message of protocol 3.0, and reads until the server is ready for the next one.
    private func exchange(type: [UInt8], _ body: String) throws -> String? {
        let message = type + withUnsafeBytes(of: UInt32(4 + body.utf8.count).bigEndian, Array.init) + Array(body.utf8)
        guard socket.send(message) else { throw BenchError("cannot send to PostgreSQL: \(lastError())") }
        return try input.withUnsafeMutableBytes { [descriptor = socket.descriptor] input in
            var (start, end) = (0, 0)
            var value: String?
            func number(at offset: Int) -> Int {
                Int(Int32(bigEndian: input.loadUnaligned(fromByteOffset: offset, as: Int32.self)))
            }
            while true {
                while end < start + 5 || end < start + 1 + number(at: start + 1) {
                    let count = recv(descriptor, input.baseAddress! + end, input.count - end, 0)
                    guard count > 0 else { throw BenchError("PostgreSQL's answer is missing or too long") }
                    end += count
                }
                let next = start + 1 + number(at: start + 1)
                switch Unicode.Scalar(input[start]) {
                case "Z": return value
                case "E":
                    throw BenchError(String(decoding: input[(start + 5)..<next].map { max($0, 32) }, as: UTF8.self))
                case "D":
                    value = String(
                        decoding: input[(start + 11)...].prefix(max(0, number(at: start + 7))),
                        as: UTF8.self
                    )
                default: break
                }
                start = next
            }
        }
    }
}
