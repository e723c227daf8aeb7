import Broker
import Cluster
import ClusterConfiguration
import NodeAccess
import SystemOpenSSL

// Converts the `[region]` section into the settings of the brokers and the links.

extension RegionSettings {
    init(_ region: ClusterConfiguration.Region) {
        self.init()
        startsAsStandby = region.initialRole == .standby
        address = region.address
        expectedPeer = ClusterID(region.peerID)
        retainedBytes = region.retainedLog
        switchOverTimeout = region.switchOverTimeout
    }
}

extension RegionLinkSettings {
    static let keys = ["peers", "connections", "secret", "secondary_secret", "tls_ca", "tls_certificate", "tls_key"]
        .map { "region.\($0)" }

    init(_ region: ClusterConfiguration.Region) throws {
        self.init(
            secret: Array(region.secret.text.utf8),
            tls: try region.makeTLS(),
            version: RegionMessage.version,
            messageLimit: RegionMessage.byteLimit
        )
        secondarySecret = Array(region.secondarySecret.text.utf8)
        connections = region.connections
        peers = try region.peers.map { try GossipSeed($0, defaultPort: ClusterConfiguration.Region.defaultPort) }
    }
}
