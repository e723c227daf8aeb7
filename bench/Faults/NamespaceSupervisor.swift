import Glibc

/// Runs this program again in separate namespaces, and cleans up after it, however it exits.
struct NamespaceSupervisor {
    // Safe: written before the signal handlers are installed.
    nonisolated(unsafe) private static var child: pid_t = 0

    var keep: Bool

    /// Returns the exit code of the program.
    func run() throws -> Int32 {
        guard geteuid() == 0 else { throw BenchError("needs root to create network namespaces") }
        guard SystemTool.find("ip") != nil, SystemTool.find("nsenter") != nil, let unshare = SystemTool.find("unshare")
        else { throw BenchError("needs ip (iproute2), unshare and nsenter (util-linux)") }
        // Resolve the link first. In another process, it would lead to that process's program.
        let own = try ownProgram()
        let workspace = try Workspace(keep: keep)
        if keep { FaultProgress.say("servers' files: \(workspace.path)") }
        var arguments = ChildProcesses.launcher + [unshare, "--net", "--mount", "--propagation", "private", own]
        arguments += CommandLine.arguments.dropFirst() + ["--inside", workspace.path]
        Self.child = try Spawner(inheritsOtherDescriptors: true).start(arguments)
        for number in [SIGINT, SIGTERM, SIGHUP] {
            signal(number) { _ = Glibc.kill(NamespaceSupervisor.child, $0) }
        }
        defer { FaultDisks.removeGroup(of: Self.child) }
        return ExitStatus.wait(for: Self.child).shellCode
    }
}
