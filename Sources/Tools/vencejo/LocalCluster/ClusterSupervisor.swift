import ArgumentParser
import ClusterConfiguration
import Glibc
import NIOCore
import NodeKit
import Primitives

/// Keeps the nodes of a configuration running as child processes: starts and stops them, passes on their output, and
/// restarts those that fail.
actor ClusterSupervisor {
    private struct Member {
        let node: ClusterConfiguration.Node
        var child: ChildProcess?
        var hasBeenReady = false
        var failures = 0
        /// True while the node must stay down, because `--kill-demo` has killed it.
        var isHeld = false
        /// True if the node has exited and will not be restarted.
        var hasExited = false
    }

    /// After this many failures in a row, a node that was never ready is not restarted.
    private static let attempts = 3

    private let configuration: ClusterConfiguration
    private let arguments: [String]
    private let executable: String
    private let report: @Sendable (_ node: Int?, _ line: String) -> Void
    private var members: [Member]
    private var isStopping = false
    private var keepers: [Task<Void, Never>] = []
    /// Set if the cluster cannot continue: the exit code of the command.
    private(set) var failure: ExitCode?

    /// `arguments` are passed to every node, in addition to its name. `report` gets the nodes' output, and the
    /// supervisor's own messages with nil.
    init(
        _ configuration: ClusterConfiguration,
        arguments: [String],
        report: @escaping @Sendable (_ node: Int?, _ line: String) -> Void
    ) {
        self.configuration = configuration
        self.arguments = arguments
        self.report = report
        executable = ClusterSupervisor.ownExecutable
        members = configuration.nodes.map { Member(node: $0) }
    }

    /// The path of this program.
    static var ownExecutable: String {
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        guard count > 0 else { return CommandLine.arguments[0] }
        return String(decoding: buffer[..<count].map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    func start() {
        for index in members.indices { keepers.append(Task { await keep(index) }) }
    }

    /// Runs one node and restarts it until the supervisor stops.
    private func keep(_ index: Int) async {
        let name = members[index].node.id
        while !isStopping, failure == nil {
            let began = NIODeadline.now()
            let report = report
            let child: ChildProcess
            do throws(ChildProcess.Failure) {
                child = try ChildProcess.start(
                    executable,
                    ["serve", "--node", name, "--stop-with-input"] + arguments,
                    onLine: { report(index, $0) }
                )
            } catch {
                report(nil, "\(error)")
                failure = .failure
                return
            }
            members[index].child = child
            let exit = await child.wait()
            members[index].child = nil
            if isStopping || failure != nil { return }
            if members[index].isHeld {
                report(nil, "\(name) is gone: \(exit)")
                while members[index].isHeld, !isStopping { try? await Task.sleep(for: .milliseconds(20)) }
                continue
            }
            if exit == .code(0) {
                report(nil, "\(name) has exited: it left the cluster or was stopped, and will not be restarted")
                members[index].hasExited = true
                return
            }
            if exit == .code(NodeError.leftStatus) {
                report(nil, "\(name) does not belong to this cluster any more: it will not be restarted")
                members[index].hasExited = true
                return
            }
            members[index].failures = NIODeadline.now() - began > .seconds(30) ? 1 : members[index].failures + 1
            if exit == .code(78) {
                report(nil, "\(name) rejected its configuration (\(exit)): stopping")
                failure = ExitCode(78)
                return
            }
            if !members[index].hasBeenReady, members[index].failures >= ClusterSupervisor.attempts {
                report(nil, "\(name) does not start (\(exit)): giving up")
                failure = .failure
                return
            }
            let backoff = Backoff(first: .seconds(1), longest: .seconds(30))
            let seconds = Int(backoff.pause(doubled: members[index].failures - 1).seconds)
            report(nil, "\(name) stopped with \(exit); restarting it in \(seconds) s")
            for _ in 0..<seconds * 10 where !isStopping { try? await Task.sleep(for: .milliseconds(100)) }
        }
    }

    func markReady(_ index: Int) { members[index].hasBeenReady = true }

    func hasExited(_ index: Int) -> Bool { members[index].hasExited }

    func isRunning(_ index: Int) -> Bool { members[index].child != nil }

    /// Kills a node with SIGKILL, and keeps it down until `release`.
    func killHard(_ index: Int) {
        members[index].isHeld = true
        members[index].child?.signal(SIGKILL)
    }

    /// Lets a killed node start again.
    func release(_ index: Int) { members[index].isHeld = false }

    /// Asks all nodes to stop, and waits until they have exited.
    func stop() async {
        isStopping = true
        signalAll(SIGTERM)
        for keeper in keepers { await keeper.value }
    }

    /// Kills all nodes that are still running.
    func killAll() { signalAll(SIGKILL) }

    private func signalAll(_ number: Int32) {
        for member in members { member.child?.signal(number) }
    }
}
