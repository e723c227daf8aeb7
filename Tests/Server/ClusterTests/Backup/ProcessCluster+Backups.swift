import Foundation
import Testing

@testable import vencejo

extension ProcessCluster {
    /// Runs `body` with one node that is ready, and an empty directory. `sections` continues `[log]`.
    static func runForBackups(_ sections: String = "", _ body: (ProcessCluster, _ folder: String) async throws -> Void)
        async throws
    {
        var options = redisClients(sections: sections)
        options.nodes = 1
        options.partitions = 2
        options.environment = ["VENCEJO_AUTH_API_KEY": "backend"]
        try await run(options) { try await body($0, try await $0.startForBackups()) }
    }

    /// Starts all nodes, and returns a directory for backups.
    func startForBackups() async throws -> String {
        try await startAndAwaitReady()
        try await awaitNewestLevel()
        try FileManager.default.createDirectory(atPath: directory + "/backups", withIntermediateDirectories: true)
        return directory + "/backups"
    }

    /// Replaces the first node by one that is restored with these arguments.
    func restoreFirstNode(_ arguments: [String]) async throws {
        await kill(0)
        try FileManager.default.removeItem(atPath: nodes[0].data)
        try await succeed(["restore", "--node", "n1"] + arguments)
        try start(0)
        try await awaitReady([0])
    }

    /// Returns the command's output.
    @discardableResult
    func succeed(_ arguments: [String], at place: SourceLocation = #_sourceLocation) async throws -> String {
        let result = try await command(arguments)
        try #require(result.exit == .code(0), "\(result)", sourceLocation: place)
        return result.text
    }

    func fail(_ arguments: [String], saying text: String, at place: SourceLocation = #_sourceLocation) async throws {
        let result = try await command(arguments)
        #expect(result.exit == .code(1) && result.text.contains(text), "\(result)", sourceLocation: place)
    }

    /// The environment of a command whose configuration names no admin ports.
    func withoutAdminPorts(except open: Int? = nil) throws -> [String: String] {
        var closed = nodes
        for index in closed.indices where index != open { closed[index].admin = 0 }
        let path = directory + "/remote.toml"
        try toml(nodes: closed).write(toFile: path, atomically: true, encoding: .utf8)
        return ["VENCEJO_CONFIG": path]
    }

    /// Runs the program with this cluster's configuration.
    func command(_ arguments: [String], _ environment: [String: String] = [:]) async throws
        -> (exit: ChildProcess.Exit, text: String)
    {
        let named = environment.merging(["VENCEJO_CONFIG": configurationPath]) { given, _ in given }
        let result = try await Executable.run(arguments, environment: named, within: 120)
        return (result.exit, result.lines.joined(separator: "\n"))
    }
}
