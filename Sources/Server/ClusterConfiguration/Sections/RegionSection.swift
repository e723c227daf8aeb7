import Primitives
import TOML

extension ClusterConfiguration {
    /// `[region]`: replication between a primary cluster and its standby.
    package struct Region: Sendable, Equatable {
        package enum Role: String, CaseIterable, Sendable { case primary, standby }

        package static let defaultPort = 7950

        package var peers: [String] = []
        package var initialRole = Role.primary
        package var address = ""
        package var peerID = ""
        package var secret = Secret("")
        package var secondarySecret = Secret("")
        package var tlsAuthorities = ""
        package var tlsCertificate = ""
        package var tlsKey = ""
        package var connections = 2
        package var retainedLog = 1 << 30
        package var switchOverTimeout = Interval.seconds(8)
        package var moveClientsAfter = Interval.seconds(30)
        package var lagObjective = Interval.seconds(10)

        package init() {}

        package var isEnabled: Bool { !peers.isEmpty }

        var secrets: [(key: String, value: Secret)] {
            [("region.secret", secret)]
                + (secondarySecret.isEmpty ? [] : [("region.secondary_secret", secondarySecret)])
        }
    }
}

extension ClusterConfiguration.Region {
    static let settings: [Setting<Self>] = [
        .list(
            "peers",
            \.peers,
            """
            All nodes of the other cluster, as `host:region_port`, or `host` for port 7950. A DNS name may stand for \
            several nodes. Empty: there is no other region, and `region_port` stays closed.
            """
        ).reloading,
        .choice(
            "initial_role",
            \.initialRole,
            "The role of a cluster that starts with empty data directories. It has no effect after that."
        ),
        .text(
            "address",
            \.address,
            limit: 255,
            mayBeEmpty: true,
            "Where clients reach this cluster. The other cluster names it when it refuses a write."
        ),
        .text(
            "peer_id",
            \.peerID,
            limit: 36,
            mayBeEmpty: true,
            """
            ID of the other cluster, as shown by `vencejo status`. If it is empty, this cluster remembers the first \
            cluster that it pairs with, and refuses any other.
            """
        ),
        .secret("secret", \.secret, "Shared by the two clusters. At least 16 bytes, and not `cluster.secret`.")
            .reloading,
        .secret("secondary_secret", \.secondarySecret, "Also accepted, while you rotate `secret`.").reloading,
        .text(
            "tls_ca",
            \.tlsAuthorities,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the CAs that sign `tls_certificate` in both clusters. Links always use mutual TLS 1.3."
        ).reloading,
        .text(
            "tls_certificate",
            \.tlsCertificate,
            limit: 4096,
            mayBeEmpty: true,
            "PEM file with the certificate that this node presents to the other cluster."
        ).reloading,
        .text("tls_key", \.tlsKey, limit: 4096, mayBeEmpty: true, "PEM file with its private key.").reloading,
        .integer(
            "connections",
            \.connections,
            1...16,
            "TCP connections that this node opens to each peer. More of them carry more over a link with packet loss."
        ).reloading,
        .size(
            "retained_log",
            \.retainedLog,
            (1 << 20)...(1 << 40),
            "Log that each node keeps only for the standby. A standby that falls further behind gets snapshots."
        ),
        .duration(
            "switchover_timeout",
            \.switchOverTimeout,
            .seconds(1)...(.seconds(600)),
            "A planned promotion is cancelled after this time, and the primary accepts writes again."
        ),
        .duration(
            "move_clients_after",
            \.moveClientsAfter,
            .seconds(1)...(.seconds(3600)),
            """
            How long a former primary waits before it asks its clients to reconnect. Allow for the global balancer's \
            health checks and the TTL of its DNS records.
            """
        ),
        .duration(
            "lag_objective",
            \.lagObjective,
            .seconds(1)...(.seconds(86_400)),
            "A standby that stays further behind than this raises the condition `StandbyLagging`."
        ),
    ]
}

extension ClusterConfiguration {
    func validateRegion(for reader: Reader, _ problems: inout ProblemList) {
        guard region.isEnabled else {
            if region.initialRole == .standby { problems.add("region.peers", "missing; list the primary's nodes") }
            return
        }
        if mode == .redis { problems.add("region.peers", "not available in Redis mode: replicate Redis instead") }
        for peer in region.peers where HostText.split(peer) == nil {
            problems.add("region.peers", value: .string(peer), HostText.addressForm)
        }
        validate(clusterID: region.peerID, "region.peer_id", &problems)
        if region.address.isEmpty {
            problems.add("region.address", "missing; where clients reach this cluster, e.g. wss://eu.example.com")
        }
        guard reader == .node else { return }
        for (key, secret) in region.secrets {
            if secret.text.utf8.count < 16 {
                problems.add(key, "must have at least 16 bytes: openssl rand -hex 32")
            } else if cluster.secrets.contains(where: { $0.value == secret }) {
                problems.add(key, "must differ from the cluster's secret, which lets its holder join as a node")
            }
        }
        let files = [
            ("tls_ca", region.tlsAuthorities), ("tls_certificate", region.tlsCertificate), ("tls_key", region.tlsKey),
        ]
        for (key, path) in files where path.isEmpty {
            problems.add("region.\(key)", "missing; links between regions use TLS (docs/operations/regions.md)")
        }
    }
}
