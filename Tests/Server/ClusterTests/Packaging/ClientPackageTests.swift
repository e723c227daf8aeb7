import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// `VencejoClient` as a dependency of another package.
    @Suite struct ClientPackageTests {
        /// The app's own modules. This package has targets that its sources import by these names.
        private static let modules = ["Assets", "Channels", "HTTP", "JSON"]

        private static let manifest = """
            // swift-tools-version: 6.1
            import PackageDescription

            let package = Package(
                name: "greeter",
                dependencies: [.package(url: "file://DIRECTORY/vencejo", from: "1.0.0")],
                targets: [
                    .target(name: "Assets"), .target(name: "Channels"), .target(name: "HTTP"), .target(name: "JSON"),
                    .executableTarget(
                        name: "greeter",
                        dependencies: [
                            "Assets", "Channels", "HTTP", "JSON", .product(name: "VencejoClient", package: "vencejo"),
                        ]
                    ),
                ]
            )
            """

        /// Publishes, and prints what it gets.
        private static let program = """
            import Assets
            import Channels
            import HTTP
            import JSON
            import VencejoClient

            @main struct Greeter {
                static func main() async throws {
                    print(Assets.name, Channels.name, HTTP.name, JSON.name)
                    let client = try await VencejoClient.connect([CommandLine.arguments[1]])
                    try await client.publish("greetings", Array(#"{"hello":"world"}"#.utf8), idempotencyKey: "once")
                    try await client.publish("greetings", Array(#"{"hello":"world"}"#.utf8), idempotencyKey: "once")
                    for await event in client.subscribe("greetings", SubscriptionOptions(start: .beginning)) {
                        guard case .message(let message) = event else { continue }
                        print(message.offset, String(decoding: message.data, as: UTF8.self))
                        break
                    }
                    await client.close()
                }
            }
            """

        private static let swift: String? = ProcessInfo.processInfo.environment["PATH"]?.split(separator: ":")
            .map { "\($0)/swift" }.first { FileManager.default.isExecutableFile(atPath: $0) }

        /// The files of this checkout as the first release of a repository.
        private static let release = #"""
            set -e
            mkdir "$2/vencejo"
            git -C "$1" ls-files -z --cached --others --exclude-standard -- Package.swift Sources bench Tests \
                | tar --create --null --files-from=- --ignore-failed-read --directory="$1" \
                | tar --extract --directory="$2/vencejo"
            cd "$2/vencejo"
            git init --quiet
            git add --all
            git -c user.name=Test -c user.email=test@example.org commit --quiet --message="Release"
            git tag 1.0.0
            """#

        @Test(
            "a package with its own modules JSON and HTTP depends on VencejoClient by git URL, and talks to a cluster",
            .enabled(if: installed("git") != nil && swift != nil, "needs git and swift"),
            .timeLimit(.minutes(20))
        )
        func dependency() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let directory = cluster.directory + "/packages"
                let sources = directory + "/greeter/Sources/greeter"
                try FileManager.default.createDirectory(atPath: sources, withIntermediateDirectories: true)
                let manifest = Self.manifest.replacingOccurrences(of: "DIRECTORY", with: directory)
                try manifest.write(toFile: directory + "/greeter/Package.swift", atomically: true, encoding: .utf8)
                try Self.program.write(toFile: sources + "/Greeter.swift", atomically: true, encoding: .utf8)
                for module in Self.modules {
                    let folder = directory + "/greeter/Sources/" + module
                    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
                    let code = #"public let name = "\#(module)""#
                    try code.write(toFile: folder + "/Name.swift", atomically: true, encoding: .utf8)
                }
                let released = try await Executable.run(
                    "/bin/bash",
                    ["-c", Self.release, "release", Checkout.root, directory],
                    within: 60
                )
                #expect(released.exit == .code(0), "\(released.lines)")
                let greeted = try await Executable.run(
                    try #require(Self.swift),
                    // Debug information takes a third of the time.
                    [
                        "run", "-debug-info-format", "none", "--package-path", directory + "/greeter", "greeter",
                        cluster.nodes[0].url,
                    ],
                    // SwiftPM may need the machine's proxy to fetch dependencies.
                    environment: ProcessInfo.processInfo.environment.filter { !$0.key.hasPrefix("VENCEJO_") },
                    within: 900
                )
                #expect(greeted.exit == .code(0) && greeted.lines.contains(#"1 {"hello":"world"}"#), "\(greeted.lines)")
                #expect(greeted.lines.contains(Self.modules.joined(separator: " ")))
            }
        }
    }
}
