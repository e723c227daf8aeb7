import BackupFormat
import Foundation
import Primitives
import SystemOpenSSL
import Testing

@testable import Backup
@testable import vencejo

/// Damages and alters backups, and the files that they are taken from.
enum BackupFiles {
    /// The paths below `folder` that end in `suffix`, sorted.
    static func list(_ folder: String, _ suffix: String = "") -> [String] {
        let names = (try? FileManager.default.subpathsOfDirectory(atPath: folder)) ?? []
        return names.filter { $0.hasSuffix(suffix) }.sorted().map { "\(folder)/\($0)" }
    }

    /// Flips a bit in place. `number` is reduced to the size of the file, which may be gone.
    static func flip(bit number: UInt64, in path: String) throws {
        guard let file = FileHandle(forUpdatingAtPath: path) else { return }
        let offset = number / 8 % (try file.seekToEnd())
        try file.seek(toOffset: offset)
        let byte = try #require(try file.read(upToCount: 1)?.first)
        try file.seek(toOffset: offset)
        try file.write(contentsOf: [byte ^ 1 << UInt8(number % 8)])
        try file.close()
    }

    /// Rewrites a backup, with checksums and digests that match the changes.
    static func rewrite(
        _ path: String,
        header change: (inout BackupHeader) -> Void = { _ in },
        data damage: (inout [UInt8]) -> Void = { _ in }
    ) throws {
        var (writer, stream, current) = (BackupWriter(), [UInt8](), LogFile?.none)
        let digest = try SHA256()
        try BackupKeys().read(path, "check") { piece in
            if case .data = piece {
            } else if let file = current.take() {
                writer.endFile(file, digest: try digest.finish())
            }
            switch piece {
            case .header(var header):
                change(&header)
                stream += writer.header(header)
            case .group(let content): stream += writer.group(content)
            case .file(let file):
                current = file
                stream += writer.file(file)
            case .data(var bytes):
                damage(&bytes)
                try digest.add(bytes)
                stream += writer.data(bytes)
            case .manifest: stream += writer.end()
            }
        }
        try Data(stream).write(to: URL(fileURLWithPath: path))
    }
}

extension ProcessCluster {
    /// Runs `body` with one node that is ready, and an empty directory. `sections` continues `[log]`.
    static func runForBackups(_ sections: String = "", _ body: (ProcessCluster, _ folder: String) async throws -> Void)
        async throws
    {
        var options = redisClients(sections: sections)
        (options.nodes, options.partitions) = (1, 2)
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
