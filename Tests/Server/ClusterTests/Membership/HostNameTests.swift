import TestKit
import Testing

@testable import Node
@testable import vencejo

@Suite struct OwnAddressesTests {
    @Test(
        "a node announces an address that it listens on, and prefers its own interfaces to NAT and loopback",
        arguments: [
            (["127.0.1.1", "198.51.100.9"], "0.0.0.0", "198.51.100.9"),
            (["198.51.100.9", "192.0.2.1"], "0.0.0.0", "192.0.2.1"),
            (["2001:db8::1", "192.0.2.1"], "0.0.0.0", "192.0.2.1"),
            (["fe80::1%eth0", "2001:db8::1", "192.0.2.1"], "::", "2001:db8::1"),
            (["192.0.2.1", "192.0.2.2"], "192.0.2.2", "192.0.2.2"),
        ]
    )
    func choice(_ addresses: [String], _ listening: String, _ best: String) {
        #expect(OwnAddresses.best(of: addresses, listeningOn: listening) { $0 != "198.51.100.9" } == best)
    }
}

extension RealProcesses {
    @Suite(.enabled(if: Namespaces.areMissing == nil && Python.has("socket"), "needs network namespaces and Python"))
    struct HostNameTests {
        private func run(_ scenario: String) async throws {
            let script = [
                Python.executable, Python.runner, "Membership/host_names.py", try Executable.vencejo(), scenario,
            ]
            let result = try await Executable.run("/usr/bin/unshare", ["--net", "--mount"] + script, within: 300)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("a cluster forms despite slow DNS, a dead address and 127.0.1.1, and says why a peer is unreachable")
        func slow() async throws { try await run("slow") }

        @Test("over IPv6, a node waits for its name and announces the address that DNS gives it later", .thorough)
        func moved() async throws { try await run("moved") }
    }
}
