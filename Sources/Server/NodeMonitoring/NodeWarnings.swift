import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Glibc
import LogStorage
import NodeAccess
import NodeData
import NodeKit
import NodeSettings
import Primitives
import SystemOpenSSL

/// Warnings for operators, in addition to those of the configuration itself.
package enum NodeWarnings {
    /// Descriptors for files, links, the log and the admin port.
    private static let otherDescriptors = 256

    /// Warns if the process may open fewer descriptors than the configured number of clients needs. Returns nil if
    /// there are enough.
    package static func descriptors(
        _ configuration: ClusterConfiguration,
        limit: UInt64 = DescriptorLimit.raise().soft
    ) -> String? {
        let hasRedisClients = configuration.nodes.contains { $0.respPort + $0.clusterPort + $0.sentinelPort > 0 }
        let clients = hasRedisClients && configuration.mode != .redis ? configuration.resp.maxClients : 0
        let needed = configuration.limits.maxConnections + clients + otherDescriptors
        guard limit < UInt64(needed) else { return nil }
        return "limits.max_connections = \(configuration.limits.maxConnections)"
            + (clients > 0 ? " and resp.max_clients = \(clients) need" : " needs")
            + " \(needed) open files, and this process may have \(limit): clients beyond that are refused. "
            + "Raise it (LimitNOFILE= of systemd, ulimit -n, --ulimit nofile= of Docker), or lower these settings"
    }

    /// Returns why a node that ran here, as this user, could not use the files that the configuration names.
    package static func files(_ configuration: ClusterConfiguration) -> [String] {
        var problems: [String] = []
        func check(_ use: () throws(NodeError) -> Void) {
            do throws(NodeError) { try use() } catch { problems.append("\(error)") }
        }
        if !configuration.tls.certificates.isEmpty {
            check { () throws(NodeError) in _ = try configuration.tls.makeContext() }
        }
        if configuration.auth.hasTokens {
            check { () throws(NodeError) in _ = try configuration.auth.readTokenRules() }
        }
        if configuration.mode == .cluster { check { () throws(NodeError) in _ = try configuration.mesh.makeTLS() } }
        if configuration.region.isEnabled { check { () throws(NodeError) in _ = try configuration.region.makeTLS() } }
        check { () throws(NodeError) in try configuration.prepareHTTPClients(nil) }
        return problems
    }

    /// Names the certificates that should have been renewed by now.
    package static func expiry(clients: CertificateExpiry?, mesh: CertificateExpiry?, region: CertificateExpiry? = nil)
        -> [String]
    {
        func warning(_ expiry: CertificateExpiry?, _ name: String, _ effect: String) -> String? {
            guard let expiry, expiry.isNear else { return nil }
            let hours = abs(expiry.secondsLeft) / 3600
            let time = hours < 48 ? "\(hours) hours" : "\(hours / 24) days"
            return "\(name) \(expiry.secondsLeft < 0 ? "expired \(time) ago" : "expires in \(time)"): \(effect)"
        }
        return [
            warning(
                clients,
                "a certificate for clients (tls.certificates)",
                "renew it; clients refuse a node with an expired one"
            ),
            warning(
                mesh,
                "the certificate for other nodes (mesh.tls_certificate), or one of its CAs (mesh.tls_ca),",
                "renew it on all nodes; links that break after that cannot reconnect (docs/operations/tls.md)"
            ),
            warning(
                region,
                "the certificate for the other region (region.tls_certificate), or one of its CAs,",
                "renew it; links that break after that cannot reconnect"
            ),
        ].compactMap { $0 }
    }

    /// The same for the files that the configuration names. Those that cannot be read are left to `files`.
    package static func expiry(_ configuration: ClusterConfiguration) -> [String] {
        var (clients, mesh): (TLSContext?, TLSContext?) = (nil, nil)
        if !configuration.tls.certificates.isEmpty { clients = try? configuration.tls.makeContext() }
        if configuration.mode == .cluster { mesh = try? configuration.mesh.makeTLS() }
        let region = configuration.region.isEnabled ? try? configuration.region.makeTLS() : nil
        return expiry(clients: clients?.expiry, mesh: mesh?.expiry, region: region?.expiry)
    }

    /// The warnings at the start of a node. Warnings about the cluster are left out unless the file describes it, which
    /// the file of a node that joined need not do.
    package static func atStart(_ configuration: ClusterConfiguration, knowsCluster: Bool) -> [String] {
        (knowsCluster ? configuration.warnings : configuration.settingWarnings)
            + [descriptors(configuration)].compactMap { $0 }
    }

    package static func blocked(messages count: Int) -> [String] {
        guard count > 0 else { return [] }
        return [
            "scheduled messages are overdue (\(count)), because their partitions have too many rooms to create theirs. "
                + "Raise limits.rooms_per_partition, or shorten the retention of other rooms"
        ]
    }

    /// Says whom a node waits for whose disk may have gone back in time.
    package static func awaited(voters: [String], by name: String) -> String {
        "\(name) may have forgotten elections, so some of its replicas wait until they reach "
            + "\(voters.sorted().joined(separator: ", ")) to confirm their owners: bring back what is down or cut off"
    }

    /// Says which members hold the feature level back.
    ///
    /// - Parameter members: the other members' names, and the levels and versions that gossip has reported for them.
    package static func lowLevel(
        _ level: UInt16,
        _ configuration: ClusterConfiguration,
        members: [(name: String, level: UInt16?, version: String?)]
    ) -> [String] {
        var warnings: [String] = []
        let wanted = min(Int(FeatureLevel.newest), configuration.cluster.highestFeatureLevel)
        if wanted < level {
            warnings.append(
                "cluster.highest_feature_level = \(wanted) comes too late: the cluster is at level \(level)"
            )
        }
        let behind = members.filter { $0.level ?? 0 <= level }
        if level < FeatureLevel.oldestServed {
            warnings.append(
                "the cluster serves nobody at feature level \(level): start a majority of its nodes on this version"
            )
        } else if configuration.gossips, level < wanted, !behind.isEmpty {
            let reasons = behind.map { (name: String, level: UInt16?, version: String?) -> String in
                guard level != nil, let version else { return "\(name) has not been heard by gossip" }
                return BuildInfo.isNewer(than: version)
                    ? "\(name) needs an upgrade" : "\(name) pins it with cluster.highest_feature_level"
            }
            warnings.append("the feature level stays at \(level): \(reasons.sorted().joined(separator: ", "))")
        }
        return warnings
    }

    /// A sentence for each peer that the node `name` cannot reach.
    package static func unreachablePeers(_ links: [LinkStatistics], at name: String) -> [String] {
        links.compactMap { link in
            guard link.isDetour else { return link.problem.map { "\(name) cannot reach \(link.name): \($0)" } }
            return "\(name) cannot reach \(link.name) directly, and routes through a third node"
                + (link.problem.map { ": \($0)" } ?? ". Check the network between the two")
        }
    }

    /// How long a cluster counts as new.
    private static let newFor: UInt64 = 3600 * 1000

    /// Reports that the cluster is new. An operator who expected existing data can tell from this that the nodes
    /// started on the wrong directories.
    private static func newCluster(
        _ configuration: ClusterConfiguration,
        _ directory: NodeDirectory,
        at time: Timestamp
    ) -> String? {
        let record = directory.record
        guard configuration.mode == .cluster, configuration.cluster.id.isEmpty, let cluster = record.cluster,
            record.founded > 0, time - min(time, record.founded) < newFor,
            !isMentioned("\(cluster)", in: configuration.path)
        else { return nil }
        let seconds = (time - min(time, record.founded)) / 1000
        let age = seconds < 120 ? "\(seconds) s" : "\(seconds / 60) min"
        return "this cluster is new, it was founded \(age) ago in \(directory.path). If it is the right one, set "
            + "cluster.id = \"\(cluster)\", so that no node ever founds another one by mistake"
    }

    /// Whether the file has the id outside of comments by now. It only matters at the next start, so nobody reloads.
    private static func isMentioned(_ id: String, in path: String) -> Bool {
        var status = stat()
        // Reading a pipe again could block.
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            let text = try? ClusterConfiguration.readFile(path)
        else { return false }
        return text.split(whereSeparator: \.isNewline).contains { line in
            String(line.prefix(while: { $0 != "#" })).lowercased().contains(id)
        }
    }

    /// The warnings while the node runs, for the current members.
    package static func now(
        _ configuration: ClusterConfiguration,
        members: [ClusterNode],
        directory: NodeDirectory,
        at time: Timestamp = WallClock.now()
    ) -> [String] {
        var warnings =
            configuration.settingWarnings + [newCluster(configuration, directory, at: time)].compactMap { $0 }
        // After a restart, a node knows only the names and addresses of the others until it hears from the control
        // group.
        if configuration.mode != .cluster {
            warnings = configuration.warnings
        } else if members.allSatisfy({ !$0.zone.isEmpty }) {
            warnings += configuration.clusterWarnings(of: members.map { ($0.host, $0.zone) })
        }
        return warnings + [descriptors(configuration), directory.warning].compactMap { $0 }
    }

    /// The warnings at `time` that are expected in a local trial: a cluster that only its own machine can reach is
    /// usually new, has no redundancy, and runs with a shell's limit of open files.
    package static func trialAdvice(
        _ configuration: ClusterConfiguration,
        members: [ClusterNode],
        directory: NodeDirectory,
        connections: Int,
        at time: Timestamp
    ) -> [String] {
        guard configuration.nodes.allSatisfy(\.isLoopback),
            members.allSatisfy({ ClusterConfiguration.Node.isLoopback($0.host) })
        else { return [] }
        var advice = [newCluster(configuration, directory, at: time)]
        // The limit is a real problem once clients approach it.
        if UInt64(clamping: connections) < DescriptorLimit.raise().soft / 2 {
            advice.append(descriptors(configuration))
        }
        let topology = configuration.clusterWarnings(of: members.map { ($0.host, $0.zone) })
        return advice.compactMap { $0 } + (configuration.mode == .cluster ? topology : [])
    }
}
