import FoundationEssentials

/// Measures what a node spends on some work, in CPU time, or in instructions under valgrind.
struct CostMeter {
    private let workspace: Workspace
    private let countsInstructions: Bool
    /// For `VencejoCluster.Place`. The node does not poll, because that would count as work.
    let launcher: [String]

    init(countsInstructions: Bool, in workspace: Workspace) throws {
        self.workspace = workspace
        self.countsInstructions = countsInstructions
        var launcher = ["/usr/bin/env", "VENCEJO_CLUSTER_BUSY_POLLING=false"]
        if countsInstructions {
            guard let valgrind = SystemTool.find("valgrind") else { throw BenchError("--instructions needs valgrind") }
            let file = "--callgrind-out-file=\(workspace.path)/callgrind.%p"
            launcher += ["VENCEJO_CLUSTER_IO_URING=false", valgrind, "--tool=callgrind", file]
        }
        self.launcher = launcher
    }

    var unit: String { countsInstructions ? "instructions" : "µs" }

    func cost(to server: ServerProcess, of work: () throws -> Void) throws -> Double {
        guard countsInstructions else {
            let meter = ProcessorMeter([server])
            try work()
            return meter.microseconds
        }
        _ = try takeInstructions(of: server)
        try work()
        return try takeInstructions(of: server)
    }

    /// Returns those since the last call.
    private func takeInstructions(of server: ServerProcess) throws -> Double {
        _ = try SystemTool.run("callgrind_control", "--dump", String(server.pid))
        let names = try FileManager.default.contentsOfDirectory(atPath: workspace.path)
        guard let name = names.first(where: { $0.hasPrefix("callgrind.\(server.pid).") }) else {
            throw BenchError("valgrind has written no profile")
        }
        let path = "\(workspace.path)/\(name)"
        let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
        try FileManager.default.removeItem(atPath: path)
        guard let count = lines.first(where: { $0.hasPrefix("summary: ") }).flatMap({ Double($0.dropFirst(9)) }) else {
            throw BenchError("valgrind's profile has no summary")
        }
        return count
    }
}
