import Glibc
import NIOCore
import Primitives

/// The reasons why a node cannot start or apply a new configuration.
package enum NodeError: Error, CustomStringConvertible {
    case unknownNode(String, known: [String])
    case damagedMeta(String)
    case foreignDirectory(name: String, owner: String?)
    case left(String)
    /// Other nodes do not let this one take part.
    case refused(String, directory: String)
    /// The configuration names a cluster, and the directory is empty.
    case emptyDirectory(String, cluster: String)
    /// The directory belongs to another cluster than the one that the configuration names.
    case otherCluster(String, cluster: String, wanted: String)
    /// The node was started with `--join`, but the directory holds the data of its own single-node cluster.
    case ownCluster(String)
    /// The node is in standalone mode, but the directory belongs to a cluster with these other members.
    case notAlone(String, others: [String])
    /// The data directory has part of a backup.
    case unfinishedRestore(String)
    case featureLevel(cluster: UInt16, program: UInt16)
    /// Another node runs a version beside which this one cannot run.
    case oldPeer(String)
    case shortLog(group: GroupID, entry: LogIndex)
    case listen(what: String, host: String, port: Int, reason: String)
    case socketFile(path: String, reason: String)
    /// The node's `host` or `bind` does not resolve to a usable address.
    case ownName(String, reason: String)
    case withoutRedis
    /// The node is configured for Redis mode, but a cluster has taken over the rooms.
    case takenOver(evidence: String, key: String)
    /// TLS cannot use a file of the `[mesh]` section.
    case linkTLS(key: String, path: String, reason: String)
    /// Links cannot switch to or from TLS while a node runs.
    case meshTLSMode
    case regionRemoved
    /// The audit log cannot be written.
    case audit(String)
    /// The signing keys for client tokens are unusable.
    case tokens(String)
    /// The certificates for clients cannot be used.
    case certificates(String)
    /// libcurl or `http_client.ca_file` cannot be loaded.
    case httpClient(String)

    /// The exit status of a node that does not belong to its cluster any more. Starting it again would not help.
    package static let leftStatus: Int32 = 3
    /// The exit status of a node whose configuration has to change first.
    package static let configurationStatus: Int32 = 78

    package var description: String {
        switch self {
        case .unknownNode(let name, let known):
            "no [[node]] has id \"\(name)\"; cluster.toml has \(known.joined(separator: ", "))"
        case .damagedMeta(let file):
            "meta/\(file) in the data directory is damaged: restore it from a backup, or wipe the directory and "
                + "let the node come back as a new one"
        case .foreignDirectory(let name, let owner):
            "this data directory belongs to \(owner ?? "another node"), not to \(name): check data_dir in cluster.toml"
        case .left(let name):
            "\(name) does not belong to its cluster any more: wipe the data directory and start it with --join to "
                + "come back as a new node"
        case .refused(let reason, let directory):
            "\(reason). The data directory is \(directory): if it is the wrong one, correct data_dir; if its content "
                + "is no longer needed, remove it and start the node with --join HOST:GOSSIP_PORT"
        case .emptyDirectory(let directory, let cluster):
            "\(directory) is empty, and cluster.id says that this node belongs to cluster \(cluster). Is a disk "
                + "missing, or data_dir wrong? If the node has a new disk, start it with --join HOST:GOSSIP_PORT; if "
                + "all nodes have lost their data, use `vencejo restore`; to found a new cluster, remove cluster.id"
        case .otherCluster(let directory, let cluster, let wanted):
            "\(directory) belongs to cluster \(cluster), and cluster.id says \(wanted): correct data_dir or cluster.id"
        case .ownCluster(let directory):
            "\(directory) belongs to another cluster, which this node has founded alone, and has data: --join cannot "
                + "merge two clusters. To keep the data, start the node without --join and let the others join it; "
                + "if they are no longer needed, remove the directory"
        case .notAlone(let directory, let others):
            "\(directory) belongs to a cluster with \(others.joined(separator: ", ")), and has no majority in "
                + "standalone mode. Set cluster.mode = \"cluster\", or give the node another data_dir; if the other "
                + "nodes are lost for good, use `vencejo recover`"
        case .unfinishedRestore(let directory):
            "\(directory) has part of a backup, because `vencejo restore` was interrupted: wipe it and restore again"
        case .featureLevel(let cluster, let program):
            "its cluster has agreed on feature level \(cluster), and this binary supports \(program): what is on the "
                + "disk may be unreadable to it. Start a newer version"
        case .shortLog(let group, let entry):
            "the log of \(group) has no entry \(entry), which it should have: see `vencejo log check`"
        case .listen(let what, let host, let port, let reason):
            "cannot listen for \(what) on \(hostAndPort(host, port)): \(reason)"
        case .socketFile(let path, let reason): "cannot listen on resp_socket \(path): \(reason)"
        case .ownName(let host, let reason): "cannot use this node's name \(host): \(reason)"
        case .linkTLS(let key, let path, let reason): "\(key) = \"\(path)\": \(reason)"
        case .regionRemoved: "region.peers is empty: closing region_port needs a restart"
        case .meshTLSMode:
            "mesh.tls_certificate: to turn mesh TLS on or off, stop all nodes and then start them again"
        case .oldPeer(let reason): reason
        case .tokens(let reason), .certificates(let reason), .audit(let reason), .httpClient(let reason): reason
        case .takenOver(let evidence, let key):
            "it is configured for Redis mode, but \(evidence) says that a cluster has taken over the rooms, and would "
                + "never get this node's messages. Set cluster.backplane = \"cluster\", and remove REDIS_ENABLED and "
                + "VENCEJO_CLUSTER_BACKPLANE from the environment. To abandon the cluster and return to Redis, stop "
                + "all nodes, move their data directories away and delete the key \(key)"
        case .withoutRedis:
            "cluster.backplane = \"redis\" (or REDIS_ENABLED) needs the Redis adapter, and this binary was built "
                + "without it (VENCEJO_WITHOUT_REDIS)"
        }
    }

    /// Returns why a port cannot be opened, and what to do about it.
    package static func reason(_ error: any Error) -> String {
        guard let error = error as? IOError else { return "\(error)" }
        switch error.errnoCode {
        case EADDRINUSE:
            return "another process is using the port: stop it, or give the node another one in cluster.toml"
        case EADDRNOTAVAIL:
            return "this machine has no such address: set bind (admin.host for the admin port) to a local address"
        case EACCES:
            return "ports below 1024 require root or CAP_NET_BIND_SERVICE"
        default: return String(cString: strerror(error.errnoCode))
        }
    }
}
