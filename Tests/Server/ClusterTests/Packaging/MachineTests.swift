import Foundation
import TestKit
import Testing

extension RealProcesses {
    @Suite(.enabled(if: Namespaces.areMissing == nil && Python.has("socket"), "needs network namespaces and Python"))
    struct MachineTests {
        private static let hasTools =
            ["dpkg", "strip", "readelf", "curl"].allSatisfy { installed($0) != nil }
            && [("haproxy", "/usr/sbin/haproxy"), ("prometheus", "/usr/bin/prometheus")].allSatisfy { package, path in
                [path, "\(Checkout.root)/.build/\(package)\(path)"].contains(
                    where: FileManager.default.isExecutableFile
                )
            }

        private func run(_ name: String, _ options: String...) async throws {
            let script = [Python.executable, Python.runner, "Machines/\(name)", try Executable.vencejo()]
            let arguments = ["--net", "--mount"] + script + options
            let result = try await Executable.run("/usr/bin/unshare", arguments, within: 900)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test("the doctor finds each fault that is planted on or between two machines", .thorough)
        func faults() async throws { try await run("doctor_faults.py") }

        @Test("with one blocked link all rooms work everywhere, drain warns, and the alert fires and clears", .thorough)
        func blockedLink() async throws { try await run("network_faults.py", "link") }

        @Test("a blocked link is also routed around with mesh TLS", .thorough)
        func blockedLinkWithTLS() async throws { try await run("network_faults.py", "link-tls") }

        @Test("a cut-off node asks its subscriber to reconnect, which then misses nothing elsewhere", .thorough)
        func cutOffNode() async throws { try await run("network_faults.py", "cut-off") }

        @Test("a lossy node has no leaderships until it is well again", .thorough)
        func lossyNode() async throws { try await run("network_faults.py", "lossy") }

        @Test("links through an MTU black hole stay down, and the reason says so", .thorough)
        func blackHole() async throws { try await run("network_faults.py", "mtu") }

        @Test(
            "the production guide's commands give three machines with TLS, a balancer, Prometheus and backups",
            .thorough,
            .enabled(if: hasTools, "needs dpkg, binutils, curl, HAProxy and Prometheus")
        )
        func guide() async throws { try await run("production_guide.py") }
    }
}
