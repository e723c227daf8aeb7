import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// The output of `scripts/package`, used without the checkout.
    @Suite struct PackageTests {
        private static let hasTools = ["strip", "readelf", "tar"].allSatisfy { installed($0) != nil }

        @Test(
            "the tarball and the Debian package contain working programs and the files to install them",
            .thorough,
            .enabled(if: hasTools, "needs strip, readelf and tar"),
            .timeLimit(.minutes(3))
        )
        func packages() async throws {
            try await ProcessCluster.run { cluster in
                let packages = cluster.directory + "/packages"
                let made = try await Executable.run(
                    Checkout.root + "/scripts/package",
                    ["--program", try Executable.vencejo(), packages],
                    // xz would take a minute for a debug build.
                    environment: Executable.environment(["DPKG_DEB_COMPRESSOR_TYPE": "none"]),
                    within: 120
                )
                #expect(made.exit == .code(0), "\(made.lines)")
                let tarball = try #require(made.lines.first { $0.hasSuffix(".tar.gz") })
                try await Self.run("/usr/bin/tar", ["-xzf", tarball, "-C", packages])
                let folder = String(tarball.dropLast(".tar.gz".count))
                try await Self.tryOut(folder + "/vencejo", cluster.configurationPath)
                try await Self.compare(with: folder + "/bench", in: packages)
                let files = try FileManager.default.contentsOfDirectory(atPath: folder)
                #expect(files.filter { $0.hasPrefix("cluster.toml") } == ["cluster.toml.sample"])
                #expect(files.contains("examples"))
                let unit = try String(contentsOfFile: folder + "/vencejo@.service", encoding: .utf8)
                #expect(unit.hasPrefix("[Unit]\n") && unit.contains("\nExecStart=/usr/local/bin/vencejo serve "))

                guard let dpkg = installed("dpkg-deb") else { return }
                let package = try #require(made.lines.first { $0.hasSuffix(".deb") })
                let root = packages + "/root"
                try await Self.run(dpkg, ["--extract", package, root])
                let check = try await Executable.run(
                    root + "/usr/bin/vencejo",
                    ["config", "check", "--config", root + "/usr/share/vencejo/cluster.toml"]
                )
                #expect(check.exit == .code(0), "\(check.lines)")
                try await Self.compare(with: root + "/usr/bin/vencejo-bench", in: packages)
                let installedUnit = root + "/usr/lib/systemd/system/vencejo@.service"
                #expect(try String(contentsOfFile: installedUnit, encoding: .utf8).contains("=/usr/bin/vencejo serve "))
                let depends = try await Executable.run(dpkg, ["--field", package, "Depends"]).lines.joined()
                for library in ["libc6 (>= ", "libcurl4", "liblz4-1", "libssl3"] {
                    #expect(depends.contains(library), "\(depends)")
                }
                try await Self.checkConfigurationSurvives(installing: package, in: packages)
            }
        }

        /// Installs the package into a scratch root: fresh, and over a release that had the full example as a conffile.
        private static func checkConfigurationSurvives(installing package: String, in directory: String) async throws {
            func write(_ text: String, to path: String) throws {
                let file = URL(filePath: directory + path)
                let folder = file.deletingLastPathComponent()
                try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
                try text.write(to: file, atomically: true, encoding: .utf8)
            }
            let (root, path) = (directory + "/system", "/etc/vencejo/cluster.toml")
            func configuration() -> String? { try? String(contentsOfFile: root + path, encoding: .utf8) }
            // Nobody answers a prompt, so one would fail the test.
            func dpkg(_ arguments: String...) async throws {
                let options = [
                    "--root", root, "--log=/dev/null", "--force-script-chrootless,not-root,depends,bad-path",
                ]
                try await run("/usr/bin/dpkg", options + arguments)
            }
            let example = try Checkout.text("docs/examples/cluster.toml")
            try write(example, to: "/old" + path)
            try write(path + "\n", to: "/old/DEBIAN/conffiles")
            try write("Package: vencejo\nVersion: 0.3.0\nArchitecture: all\n", to: "/old/DEBIAN/control")
            try await run("/usr/bin/dpkg-deb", ["--nocheck", "--build", directory + "/old", directory + "/old.deb"])
            try write("", to: "/system/var/lib/dpkg/status")
            try write("vencejo:x:999:999:::\n", to: "/system/etc/passwd")

            for text in [example, example + "# edited\n"] {
                try await dpkg("--install", directory + "/old.deb")
                try write(text, to: "/system" + path)
                try await dpkg("--install", package)
                #expect(configuration() == text)
                try await dpkg("--purge", "vencejo")
            }
            try await dpkg("--install", package)
            #expect(try configuration() == Checkout.text("cluster.toml"))
            try await dpkg("--purge", "vencejo")
            #expect(configuration() == nil)
        }

        private static func run(_ program: String, _ arguments: [String]) async throws {
            let result = try await Executable.run(program, arguments)
            #expect(result.exit == .code(0), "\(result.lines)")
        }

        /// Without `--vencejo`, so that `bench` has to find the program beside it.
        private static func compare(with bench: String, in directory: String) async throws {
            let options = "compare --workloads latency --rounds 1 --seconds 0.1 --no-redis --html"
            let result = try await Executable.run(
                bench,
                options.components(separatedBy: " ") + [directory + "/compare.html"],
                within: 60
            )
            #expect(result.exit == .code(0) && result.lines.contains { $0.contains("median") }, "\(result.lines)")
        }

        /// Runs a cluster with the program, and publishes to it.
        private static func tryOut(_ program: String, _ configuration: String) async throws {
            let lines = Lines()
            let running = try ChildProcess.start(
                program,
                ["cluster", "--config", configuration, "--fresh"],
                environment: Executable.environment()
            ) { lines.append($0) }
            defer { running.signal(SIGKILL) }
            let publish = ["publish", "lobby", "hello", "--config", configuration]
            let isAcknowledged = try await eventually(within: 60) {
                try await Executable.run(program, publish).exit == .code(0)
            }
            #expect(isAcknowledged, "\(lines.all.suffix(10))")
            running.signal(SIGTERM)
            #expect(try await eventually(within: 60) { running.exit != nil })
        }
    }
}
