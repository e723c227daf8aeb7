import Checkout
import Effort
import Foundation
import Testing

@testable import vencejo

extension RealProcesses {
    /// What `.ci/package` makes, used without the checkout.
    @Suite struct PackageTests {
        private static let hasTools = ["strip", "readelf", "tar"].allSatisfy { installed($0) != nil }

        @Test(
            "a tarball and a Debian package have a program that runs a cluster, and what it takes to install it",
            .thorough,
            .enabled(if: hasTools, "needs strip, readelf and tar"),
            .timeLimit(.minutes(3))
        )
        func packages() async throws {
            try await ProcessCluster.run { cluster in
                let packages = cluster.directory + "/packages"
                let made = try await Executable.run(
                    Checkout.root + "/.ci/package",
                    ["--program", try Executable.vencejo(), packages],
                    // xz would take a minute for a debug build.
                    environment: Executable.environment(["DPKG_DEB_COMPRESSOR_TYPE": "none"]),
                    within: 120
                )
                #expect(made.exit == .code(0), "\(made.lines)")
                let tarball = try #require(made.lines.first { $0.hasSuffix(".tar.gz") })
                try await Self.unpack("/usr/bin/tar", ["-xzf", tarball, "-C", packages])
                let folder = String(tarball.dropLast(".tar.gz".count))
                try await Self.tryOut(folder + "/vencejo", cluster.configurationPath)
                let unit = try String(contentsOfFile: folder + "/vencejo@.service", encoding: .utf8)
                #expect(unit.hasPrefix("[Unit]\n") && unit.contains("\nExecStart=/usr/local/bin/vencejo serve "))

                guard let dpkg = installed("dpkg-deb") else { return }
                let package = try #require(made.lines.first { $0.hasSuffix(".deb") })
                let root = packages + "/root"
                try await Self.unpack(dpkg, ["--extract", package, root])
                let check = try await Executable.run(
                    root + "/usr/bin/vencejo",
                    ["config", "check", "--config", root + "/etc/vencejo/cluster.toml"]
                )
                #expect(check.exit == .code(0), "\(check.lines)")
                let installedUnit = root + "/usr/lib/systemd/system/vencejo@.service"
                #expect(try String(contentsOfFile: installedUnit, encoding: .utf8).contains("=/usr/bin/vencejo serve "))
                let depends = try await Executable.run(dpkg, ["--field", package, "Depends"]).lines.joined()
                for library in ["libc6 (>= ", "liblz4-1", "libssl3"] {
                    #expect(depends.contains(library), "\(depends)")
                }
            }
        }

        private static func unpack(_ program: String, _ arguments: [String]) async throws {
            let result = try await Executable.run(program, arguments)
            #expect(result.exit == .code(0), "\(result.lines)")
        }

        /// Runs a cluster by the program, and publishes to it.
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
