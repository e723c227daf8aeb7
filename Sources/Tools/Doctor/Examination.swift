import Admin
import AdminClient
import ClusterConfiguration
import CommandKit
import EventLoops
import Glibc
import NodeAccess
import NodeMonitoring
import Primitives

/// Runs all checks of `vencejo doctor` for one node, on its machine.
package struct Examination {
    private let configuration: ClusterConfiguration
    private let own: ClusterConfiguration.Node
    private let names: NameChecks

    /// Without a name, takes the first node whose host is this machine. Returns nil if there is no such node.
    package init?(_ configuration: ClusterConfiguration, node name: String?) async {
        let nodes = configuration.nodes
        let hosts = nodes.flatMap { [$0.host, $0.bind] } + RemoteService.all(in: configuration).map(\.host)
        let names = await NameChecks(resolving: hosts + [configuration.admin.host])
        let local = nodes.first { nodes.count == 1 || names.bindAddress($0.host) != nil }
        guard let own = configuration.node(id: name ?? local?.id ?? "") else { return nil }
        self.configuration = configuration
        self.own = own
        self.names = names
    }

    /// - Parameter wait: how long to wait for the other machines, while answering their probes.
    package func run(wait: Interval) async -> DoctorReport {
        let listeners = configuration.listeners(of: own).filter(configuration.activeListeners.contains)
        // These come first, because they may need root's privileges and the operator's files.
        let ports = PortChecks(listeners)
        let answer = bindAddress == nil ? nil : try? await AdminClient(configuration, own)?.status()
        let status = answer?.node == own.id && answer?.cluster == configuration.cluster.name ? answer : nil
        let account = ServiceAccount(node: own.id, configurationPath: configuration.path)
        let kernel = KernelChecks(configuration: configuration)
        let openFiles = kernel.openFiles(of: status == nil ? nil : ports.adminProcess, account)

        var findings = settings(account)
        findings += names.findings(listeningOn: listeners.map(\.host))
        findings += ports.findings(names, isRunning: status != nil)
        if let answer, status == nil {
            let detail = "node \(answer.node) of the cluster \(answer.cluster) answers on admin_port"
            let fix = "Check --node and cluster.name. If they are right, stop that node or choose other ports"
            findings.append(Check("port", "node")(.failed, detail, fix: fix))
        }
        findings.append(CertificateChecks.server(configuration, host: own.host))
        if configuration.mode == .cluster { findings.append(CertificateChecks.mesh(configuration.mesh)) }
        if configuration.region.isEnabled { findings.append(CertificateChecks.region(configuration.region)) }
        if configuration.mode == .redis {
            findings += RedisChecks(redis: configuration.redis).findings
        } else {
            findings += DiskChecks.findings(configuration, dataDirectory: own.dataDirectory, sandbox: account.sandbox)
        }
        findings += [openFiles] + kernel.sysctls + [KernelChecks.timeService]
        if configuration.mode == .cluster { findings += await peers(status, wait: wait) }
        findings += RemoteService.all(in: configuration).map { $0.finding(names) }
        findings += configuration.webContacts.map {
            Check("network", $0.setting)(.unchecked, "\($0.target) is not called; `vencejo status` shows failures")
        }
        var tables: [[String]: String] = [:]
        findings += configuration.postgresOutboxes.flatMap {
            PostgresChecks(outbox: $0, status: status).findings(tables: &tables)
        }
        return DoctorReport(node: own.id, user: ServiceAccount.currentUser, findings: findings)
    }

    private var bindAddress: String? { names.bindAddress(own.bind.isEmpty ? own.host : own.bind) }

    /// Switches to `account`, and checks the configuration and its files as that user.
    private func settings(_ account: ServiceAccount) -> [Finding] {
        let path = realpath(configuration.path, nil)
        defer { free(path) }
        var findings = account.assume()
        var problems = NodeWarnings.files(configuration)
        if let path, access(path, R_OK) != 0 { problems.append("\(configuration.path): \(ProbeError())") }
        let fix = "Install the file, and let the user \(ServiceAccount.currentUser) read it"
        findings += problems.map { Check("config", "files")(.failed, $0, fix: fix) }
        findings += configuration.warnings.map { Check("config", "settings")(.warning, $0) }
        let count = ProductionReport(configuration).openings.count
        let production = Check("config", "production check")(
            count == 0 ? .ok : .warning,
            "unsafe settings: \(count)",
            fix: "vencejo config check --production"
        )
        return findings + [production]
    }

    private func peers(_ status: StatusReport?, wait: Interval) async -> [Finding] {
        let probes = ProbeProtocol(cluster: configuration.cluster, node: own.id, tls: try? configuration.mesh.makeTLS())
        var responder: ProbeResponder?
        if wait > .zero, let bindAddress {
            // The port checks have reported why this may fail.
            let gossipPort = configuration.gossips ? own.gossipPort : nil
            responder = try? ProbeResponder(
                probes,
                address: bindAddress,
                meshPort: own.meshPort,
                gossipPort: gossipPort
            )
        }
        let results = configuration.nodes.filter { $0.id != own.id }.map { peer in
            let checks = PeerChecks(
                configuration: configuration,
                peer: peer,
                addresses: names.addresses(peer.host),
                probes: probes,
                responder: responder,
                status: status,
                deadline: MonotonicClock.now() + wait
            )
            return Task<[Finding], Never> {
                await withCheckedContinuation { done in BackgroundThread.detach { done.resume(returning: checks.run()) }
                }
            }
        }
        var findings: [Finding] = []
        for result in results { findings += await result.value }
        let unlisted = (status?.nodes.map(\.name) ?? []).filter { configuration.node(id: $0) == nil }
        return findings
            + (results.isEmpty && unlisted.isEmpty ? ["other nodes"] : unlisted).map {
                Check("network", $0)(.unchecked, "not listed in the configuration")
            }
    }
}
