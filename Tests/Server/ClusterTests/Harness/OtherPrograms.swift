import Foundation
import TestKit

@testable import vencejo

/// A Python with third-party clients. See `scripts/test` for what it installs, and where.
enum Python {
    static let executable =
        ProcessInfo.processInfo.environment["VENCEJO_PYTHON"] ?? Checkout.root + "/.build/venv/bin/python"

    /// Whether Python is installed and has the named modules. Importing them would take up to a second.
    static func has(_ modules: String) -> Bool {
        let check = "import importlib.util, sys; sys.exit(not all(map(importlib.util.find_spec, sys.argv[1:])))"
        return succeeds(executable, ["-c", check] + modules.components(separatedBy: ", "))
    }

    static let hasRedis = has("redis")

    /// Starts a program of the package in `Tests/Python`. Its first argument is a name such as `Redis/moves.py`.
    static let runner = Checkout.root + "/Tests/Python/run.py"

    /// A script in a folder of `Tests/Python`. A name without a folder is one of the older scripts in `Clients`.
    static func script(_ name: String) -> String {
        Checkout.root + (name.contains("/") ? "/Tests/Python/" : "/Tests/Server/ClusterTests/Clients/") + name
    }

    /// The arguments with which Python starts one of the scripts.
    private static func invocation(of name: String) -> [String] {
        name.contains("/") ? [runner, name] : [script(name)]
    }

    /// Runs one of the scripts to completion.
    static func run(_ script: String, _ arguments: [String], within seconds: Double = 120) async throws
        -> (exit: ChildProcess.Exit, lines: [String])
    {
        // Without this, the scripts would skip what needs centrifuge-js.
        let sdk = ProcessInfo.processInfo.environment.filter { $0.key == "VENCEJO_CENTRIFUGE_JS" }
        return try await Executable.run(
            executable,
            invocation(of: script) + arguments,
            environment: Executable.environment(sdk),
            within: seconds
        )
    }

    /// Starts one of the scripts; it is killed when `body` returns.
    static func with<Result>(
        _ script: String,
        _ arguments: [String],
        environment: [String: String] = [:],
        _ body: (ChildProcess, Lines) async throws -> Result
    ) async throws -> Result {
        let lines = Lines()
        let child = try ChildProcess.start(
            executable,
            invocation(of: script) + arguments,
            environment: Executable.environment(environment)
        ) { lines.append($0) }
        defer { child.signal(SIGKILL) }
        return try await body(child, lines)
    }
}

/// The path of a system program, or nil if it is not installed.
func installed(_ name: String) -> String? {
    ["/usr/bin/", "/usr/local/bin/"].map { $0 + name }.first { FileManager.default.isExecutableFile(atPath: $0) }
}

/// The system's nginx, or the one that `scripts/test` has unpacked.
let nginx = ["/usr/sbin/nginx", Checkout.root + "/.build/nginx/usr/sbin/nginx"].first { succeeds($0, ["-v"]) }

/// Whether a program is installed and exits successfully.
func succeeds(_ executable: String, _ arguments: [String]) -> Bool {
    FileManager.default.isExecutableFile(atPath: executable) && (try? runProgram(executable, arguments))?.status == 0
}

/// Options for a cluster with Redis listeners.
func redisClients(keyPartitions: Int = 1, sections: String = "") -> ProcessCluster.Options {
    var options = ProcessCluster.Options()
    options.hasRedisClients = true
    options.keyPartitions = keyPartitions
    options.sections = sections
    return options
}
