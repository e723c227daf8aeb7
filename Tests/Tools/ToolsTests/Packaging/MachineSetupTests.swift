import ClusterConfiguration
import Foundation
import Node
import NodeAccess
import Primitives
import Provisioning
import TestKit
import Testing

@testable import Doctor

@Suite struct MachineSetupTests {
    @Test(
        "init rejects machines that it could not certify or tell apart",
        arguments: [
            "", "a,A", "n2=a,b", "a:8000", "root@a", "https://a", "..=a", "ca=a", "a/", "0.0.0.0", "[::1]",
            "a,a.", "fd00::1,fd00:0::1", "0::0", "fe80::1%eth0", "*.a", "localhost,b",
        ]
    )
    func badMachines(_ argument: String) {
        #expect(throws: ProvisioningError.self) { try Machine.parse([argument]) }
    }

    @Test("init writes private files that pass the production check, and never replaces them")
    func files() throws {
        let directory = NSTemporaryDirectory() + "/vencejo-init-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var plan = ClusterPlan(try Machine.parse(["192.0.2.1", "b=b.example/east", "2001:db8::3"]))
        plan.configurationDirectory = directory + "/b"
        var configuration = try ClusterFiles.create(plan, in: directory)
        #expect(configuration.nodes.map(\.zone) == ["n1", "east", "n3"])
        #expect(configuration.nodes.map(\.sentinelPort) == [26379, 26379, 26379])
        #expect(configuration.admin.host == "::", "one machine has an IPv6 address")
        let report = ProductionReport(configuration)
        #expect(report.openings + report.recommendations == [])
        let mode = try FileManager.default.attributesOfItem(atPath: directory + "/b/secrets.env")[.posixPermissions]
        #expect((mode as? NSNumber)?.intValue == 0o600)
        #expect(throws: ProvisioningError.self) { try ClusterFiles.create(plan, in: directory) }

        #expect(CertificateChecks.mesh(configuration.mesh).status == .ok)
        let daysLeft = String(CertificateChecks.mesh(configuration.mesh).detail.suffix(4))
        #expect(daysLeft == " 729" || daysLeft == " 730")
        configuration.mesh.tlsAuthorities = directory + "/b/server-ca.crt"
        #expect(CertificateChecks.mesh(configuration.mesh).status == .failed)
        configuration.admin.needsTLS = false
        #expect(CertificateChecks.server(configuration, host: "b.example").status == .warning, "its CA is private")
    }

    @Test("the doctor fails a certificate for another host if the admin port needs TLS")
    func foreignCertificateFailsWithAdminTLS() throws {
        let directory = NSTemporaryDirectory() + "/vencejo-init-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var plan = ClusterPlan(try Machine.parse(["192.0.2.1", "b=b.example/east", "2001:db8::3"]))
        plan.configurationDirectory = directory + "/b"
        var configuration = try ClusterFiles.create(plan, in: directory)
        configuration.admin.needsTLS = true
        let finding = CertificateChecks.server(configuration, host: "other.example")
        #expect(finding.status == .failed)
        #expect(finding.detail.hasPrefix("not valid for other.example"))
    }

    @Test(
        "the doctor knows where a systemd unit may write",
        arguments: [
            ("/var/lib/v/data", ""), ("/disk/n1/data", ""), ("/disk/n10", "ReadWritePaths=/disk/n10"),
            ("/reset", "ReadWritePaths=/reset"), ("/root/v", "ProtectHome=read-only"),
        ]
    )
    func sandbox(directory: String, missing: String) {
        let unit = [
            ["ProtectSystem", "strict"], ["ProtectHome", "yes"], ["StateDirectory", "v"], ["ReadWritePaths", "/reset"],
            ["ReadWritePaths"], ["ReadWritePaths", "/root/v", "-/disk/%i/"],
        ]
        let found = [unit, []].map { UnitSandbox($0, node: "n1").missingSetting(for: directory) ?? "" }
        #expect(found == [missing, ""])
    }

    @Test("the doctor grades measurements, and does not approve of what it could not measure")
    func grades() {
        func kernel(_ values: [UInt64]) -> Finding {
            KernelChecks(configuration: ClusterConfiguration()) { _ in values }.sysctls[0]
        }
        let cases: [(Finding, Finding.Status)] = [
            (kernel([4096]), .ok), (kernel([4095]), .warning), (kernel([]), .unchecked),
            (DiskChecks.syncs([1, 90, 2].map(Interval.milliseconds)), .ok),
            (DiskChecks.syncs([1, 300, 2].map(Interval.milliseconds)), .warning),
            (DiskChecks.syncs([150, 1, 200].map(Interval.milliseconds)), .failed),
            (DiskChecks.fileSystem("xfs", "/"), .ok), (DiskChecks.fileSystem("fuse.s3fs", "/"), .warning),
            (DiskChecks.fileSystem("tmpfs", "/"), .failed), (DiskChecks.fileSystem(nil, "/"), .unchecked),
            (PeerChecks.clock(of: "n2", lead: 20), .ok), (PeerChecks.clock(of: "n2", lead: 300), .warning),
            (PeerChecks.clock(of: "n2", lead: .min), .failed),
            (PeerChecks.clock(of: "n2", lead: 900, error: 800), .unchecked),
        ]
        for (finding, status) in cases { #expect(finding.status == status, "\(finding)") }
        let times: [[UInt64]] = [[10, 10, 250], [11], [1, 1, 251], [100], [101]]
        let syncs = times.map { DiskChecks.syncs($0.map(Interval.milliseconds)).status }
        #expect(syncs == [.ok, .warning, .warning, .warning, .failed])
        let leads: [(Int64, UInt64)] = [(249, 249), (250, 0), (-999, 0), (-1001, 1), (0, 250)]
        let clocks = leads.map { PeerChecks.clock(of: "n2", lead: $0.0, error: $0.1).status }
        #expect(clocks == [.ok, .warning, .warning, .failed, .unchecked])
        let systems = ["overlay", "nfs4", "ramfs"].map { DiskChecks.fileSystem($0, "/").status }
        #expect(systems == [.warning, .warning, .failed])
        let detail: String = DiskChecks.syncs([.milliseconds(9), .milliseconds(1), .microseconds(1250)]).detail
        #expect(detail == "median 1.25 ms, slowest 9.0 ms of 3 syncs")
        let capped = KernelChecks(configuration: ClusterConfiguration()) { _ in [100] }
        let files = capped.openFiles(of: "self", ServiceAccount(node: "n1", configurationPath: "/none"))
        #expect(files.detail == "100 for the running node", "fs.nr_open is the lower limit")
    }
}
