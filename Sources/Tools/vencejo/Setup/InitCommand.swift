import ArgumentParser
import ClusterConfiguration
import CommandKit
import NodeAccess
import Primitives
import Provisioning

/// `vencejo init`.
struct InitCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init",
        abstract: "Write a production configuration, with fresh secrets and certificates, for the given hosts.",
        discussion: """
            Writes a directory for each machine, and contacts none of them. The cluster requires TLS and tokens, and \
            denies access by default. See docs/getting-started/production.md.
            """
    )

    @Argument(help: "The machines, as [NODE=]HOST[/ZONE]. By default, nodes are n1, n2, …, each in its own zone.")
    var hosts: [String]

    @Option(name: .long, help: "A new or empty directory for the files.", completion: .directory)
    var to = "vencejo-cluster"

    @Option(name: .long, help: "The cluster's name.")
    var name = "vencejo"

    @Option(name: .long, help: "A site whose pages may connect, such as https://example.org. Can be repeated.")
    var origin: [String] = []

    @Option(name: .long, help: "The IP address or network of a load balancer. Can be repeated.")
    var proxy: [String] = []

    @Option(name: .long, help: "An additional name or address for all server certificates. Can be repeated.")
    var serverName: [String] = []

    @Option(name: .long, help: "Where the files will be installed on each machine.", completion: .directory)
    var configDir = "/etc/vencejo"

    @Option(name: .long, help: "The parent of each node's data directory.", completion: .directory)
    var dataDir = "/var/lib/vencejo/data"

    @Flag(name: .long, help: "Only issue certificates, from the CAs of an earlier run. Needs hosts as NODE=HOST.")
    var certificatesOnly = false

    func validate() throws {
        if [to, configDir, dataDir].contains("") { throw ValidationError("a directory's name cannot be empty") }
        if configDir.contains(where: "$`".contains) { throw ValidationError("--config-dir cannot contain $ or `") }
        if certificatesOnly, !hosts.flatMap({ $0.split(separator: ",") }).allSatisfy({ $0.contains("=") }) {
            throw ValidationError("--certificates-only needs each node's name, as in n2=10.0.0.2")
        }
        do { _ = try Machine.parse(hosts) } catch { throw ValidationError("\(error)") }
    }

    func run() async throws {
        var plan = ClusterPlan(try Machine.parse(hosts))
        plan.name = name
        plan.origins = origin
        plan.proxies = proxy
        plan.serverNames = serverName
        plan.configurationDirectory = configDir
        plan.dataDirectory = dataDir
        if certificatesOnly {
            try ClusterFiles.issueCertificates(plan, in: to)
            return list(plan, "new certificates")
        }
        let configuration: ClusterConfiguration
        do {
            configuration = try ClusterFiles.create(plan, in: to)
        } catch let error as ConfigurationError {
            throw ValidationError("these arguments give an invalid configuration, so nothing was written:\n\(error)")
        }
        list(plan, "configuration, secrets and certificates")
        var warnings = configuration.warnings
        warnings += ProductionReport(configuration).openings.map { "\($0.key): \($0.advice)" }
        if origin.isEmpty { warnings.append("without --origin, no web page can connect until you set auth.origins") }
        for warning in warnings { Output.line("warning: \(warning)") }
        // Commands find the files by themselves only in the usual place.
        let loading = "  set -a; . \(configDir)/secrets.env; . \(configDir)/commands.env; set +a\n"
        let preparation = "\(configDir)/cluster.toml" == Installation.configuration ? "" : loading
        Output.line(
            """
            Keep \(to) safe: it has the CAs' keys, and the key that decrypts backups.

            Copy each node's directory to its machine, and run there as root:
              install -g vencejo -m 640 NODE/* \(configDir)/
            \(preparation)  vencejo doctor --wait 2m
              systemctl enable --now vencejo@NODE
            """
        )
        if plan.machines.count > 1 { listRedisAddresses(configuration) }
    }

    private func listRedisAddresses(_ configuration: ClusterConfiguration) {
        let sentinels = configuration.nodes.map { hostAndPort($0.host, $0.sentinelPort) }.joined(separator: ",")
        Output.line(
            """

            Give Redis clients an address that survives a node. Their password is VENCEJO_RESP_PASSWORD in secrets.env.
              One URL    rediss://default:PASSWORD@HOST:6379, from the HAProxy sample with REDIS_BIND set
                         (HOST is a name in HAProxy's certificate, not its IP address)
              Sentinels  \(sentinels) (master \(configuration.resp.sentinelMaster), TLS with server-ca.crt)
            See docs/redis/connecting.md.
            """
        )
    }

    private func list(_ plan: ClusterPlan, _ contents: String) {
        let rows = plan.machines.map { ["\(to)/\($0.node)", "\(contents) for \($0.host)"] }
        for line in TextTable.format(rows) { Output.line(line) }
        Output.line("The certificates expire in \(ClusterFiles.certificateDays) days.")
    }
}
