import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// Nobody gets a changed default without having chosen it.
    @Suite struct UpgradeGuardTests {
        private static let tokens = "[auth]\ntoken_secret = \"a secret for the tokens of the tests only\""
        private static let line = #"default_access = "allow""#

        /// The content of every file below a directory.
        private static func files(in directory: String) throws -> [String: Data] {
            var files: [String: Data] = [:]
            for path in try FileManager.default.subpathsOfDirectory(atPath: directory) {
                files[path] = (try? Data(contentsOf: URL(filePath: "\(directory)/\(path)"))) ?? Data()
            }
            return files
        }

        @Test("with data of an earlier release, every command names the line once, and the data stay untouched")
        func earlierData() async throws {
            var options = ProcessCluster.Options()
            options.partitions = 2
            options.sections = Self.tokens
            try await ProcessCluster.run(options) { cluster in
                let data = cluster.directory + "/data"
                try FileManager.default.createDirectory(atPath: data, withIntermediateDirectories: true)
                let archive = Checkout.root + "/Tests/Server/ClusterTests/Releases/0.5.0.tar.gz"
                try #require(try runProgram("/bin/tar", ["xzf", archive, "-C", data]).status == 0)
                let before = try Self.files(in: data)
                let file = ["--config", cluster.configurationPath]
                for command in [["serve", "--node", "n1"], ["cluster"], ["config", "check"]] {
                    let result = try await Executable.run(command + file)
                    #expect(result.exit == .code(78))
                    #expect(result.lines.count { $0.contains(Self.line) } == 1, "\(result.lines)")
                }
                #expect(try Self.files(in: data) == before)
                let chosen = ["VENCEJO_AUTH_DEFAULT_ACCESS": "closed"]
                #expect(try await Executable.run(["config", "check"] + file, environment: chosen).exit == .code(0))
            }
        }

        @Test("a copy of an earlier release's backup needs the choice too")
        func earlierBackup() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.partitions = 2
            options.sections = Self.tokens
            try await ProcessCluster.run(options) { cluster in
                let backups = Checkout.root + "/Tests/Server/ClusterTests/Releases/0.6.0-backups"
                let restore = ["restore", "--node", "n1", "--as-copy", backups + "/test-20270109T141136Z.backup"]
                try await cluster.fail(restore, saying: Self.line)
                let chosen = try await cluster.command(restore, ["VENCEJO_AUTH_DEFAULT_ACCESS": "closed"])
                #expect(chosen.exit == .code(0), "\(chosen.text)")
            }
        }

        @Test("a node that this release started first restarts without a choice, even below the newest level")
        func ownData() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.sections = Self.tokens
            options.environment = ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "6"]
            try await ProcessCluster.run(options) { cluster in
                let checked = try await Executable.run(["config", "check", "--config", cluster.configurationPath])
                #expect(checked.exit == .code(0) && checked.lines.contains { $0.contains(Self.line) })
                for _ in 0..<2 {
                    try await cluster.startAndAwaitReady()
                    await cluster.kill(0)
                }
            }
        }

        @Test("a node in Redis mode, which cannot tell whether it has run before, always asks")
        func redisMode() async throws {
            let environment = [
                "VENCEJO_NODE_ID": "n1", "VENCEJO_CLUSTER_BACKPLANE": "redis", "VENCEJO_AUTH_TOKEN_SECRET": "s",
            ]
            let result = try await Executable.run(
                ["config", "check", "--config", "/dev/null"],
                environment: environment
            )
            #expect(result.exit == .code(78))
            #expect(result.lines.contains { $0.contains("VENCEJO_AUTH_DEFAULT_ACCESS=allow") }, "\(result.lines)")
        }

        @Test("Compose's secrets.sh chooses for a new installation, and leaves the choices of an older one open")
        func compose() async throws {
            let script = try String(contentsOfFile: Checkout.root + "/deploy/compose/secrets.sh", encoding: .utf8)
            for isNew in [true, false] {
                let folder = try TemporaryDirectory()
                let variables = try folder.write(isNew ? "" : "API_KEY=earlier\n", to: ".env")
                let result = try await Executable.run("/bin/sh", [try folder.write(script, to: "secrets.sh")])
                #expect(result.exit == .code(isNew ? 0 : 1))
                let written = try String(contentsOfFile: variables, encoding: .utf8)
                for choice in ["DEFAULT_ACCESS=closed", "STORE_REDIS_PUBLISHES=false", "HOOK_KEY="] {
                    #expect(written.contains(choice) == isNew)
                    #expect(result.lines.contains { $0.contains(choice) } != isNew)
                }
                withExtendedLifetime(folder) {}
            }
        }

        @Test(
            "a rolling upgrade from 0.6.0 refuses no client, and keeps storing what was stored",
            .thorough,
            .enabled(if: Python.has("jwt, redis, websockets"), "needs Python clients"),
            .enabled(if: !ReleaseTests.previous.isEmpty, "VENCEJO_PREVIOUS names no binary"),
            arguments: ["init", "chart", "newcomer"]
        )
        func rollingUpgrade(files: String) async throws {
            let result = try await Executable.run(
                Python.executable,
                [Python.runner, "Upgrades/changed_defaults.py", try Executable.vencejo(), files],
                environment: Executable.environment(["VENCEJO_PREVIOUS": ReleaseTests.previous.joined(separator: ":")]),
                within: 900
            )
            #expect(result.exit == .code(0), "\(result.lines.suffix(60).joined(separator: "\n"))")
        }
    }
}
