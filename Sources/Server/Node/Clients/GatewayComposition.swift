import ClusterConfiguration
import Gateway
import NodeAccess
import NodeLimits
import NodeSettings
import Primitives
import Sessions

extension GatewayConfiguration {
    /// The settings with which one shard's gateway starts: the common ones below, plus the node's id, the shard's
    /// index, and the quotas per user and per address.
    init(_ setup: NodeSetup, node: NodeID, shard: Int) {
        self.init(setup.configuration, setup, setup.quotas)
        self.node = node
        self.shard = shard
        publishQuota = setup.publishQuota
        addressQuota = setup.addressQuota
    }

    /// The settings that all shards have in common: the values from `configuration`, and the objects that the shards
    /// share, such as counters, audit logs and token keys. A reload calls this with the new configuration.
    ///
    /// The quotas per user and per address are left out, because those in `setup` have the rates from the node's start.
    /// A reload makes new ones (`EdgeSettings`).
    init(_ configuration: ClusterConfiguration, _ setup: NodeSetup, _ quotas: ClusterQuotas) {
        self.init(configuration)
        nodeName = setup.own.id
        run = setup.run
        // The temporary node that `vencejo restore` starts to read a backup must not add lifecycle events to its data.
        if setup.isBackupViewer { lifecycleRoom = nil }
        nodeConnections = setup.usage.connections
        nodeRefusedConnections = setup.usage.refusedConnections
        nodeUpgrades = setup.usage.upgrades
        audit = setup.audit.rooms
        denials = setup.audit.denials
        tokens = setup.tokens?.keys
        quota = setup.quota
        clusterQuota = quotas.isUsed ? quotas : nil
        refusalLog = setup.refusalLog
        admitsKeylessCalls = configuration.allAPIKeys.map(\.key.text) == [setup.supervision.optionalAPIKey]
        checksHost = setup.supervision.checksHost
        files = [StaticFile(path: "/outbox.js", type: "text/javascript; charset=utf-8", body: AssetFiles.outbox)]
        setup.demo?.install(in: &self, under: configuration)
    }
}
