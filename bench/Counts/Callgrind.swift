import FoundationEssentials

/// Runs nodes under valgrind's callgrind, and fetches their profiles.
struct Callgrind {
    private let workspace: Workspace
    /// For `VencejoCluster.Place`. Nothing is counted before `begin`, so that nodes start quickly.
    let launcher: [String]

    init(in workspace: Workspace) throws {
        guard let valgrind = SystemTool.find("valgrind") else { throw BenchError("counting needs valgrind") }
        self.workspace = workspace
        // Each byte of a `rep movsb` would count as an instruction, and so would polling.
        let copies = ["movsb", "stosb"].map { "glibc.cpu.x86_rep_\($0)_threshold=1000000000" }.joined(separator: ":")
        launcher = [
            "/usr/bin/env", "GLIBC_TUNABLES=\(copies)", "VENCEJO_CLUSTER_BUSY_POLLING=false", valgrind,
            "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=\(workspace.path)/callgrind.%p",
        ]
    }

    func begin(_ servers: [ServerProcess]) throws { try control("--instr=on", servers) }

    /// Returns the sum of what the servers do during `work`.
    ///
    /// - Parameter path: where to keep each server's profile, with a dot and the server's name appended.
    func profile(_ servers: [ServerProcess], keptAt path: String? = nil, of work: () throws -> Void) throws
        -> CallgrindProfile
    {
        // `--zero` would keep the instructions of the stubs through which libraries are called.
        _ = try dump(servers)
        try work()
        return try zip(servers, dump(servers)).reduce(into: CallgrindProfile()) { sum, dumped in
            if let path { try dumped.1.write(toFile: "\(path).\(dumped.0.name)", atomically: false, encoding: .utf8) }
            sum.add(CallgrindProfile(dumped.1))
        }
    }

    /// Returns each server's profile since its last one.
    private func dump(_ servers: [ServerProcess]) throws -> [String] {
        try control("--dump", servers)
        let names = try FileManager.default.contentsOfDirectory(atPath: workspace.path)
        return try servers.map { server in
            guard let name = names.first(where: { $0.hasPrefix("callgrind.\(server.pid).") }) else {
                throw BenchError("valgrind has written no profile")
            }
            let text = try String(contentsOfFile: "\(workspace.path)/\(name)", encoding: .utf8)
            try FileManager.default.removeItem(atPath: "\(workspace.path)/\(name)")
            return text
        }
    }

    private func control(_ option: String, _ servers: [ServerProcess]) throws {
        try SystemTool.run(["callgrind_control", option] + servers.map { String($0.pid) })
    }
}
