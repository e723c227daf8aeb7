import ArgumentParser
import CPosixShims
import FoundationEssentials
import Glibc

/// The benchmark program: starts the servers, puts load on them, checks what they delivered, and reports the cost.
@main
struct Bench: ParsableCommand {
    static let configuration = CommandConfiguration(
        // The Debian package installs it under the longer name.
        commandName: CommandLine.arguments[0].hasSuffix("vencejo-bench") ? "vencejo-bench" : "bench",
        abstract: "Measures Vencejo and a Redis server under the same load.",
        discussion: """
            Every subcommand starts the servers it measures on free loopback ports and kills them at the end. The exit \
            code is 1 when a threshold is violated or anything was lost, duplicated or reordered.
            """,
        subcommands: [
            Compare.self, Counts.self, Fanout.self, Encodings.self, Propagation.self, Publish.self, Faults.self,
            Regions.self, Idle.self, Controls.self, Admission.self, RedisBenchmarks.self, Scale.self, Overload.self,
            BackupBenchmark.self, Resubscribe.self, Reloads.self, Revocations.self, Presence.self, Table.self,
            Schedule.self, Capacity.self, Peers.self, List.self,
        ]
    )
}

/// The options for the servers under test.
struct ServerOptions: ParsableArguments {
    @Option(help: "The vencejo binary; by default the one next to this program.")
    var vencejo: String?
    @Option(help: "The redis-server program.")
    var redisServer = "redis-server"
    @Flag(help: "Do not run Redis.")
    var noRedis = false
    @Flag(help: "Keep the servers' configuration, data and logs.")
    var keep = false
    @Option(help: "Milliseconds added to each disk sync of a server. Needs a C compiler.")
    var syncDelay = 0.0

    func validate() throws {
        guard (0...1000).contains(syncDelay) else { throw ValidationError("--sync-delay must be 0 to 1000 ms") }
    }

    func makeWorkspace() throws -> Workspace {
        var soft: UInt64 = 0
        var hard: UInt64 = 0
        _ = vencejo_raise_descriptor_limit(&soft, &hard)
        ChildProcesses.installCleanUp()
        let workspace = try Workspace(keep: keep)
        if keep { writeAll("servers' files: \(workspace.path)\n".utf8, to: STDERR_FILENO) }
        if syncDelay > 0 { try SlowDisk.begin(milliseconds: syncDelay, workspace) }
        return workspace
    }

    /// Why Redis cannot be measured. Nil if it can.
    var redisIsMissing: String? {
        if noRedis { return "switched off" }
        return findExecutable(redisServer) == nil ? "no \(redisServer) found" : nil
    }

    /// Returns the path of the vencejo program. Throws if there is none.
    func findVencejo() throws -> String {
        guard let binary = VencejoCluster.findBinary(vencejo) else {
            guard let vencejo else { throw BenchError("no vencejo binary next to this one: give --vencejo") }
            throw BenchError("no vencejo binary at \(vencejo): --vencejo must name an executable file")
        }
        return binary
    }
}

/// The options for the report's files.
struct OutputOptions: ParsableArguments {
    @Option(defaultAsFlag: "-", parsing: .next, help: "Write the report as JSON to a file, or - for standard output.")
    var json: String?
    @Option(help: "Write the report as Markdown to a file, or - for standard output.")
    var markdown: String?
    @Option(help: "Write the report as one HTML page with plots to a file, or - for standard output.")
    var html: String?

    /// Refuses a file that cannot be written before the run, not after it.
    func validate() throws {
        for case (let option, let path?) in [("json", json), ("markdown", markdown), ("html", html)] where path != "-" {
            let file = URL(fileURLWithPath: path)
            guard file.hasDirectoryPath || access(file.deletingLastPathComponent().path, W_OK) != 0 else { continue }
            throw ValidationError("cannot write \(file.path): name a file in a writable directory with --\(option)")
        }
    }

    /// Writes the report in all requested formats. Prints the table only if nothing else goes to standard output.
    func write(_ report: BenchmarkReport) throws {
        let isForPeople = ![json, markdown, html].contains("-")
        if isForPeople { print(report.text(), terminator: "") }
        for (path, text) in [
            (json, try report.json() + "\n"), (markdown, report.markdown()), (html, HTMLReport.page(report)),
        ] {
            guard let path else { continue }
            if path == "-" {
                print(text, terminator: "")
            } else {
                try text.write(toFile: path, atomically: true, encoding: .utf8)
            }
        }
        if isForPeople, let html { print("\nPlots for a browser: \(URL(fileURLWithPath: html).path)") }
    }

    /// Checks the thresholds, writes the report, and exits with code 1 if a check fails.
    func finish(_ report: BenchmarkReport, _ thresholds: Thresholds) throws {
        var report = report
        report.breaches += thresholds.breaches(of: report.measurements)
        try write(report)
        if !report.breaches.isEmpty { throw ExitCode(1) }
    }
}

/// Returns the processor model, the number of processors and the kernel version.
func describeMachine() -> String {
    var model = "processor"
    if let text = try? String(contentsOfFile: "/proc/cpuinfo", encoding: .utf8) {
        for line in text.split(separator: "\n") where line.hasPrefix("model name") {
            model = line.split(separator: ":").last.map { $0.trimmed } ?? model
            break
        }
    }
    var kernel = "Linux"
    if let text = try? String(contentsOfFile: "/proc/sys/kernel/osrelease", encoding: .utf8) {
        kernel += " " + text.trimmed
    }
    return "\(sysconf(Int32(_SC_NPROCESSORS_ONLN))) x \(model), \(kernel)"
}
