import Broker
import Cluster
import ClusterConfiguration
import Gateway
import NodeKit
import PeerProtocol
import Primitives
import Sessions
import TestKit
import Testing
import Tokens

@testable import Node
@testable import NodeAccess
@testable import NodeMonitoring
@testable import NodeSettings

/// What a node makes of its settings, at its start and at a reload.
@Suite(.ownThread) struct NodeSettingTests {
    private let scene: NodeScene
    private let secret = "0123456789abcdef0123456789abcdef"

    init() throws { scene = try NodeScene() }

    @Test func `a reload replaces signing keys and API keys, but cannot turn them off`() async throws {
        let tokens = "auth.token_secret = 'new-\(secret)'\n"
        let api = "auth.api_key = 'api-\(secret)'\n"
        let setup = try scene.setup("auth.token_secret = '\(secret)'\n" + api)
        let keys = NodeAPIKeys(setup, [])
        for (text, reason) in [
            (api, "turning off tokens"), (tokens, "removing the last API key"),
            (
                tokens + api + "auth.token_issuer = 'i'\nauth.token_keys = 'https://127.0.0.1:1/keys'",
                "changing the URL"
            ),
        ] {
            let failure = await NodeScene.failure { _ = try setup.live.apply(scene.configuration(text)) }
            #expect(failure.contains(reason))
            #expect(keys.hookKey.isEmpty, "hooks never get the API key unless it is also the hook key")
        }
        _ = try setup.live.apply(scene.configuration(tokens + api + "auth.hook_key = 'hook-\(secret)'"))
        let signed = try [secret, "new-\(secret)"].map { try TokenKeys.sign(Array(#"{"sub":"a"}"#.utf8), secret: $0) }
        #expect(signed.map { (try? setup.tokens?.keys.verify(ArraySlice($0.utf8), at: 1)) != nil } == [false, true])
        #expect(keys.hookKey == "hook-\(secret)")
    }

    @Test(.enabled(if: Certificates.canBeMade))
    func `certificates are reloaded, and a bad file is reported with its setting`() async throws {
        let files = try Certificates()
        var new = try scene.configuration()
        new.tls.certificates = [files.path("server.crt")]
        new.tls.keys = [files.path("server.key")]
        let live = LiveSettings(new)
        let tls = try #require(try ClientCertificates(new, live)).tls
        let first = tls.current
        _ = try live.apply(new)
        let failure = await NodeScene.failure { _ = try live.apply(scene.configuration()) }
        #expect(tls.current !== first)
        #expect(failure.contains("requires a restart"))
        new.region.peers = ["192.0.2.1"]
        new.region.connections = 5
        new.region.secondarySecret = .init("old")
        new.region.tlsAuthorities = files.path("ca.crt")
        new.region.tlsCertificate = files.path("client.crt")
        new.region.tlsKey = files.path("client.key")
        let links = try RegionLinkSettings(new.region)
        #expect("\(links.peers.map(\.port)) \(links.connections) \(links.secondarySecret.count)" == "[7950] 5 3")
        new.tls.clientAuthorities = files.path("none")
        new.auth.tokenKeys = files.path("none")
        new.region.tlsKey = files.path("none")
        let settings = withExtendedLifetime(files) { NodeWarnings.files(new).map { $0.prefix { !": ".contains($0) } } }
        #expect(settings == ["tls.client_ca", "auth.token_keys", "region.tls_key"])
    }

    @Test func `a low feature level is explained, unless it is wanted`() throws {
        func warnings(at level: UInt16, _ text: String = "") throws -> [String] {
            let members: [(name: String, level: UInt16?, version: String?)] = [
                ("n2", FeatureLevel.newest, BuildInfo.version), ("n3", level, "0.6.0"),
            ]
            return NodeWarnings.lowLevel(level, try scene.configuration(text), members: members)
        }
        #expect(try warnings(at: 6) == ["the feature level stays at 6: n3 needs an upgrade"])
        #expect(try warnings(at: FeatureLevel.newest).isEmpty)
        #expect(try warnings(at: 6, "gossip.enabled = false\ncluster.replication_factor = 1").isEmpty)
        let pinned = "cluster.highest_feature_level = 6\n"
        #expect(try warnings(at: 6, pinned).isEmpty)
        #expect(try warnings(at: 7, pinned).map { $0.hasSuffix("too late: the cluster is at level 7") } == [true])
        #expect(try warnings(at: 5).map { $0.hasPrefix("the cluster serves nobody at feature level 5") } == [true])
    }

    @Test(arguments: [BuildInfo.version, "0.10.0", "12.0.0-rc1"])
    func `a member of this or a later version holds the level back only by its pin`(version: String) throws {
        let warnings = NodeWarnings.lowLevel(6, try scene.configuration(""), members: [("n2", 6, version)])
        #expect(warnings == ["the feature level stays at 6: n2 pins it with cluster.highest_feature_level"])
    }

    @Test func `each shared setting that differs is named with both values, unless it may be a secret`() async throws {
        let text = """
            keys = { max_memory = '2MiB', max_memory_policy = 'allkeys-lru', ack = 'owner', \
            script_instructions = 2000000 }
            limits = { rooms_per_partition = 16, producers_per_room = 2, idempotency_memory = '3MiB' }
            namespace = [{ prefix = '', priority = 'low', message_ttl = '5s', retention = { count = 6, bytes = 7168 } }]
            key_category = [{ prefix = 'a', ttl = '8s', max_ttl = '9s', ttl_spread = 10, patterns = ['a*'] }]
            resp.password = '\(secret)'
            """
        let cluster = SharedSettings(try scene.configuration("key_category = [{ prefix = 'a', name = 'b' }]"))
        let differences = SharedSettings(try scene.configuration(text)).differences(from: cluster)
        let shown = differences.map { "\($0.setting.split(separator: ".").last ?? "")=\($0.values?.file ?? "?")" }
        let expected = """
            max_memory=2MiB max_memory_policy=allkeys-lru ack=owner script_instructions=2000000 \
            rooms_per_partition=16 producers_per_room=2 idempotency_memory=3MiB store_redis_publishes=true \
            priority=low count=6 bytes=7KiB message_ttl=5s name=a ttl=8s max_ttl=9s ttl_spread=10 patterns=[a*] \
            password=?
            """
        #expect(shown.joined(separator: " ").filter { $0 != "\"" } == expected)
        let agreed = [1, 2].map { (factor: Int) in
            AgreedSettings(revision: UInt64(factor), settings: SharedSettings(replicationFactor: factor))
        }
        try await scene.run { node in
            for revision in [0, 1, 0] { node.agreement.adopt(agreed[revision]) }
            let event = "settings: the cluster follows new settings: cluster.replication_factor = 2 (was 1)"
            #expect(NodeScene.events(of: node) == [event])
        }
        try await scene.run { node in
            let warning = "n1: c.toml says cluster.replication_factor = 3, and the cluster follows 2."
            #expect(node.agreement.warnings.first?.hasPrefix(warning) == true)
        }
    }

    @Test func `each limit alone is enough to be enforced, and each lax log is doubted after a power failure`() throws {
        for (text, expected) in [
            ("limits.connections_per_address = 1", "connections keys"), ("limits.publishes_per_user = 1", "users keys"),
            ("limits.connections_per_user = 1", "connections keys"), ("keys.sync = 'always'", "none"),
            ("limits.upgrades_per_address = 1", "addresses keys"), ("log.sync = 'never'", "all"),
            ("limits.publishes_per_address = 1", "addresses keys"),
            ("role = [{ name = 'a', publishes_per_address = 1 }]", "connections addresses keys"),
        ] {
            let setup = try scene.setup(text)
            let parts: [(String, AnyObject?)] = [
                ("connections", setup.quota), ("users", setup.publishQuota), ("addresses", setup.addressQuota),
            ]
            let names: [String] = parts.filter { $0.1 != nil }.map(\.0) + ["\(setup.unsyncedLogs)"]
            #expect(names.joined(separator: " ") == expected, "\(text)")
        }
    }

    @Test func `a node starts without the audit log of denials, but not without another one`() async throws {
        for name in ["a.denials", "b.keys"] { try scene.directory.write("", to: "\(name)/file") }
        func audit(_ name: String) throws -> AuditTrail {
            try scene.setup("admin = { audit_log = '\(scene.directory.path)/\(name)', audit_keys = ['k'] }").audit
        }
        let failure = await NodeScene.failure { _ = try audit("b") }
        #expect(try failure.hasPrefix("admin.audit_log") && audit("a").all.count == 2 && audit("c").all.count == 3)
    }

    @Test func `the chat is served only on loopback, and only where guests may read and publish`() throws {
        let guests = "anonymous_subscribe = true, anonymous_publish = true"
        var open = try scene.configuration("namespace = [{ prefix = '', \(guests) }]")
        var gateway = GatewayConfiguration()
        ChatDemo(open)?.install(in: &gateway, under: open)
        let rooms = try #require(gateway.namespaces.last)
        #expect(rooms.prefix == Array("demo:".utf8))
        #expect(rooms.presence.answers)
        #expect(rooms.presence.dataBytes == 512)
        var unread = open
        var unwritten = open
        unread.namespaces[0].anonymousSubscribe = false
        unwritten.namespaces[0].anonymousPublish = false
        open.nodes.append(open.nodes[0])
        open.nodes[1].host = "192.0.2.1"
        #expect([unread, unwritten, open].allSatisfy { ChatDemo($0) == nil })
    }

    @Test func `the settings of links, regions and outgoing requests reach their components`() throws {
        var file = try scene.configuration("http_client = { connect_timeout = '1s', idle_timeout = '2s' }")
        file.mesh.queue = 1
        file.mesh.bulkQueue = 2
        file.mesh.bulkAhead = 3
        file.httpClient.maxResponseSize = 5
        file.region.initialRole = .standby
        file.region.retainedLog = 7
        file.region.switchOverTimeout = .seconds(9)
        file.region.peerID = ClusterID(high: 1, low: 2).description
        let mesh = try [1, 200].map { try MeshSettings(file.mesh, keepalive: .milliseconds($0), farewell: .zero) }
        #expect([mesh[0].maxQueue, mesh[0].maxBulkQueue, mesh[0].bulkAhead] == [1, 2, 3])
        let region = RegionSettings(file.region)
        let http = file.httpClientOptions(connections: 4)
        let times = mesh.map(\.maxSilence) + [region.switchOverTimeout, http.connectTimeout, http.idleTimeout]
        #expect(times.map { $0?.seconds } == [3, 6, 9, 1, 2])
        #expect([region.retainedBytes, http.bodyMax, http.connections] == [7, 5, 4])
        #expect(region.startsAsStandby)
        #expect(region.expectedPeer == ClusterID(high: 1, low: 2))
    }

    @Test func `only two automatic shards with one partition of keys keep Redis clients together`() throws {
        let texts = ["", "cluster.partitions = 1", "cluster.threads = 2", "keys.partitions = 2"]
        #expect(try texts.map { RESPAffinity(try scene.configuration($0), shards: 2)?.shard } == [0, 1, nil, nil])
        #expect(RESPAffinity(try scene.configuration(), shards: 3) == nil)
    }
}
