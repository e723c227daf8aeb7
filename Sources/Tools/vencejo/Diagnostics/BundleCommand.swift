import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import Glibc
import NodeKit

/// `vencejo bundle`.
struct BundleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bundle",
        abstract: "Collect what a support engineer needs into one tar file.",
        discussion: """
            Contains each node's status, health, metrics, events, settings and top rooms. It has no secrets and no \
            payloads, but it does name rooms, users and addresses. Exit code 1 if parts are missing; the file \
            is still written.
            """
    )

    private static let parts = [
        ("status.json", "/status"), ("metrics.txt", "/metrics"), ("settings.json", "/settings"),
        ("events.json", "/events?limit=\(DiagnosticQuery.limitMax)"), ("quotas.json", "/quotas"),
        ("health-ready.json", "/health/ready"), ("health-socket.json", "/health/socket"),
        ("health-redis.json", "/health/redis"), ("rooms-by-size.json", "/rooms?limit=100"),
        ("rooms-by-rate.json", "/rooms?limit=100&sort=rate"),
    ]

    private struct Manifest: Encodable {
        let path: String
        let created: String
        let version = BuildInfo.version
        var files: [String] = []
        /// The reasons, by file or node.
        var missing: [String: String] = [:]
    }

    private typealias Part = (name: String, content: Result<[UInt8], EveryNode.Failure>)

    @Option(name: .shortAndLong, help: "The file to create. Default: vencejo-bundle-<time>.tar.")
    var output: String?

    @Flag(name: .long, help: "Print the bundle's manifest as JSON.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let configuration = try configurationOptions.load()
        let now = WallClock.now()
        let folder = "vencejo-bundle-" + UTCText.of(now).filter { $0 != ":" && $0 != "-" }
        var manifest = Manifest(path: output ?? folder + ".tar", created: UTCText.of(now))
        var archive = TarArchive(seconds: Int(now / 1000))
        for (name, content) in await BundleCommand.collect(configuration) {
            switch content {
            case .success(let bytes):
                archive.add(BundleRedaction.apply(to: bytes), named: name, in: folder)
                manifest.files.append(name)
            case .failure(let failure): manifest.missing[name] = failure.reason
            }
        }
        archive.add(Array(AdminJSON.encode(manifest).utf8), named: "manifest.json", in: folder)
        try BundleCommand.create(manifest.path, archive.bytes)
        Output.line(
            json ? AdminJSON.encode(manifest) : "Wrote \(manifest.path) (\(SizeText.short(archive.bytes.count)))."
        )
        for (name, reason) in manifest.missing.sorted(by: <) { Output.error("vencejo: \(name) is missing: \(reason)") }
        if !manifest.missing.isEmpty { throw ExitCode.failure }
    }

    private static func collect(_ configuration: ClusterConfiguration) async -> [Part] {
        func text(_ name: String, _ lines: [String]) -> Part { (name, .success(lines.flatMap { ($0 + "\n").utf8 })) }
        let nodes = EveryNode(await ClusterAdmin.open(configuration))
        let answers = await nodes.cluster.survey()
        let ofNodes = await nodes.cluster.each { node -> [Part] in
            if let silent = answers.first(where: { $0.node.id == node.id && $0.report == nil }) {
                return [(node.id, .failure(EveryNode.Failure(reason: silent.reason)))]
            }
            var found: [Part] = []
            for (name, target) in parts {
                found.append(("\(node.id)/\(name)", await nodes.body(of: target, at: node.id)))
            }
            return found
        }
        let overview = TextTable.format(ClusterSurvey.rows(answers), right: ClusterSurvey.numberColumns)
        return [text("nodes.txt", overview), text("settings.txt", configuration.lines)] + ofNodes.joined()
    }

    private static func create(_ path: String, _ bytes: [UInt8]) throws {
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        defer { if file >= 0 { close(file) } }
        let written = file < 0 ? -1 : write(file, bytes, bytes.count)
        guard written < bytes.count else { return }
        let reason = String(cString: strerror(written < 0 ? errno : ENOSPC))
        if file >= 0 { unlink(path) }
        Output.error("vencejo: cannot create \(path): \(reason); choose another file with --output")
        throw ExitCode.failure
    }
}
