import Broker
import ClusterConfiguration
import Glibc
import LogStorage
import NodeKit
import Primitives

/// A data directory that belongs to no cluster yet, and may not even exist.
///
/// `vencejo join` leaves a request in it that takes the place of `--join`, so that a service needs no other command
/// line for its first start. The request is on the volume, and therefore missing whenever the volume is.
package struct VacantDirectory {
    private let path: String
    private var request: String { path + "/JOIN" }

    /// Returns nil if the directory belongs to a cluster, or cannot be examined.
    package init?(_ path: String) {
        let members = "\(path)/meta/\(MemberList.file)"
        guard access(members, F_OK) != 0, errno == ENOENT else { return nil }
        self.path = path
    }

    /// The gossip addresses through which an operator has asked the node to join. Empty without a request.
    package var seeds: [String] {
        let bytes = (try? PosixDisk().contents(of: request, limit: 1 << 20)) ?? []
        return String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace).map { String($0) }
    }

    /// The directory must exist.
    package func requestJoin(through seeds: [String]) throws {
        try PosixDisk().replace(request, in: path, with: Array((seeds.joined(separator: "\n") + "\n").utf8))
    }

    /// Throws if a node would found a new cluster here, although its configuration names an existing one.
    package func check(_ configuration: ClusterConfiguration, join: [String]) throws(NodeError) {
        guard configuration.mode == .cluster, join.isEmpty, configuration.discoveryName == nil,
            let cluster = ClusterID(configuration.cluster.id)
        else { return }
        try NewDirectory.checkFinished(path)
        throw .emptyDirectory(WorkingDirectory.absolute(path), cluster: "\(cluster)")
    }
}
