import Admin
import ClusterConfiguration
import Erasure
import Logging
import Primitives

/// This node's part in erasing messages. `calls` answers the requests of the command line and of other nodes, and
/// `finish` completes erasures in the background.
struct NodeErasure: Sendable {
    let calls: ErasureCalls
    /// Gives access to the node's shards, log and peers. Backups use the same type.
    private let host: NodeBackupHost

    /// - Parameter checkpoints: the folder in which running backups keep hard links to the log's files.
    init(_ host: NodeBackupHost, checkpoints: String) {
        self.host = host
        calls = ErasureCalls(host, checkpoints: checkpoints)
    }

    /// Runs this node's `ErasureFinisher` until the task is cancelled. Does nothing on the temporary node that
    /// `vencejo restore` starts on a backup.
    func finish(using dispatcher: AdminDispatcher) async {
        guard !host.isBackupViewer else { return }
        var finisher = ErasureFinisher(host, MeshTransport(host: host, dispatcher: dispatcher), host.node.setup.logger)
        await finisher.run(host.node.newErasures.stream)
    }
}

extension NodeBackupHost: ErasureHost {}

/// Carries the finisher's requests to other members over the mesh, and answers those for this node directly.
/// `host.relay` is nil in standalone mode, which has no mesh.
private struct MeshTransport: ErasureTransport {
    let host: NodeBackupHost
    let dispatcher: AdminDispatcher

    var names: [String] { Set(host.members + [host.own.id]).sorted() }
    var isStandalone: Bool { host.relay == nil }

    /// There is nothing to refresh, because `names` always reads the current members.
    func withCurrentMembers() -> MeshTransport { self }

    func send(_ path: String, isPost: Bool, to node: String, timeout: Interval) async throws(ErasureFailure) -> Response
    {
        let request = AdminRequest(isPost: isPost, target: path)
        let reply =
            node == host.own.id
            ? await dispatcher.answerHere(request) : await host.relay?.pass(request, to: node, within: timeout)
        guard let reply, reply.node == node else {
            throw ErasureFailure(reply.flatMap { AdminRefusal(json: $0.body)?.error } ?? "it is not a member")
        }
        return (Int(reply.status), reply.body)
    }
}
