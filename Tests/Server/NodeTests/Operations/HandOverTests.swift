import Broker
import Foundation
import Gateway
import LogStorage
import Logging
import Primitives
import Sessions
import Testing

@testable import ClusterConfiguration
@testable import Node
@testable import NodeSettings

/// A setting that is parsed and validated but never passed to a component would be silently ignored.
@Suite struct HandOverTests {
    /// Sections and settings that a part of the node reads from the configuration itself.
    private static let usedElsewhere: [String: [String]] = [
        "NodeAdmin, AuditLog": ["admin"],
        "NodeDrain": ["drain"],
        "ClientCertificates": ["tls"],
        "NodeMesh": ["mesh", "cluster.name", "cluster.id", "cluster.secret", "cluster.secondary_secret"],
        "RegionComposition, NodeRegion": ["region"],
        "NodeGossip": ["gossip"],
        "RedisBridge": ["redis"],
        "NodeRESPServer": ["resp.announce"],
        "HTTPClientSettings, ClientListeners, ClientTokens": ["http_client"],
        "NodeMetrics": ["slo"],
        "SpanExporter": ["opentelemetry.max_spans_per_second"],
        "NodeSetup": ["cluster.threads", "cluster.io_uring", "cluster.busy_polling"],
        "ClientListeners": ["gateway.listen_backlog", "gateway.rpc_url", "gateway.rpc_routes"],
        "ShimListeners": ["resp.cluster_redirects", "resp.socket_mode"],
        "ShardForwarders": [
            "lifecycle.stream", "lifecycle.stream_length", "auth.webhook_secret", "limits.webhook_backlog",
            "auth.webhook_previous_secret",
        ],
        "NodeStorage, DiskWatch": ["log.sync", "log.min_free_disk"],
        "HeldLog": ["log.backup_hold_size", "log.backup_hold_time"],
        "ClientTokens": ["secret", "keys", "audience", "issuer", "roles"].map { "auth.token_\($0)" },
        "ShardHooks": ["auth.hook_key", "auth.binary_encoding", "auth.hook_headers"],
        "ConnectionPlaces, UserRates": [
            "limits.connections_per_address", "limits.connections_per_user", "limits.publishes_per_user",
        ],
        "the namespaces, which inherit them": ["log.retention_time", "log.retention_count", "log.retention_bytes"],
        "validation": ["auth.allow_anonymous_on_public"],
    ]

    private static let base: ClusterConfiguration = {
        var configuration = ClusterConfiguration()
        configuration.nodes = [ClusterConfiguration.Node()]
        // Other settings have no effect without these.
        configuration.namespaces[0].ackTimeout = .seconds(7)
        configuration.namespaces[0].isKeyed = true
        configuration.namespaces[0].isEditable = true
        return configuration
    }()

    /// The settings of all components, as text.
    private func components(_ configuration: ClusterConfiguration) throws -> String {
        let id = NodeID(1)
        let own = configuration.nodes[0]
        let logger = Logger(label: "test")
        let nodes = [ClusterNode(id: id, name: "n1", host: "127.0.0.1", meshPort: 1, zone: "", weight: 1)]
        var broker = try BrokerSettings(configuration, node: id, nodes: nodes, controlVoters: [id], shard: 0, shards: 1)
        // The digests only compare the files of nodes.
        broker.seed = 0
        broker.digests = [:]
        let live = LiveSettings(configuration)
        let setup = try NodeSetup(configuration, own: own, addresses: OwnAddresses(own), live: live, logger: logger)
        var gateway = GatewayConfiguration(setup, node: id, shard: 0)
        gateway.run = RunID(0)
        let resp = NodeRESPServer.settings(configuration, own: own, id)
        var text = "\(broker) \(gateway) \(LogSettings(configuration)) \(resp)"
        // The text of a class is only its name.
        dump(broker.hub.namespaces, to: &text)
        return text
    }

    /// Values as they would appear in an environment variable.
    private func values(_ type: String, _ allowed: String) -> [String] {
        switch type {
        case "boolean": ["true", "false"]
        case "choice": allowed.split { "\", ".contains($0) }.map(String.init)
        case "string": ["critical"]
        case "list": ["10.0.0.0/8"]
        case "table": ["{ count = 7 }"]
        default: allowed.components(separatedBy: " ").flatMap { $0.components(separatedBy: "...") }
        }
    }

    @Test("every setting changes the settings of a component, or is listed with the part that reads it")
    func everySetting() throws {
        let usual = try components(HandOverTests.base)
        try #require(try components(HandOverTests.base) == usual, "the text depends on the configuration alone")
        let elsewhere = Set(HandOverTests.usedElsewhere.values.joined())
        var known = Set(SectionBinding.all.map(\.name))
        var lost: [String] = []
        func check(_ name: String, _ values: [String], _ set: (String, inout ClusterConfiguration) -> Void) throws {
            for value in values {
                var changed = HandOverTests.base
                set(value, &changed)
                if changed != HandOverTests.base, try components(changed) != usual { return }
            }
            lost.append(name)
        }
        for section in SectionBinding.all where !elsewhere.contains(section.name) {
            for setting in section.descriptions {
                known.insert(setting.keyPath)
                guard !elsewhere.contains(setting.keyPath) else { continue }
                try check(setting.keyPath, values(setting.type, setting.allowed)) { value, configuration in
                    var variables = SettingVariables([SettingVariables.name(setting.keyPath): value])
                    var problems = ProblemList(source: "test")
                    section.override(&variables, &configuration, &problems)
                }
            }
        }
        for setting in ClusterConfiguration.Namespace.settings {
            try check("namespace[].\(setting.key)", values(setting.type, setting.allowed)) {
                _ = setting.assign(setting.parse($0), &$1.namespaces[0])
            }
        }
        #expect(lost == [], "pass them on in ComponentSettings.swift, or add them to usedElsewhere")
        #expect(elsewhere.subtracting(known).sorted() == [], "there are no such settings: remove them from the list")
    }
}
