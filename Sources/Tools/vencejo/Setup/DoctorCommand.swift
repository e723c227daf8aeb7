import Admin
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Doctor
import Primitives

/// `vencejo doctor`.
struct DoctorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Check this machine's disk, network, clock, names, ports, certificates and kernel limits.",
        discussion: """
            Run it on each machine, before its node starts or while it runs. It changes nothing, prints the fixes, and \
            exits with 1 if a check fails. It reports what it cannot test as unchecked. See docs/deployment/machines.md.
            """
    )

    @Option(name: .long, help: "This machine's node. Default: $VENCEJO_NODE, else the first one with a local host.")
    var node: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    @Option(name: .long, help: "Wait this long, such as 2m, for doctors on the other machines, and answer them.")
    var wait = "0s"

    @Flag(name: .long, help: "Also exit with 1 after a warning.")
    var strict = false

    @Flag(name: .long, help: "Print the findings as JSON.")
    var json = false

    func run() async throws {
        guard let timeout = SettingText.duration(wait), timeout <= .seconds(86_400) else {
            throw ValidationError("--wait needs a duration of up to a day, such as 30s or 2m")
        }
        let configuration = try configurationOptions.load(for: .node)
        let name = node ?? ProcessEnvironment.all["VENCEJO_NODE"]
        guard let examination = await Examination(configuration, node: name) else {
            let reason = name.map { "there is no node \($0)" } ?? "no node's host is this machine"
            throw ValidationError("\(reason): use --node \(configuration.nodes.map(\.id).joined(separator: "|"))")
        }
        if timeout > .zero, !json { Output.error("Waiting up to \(wait) for the other machines.") }
        let report = await examination.run(wait: timeout)
        Output.line(json ? AdminJSON.encode(report) : report.lines.joined(separator: "\n"))
        if report.count(.failed) > 0 || strict && report.count(.warning) > 0 { throw ExitCode.failure }
    }
}
