import Admin
import Broker
import ClusterConfiguration
import Foundation
import PeerProtocol
import Primitives
import Rooms
import Testing
import Tokens

@testable import Node
@testable import NodeSettings
@testable import Sessions

/// `HandOverTests` is content if a setting changes any component. These settings have several readers, are converted
/// on their way, or are not covered there.
@Suite(.ownThread) struct ComponentSettingTests {
    private let scene: NodeScene
    private let secret = "0123456789abcdef0123456789abcdef"

    init() throws { scene = try NodeScene() }

    /// Semicolons stand for line breaks.
    private func load(_ text: String) throws -> ClusterConfiguration {
        try scene.configuration(text.replacing("; ", with: "\n"))
    }

    private func broker(_ file: ClusterConfiguration, shard: Int = 0, of shards: Int = 1) throws -> BrokerSettings {
        try BrokerSettings(file, node: NodeID(1), nodes: [], controlVoters: [], shard: shard, shards: shards)
    }

    private func gateway(_ file: ClusterConfiguration) throws -> GatewayConfiguration {
        GatewayConfiguration(try scene.setup(with: file), node: NodeID(1), shard: 0)
    }

    @Test func `a limit reaches each component that enforces it`() throws {
        let text = """
            [limits]; max_connections = 101; rooms_per_connection = 5; history_page = 6; room_name_bytes = 20
            redirect_above = 0.5; reserved_share = 0.1; reserved_roles = ['a']; upgrades_per_second = 4
            [resp]; max_clients = 7; max_patterns = 8; channel_prefix = 'app'; timeout = '9s'
            [raft]; tick_ms = 20; control_election_ms = 800; max_inflight_messages = 3
            """
        let file = try load(text)
        let edge = try gateway(file)
        let core = try broker(file)
        let hub = core.hub
        let resp = NodeRESPServer.settings(file, own: file.nodes[0], NodeID(1))
        expectEqual([edge.maxConnections, edge.redirectAbove, edge.reservedConnections], [101, 51, 11])
        expectEqual([edge.roomsPerConnection, edge.historyPage, edge.roomNameBytes], [5, 6, 20])
        #expect(edge.upgradeRate == RateLimit(perSecond: 4, burst: 4))
        expectEqual([hub.maxSessions, hub.historyLimit, hub.maxPatterns], [311, 6, 8])
        expectEqual([resp.maxClients, resp.patternsPerConnection, resp.channelBytes], [7, 8, 24])
        #expect(resp.idleTimeout == 9)
        let raft: [[Int]] = [core.dataRaft, core.controlRaft].map {
            [$0.electionTicks, $0.heartbeatTicks, $0.maxInflightMessages]
        }
        #expect(raft == [[30, 5, 3], [40, 5, 3]])
        let patterns: [Int] = try [0, 1].map { try broker(file, shard: $0, of: 2).hub.maxPatterns }
        #expect(patterns == [16, 8])
    }

    @Test(arguments: [false, true])
    func `a switch has the same meaning in its components`(isOn: Bool) throws {
        let text = """
            keys.ack = 'owner'; log.sync = 'never'; lifecycle.room = 'l'; mirror = [{ key_prefix = 'k', room = 'm' }]
            webhook = [{ name = 'w', url = 'http://127.0.0.1:1/', secret = '\(secret)' }]
            [auth]; default_access = 'deny'; user_header = 'X-User'; origins = ['*']; stage = 'upgrade'
            [[namespace]]; prefix = ''; class = 'retained'; priority = 'critical'; anonymous_publish = true
            """
        let file = try load(isOn ? text : "")
        let edge = try gateway(file)
        let core = try broker(file)
        let resp = NodeRESPServer.settings(file, own: file.nodes[0], NodeID(1))
        let rooms = edge.namespaces[0]
        let policy = core.hub.namespaces.policy(for: RoomName("a"))
        let own: Set<RoomName> = [RoomName("l"), RoomName("m")]
        var switches: [Bool] = [edge.deniesByDefault, edge.needsTokenAtUpgrade, edge.allowsAnonymous]
        switches += [resp.restrictsDefaultUser, !resp.syncsOnDemand, rooms.isAudited, rooms.isCritical]
        switches.append(core.keyAck == .owner)
        switches.append(policy.deliveryClass == .retained && policy.priority == .critical)
        switches.append(edge.ownRooms == own && edge.deadLetterRooms.contains(RoomName("$webhook:w")))
        switches.append(edge.userHeader == "x-user")
        #expect(switches == Array(repeating: isOn, count: 11))
    }

    @Test func `a Pusher app gets its rules, and its private channels are private in every namespace`() throws {
        let text = """
            [[namespace]]; prefix = 'shop:private-x'
            [[pusher_app]]; id = 1; key = 'a'; secret = 's'; room_prefix = 'shop:'; client_event_rate = 3
            [[pusher_app]]; id = 2; key = 'b'; secret = 's'; client_event_rate = 0; client_events = false
            subscription_count = true; webhook_url = 'http://127.0.0.1:1/'; webhook_events = ['cache_miss']
            path_prefix = 'sockets/'; trusted_roles = ['worker']
            """
        var file = try load(text)
        let apps = file.servedPusherApps.map(\.settings)
        let rules: [[Bool]] = apps.map { [$0.sharesRooms, $0.allowsClientEvents, $0.announcesCounts, $0.hasPresence] }
        #expect(rules == [[true, true, false, true], [false, false, true, true]])
        #expect(apps.map(\.clientEventRate) == [RateLimit(perSecond: 3, burst: 3), nil])
        #expect(apps.map(\.webhookEvents.count) == [0, 1])
        #expect(apps.map(\.pathPrefix) == ["", "/sockets"])
        #expect(apps.map(\.trustedRoles) == [[], ["worker"]])
        let counts: [Int] = ["a", "shop:private-x1", "$pusher:2:a", "$pusher:webhook/2"].map { (room: String) in
            GatewayNamespace(file.namespace(for: room.utf8), of: file, PrivatePrefixes(file)).privatePrefixes.count
        }
        #expect(counts == [3, 1, 1, 1])
        file.cluster.backplane = .redis
        #expect(file.servedPusherApps.map(\.settings.hasPresence) == [false, false])
    }

    #if canImport(RedisAdapter)
        @Test func `the settings of Redis mode reach the adapter and the backplane`() throws {
            let text = """
                cluster.backplane = 'redis'; gateway.broadcast_room = 'all'
                limits = { idempotency_window = '7s', pending_publishes = 7, history_page = 8 }
                [redis]; url = 'redis://ann:pw@127.0.0.1:1/2'; channel_prefix = 'p'; subscribe = 'channels'
                pool_min = 1; pool_size = 3; max_connections = 30; retry_attempts = 4; retry_on_timeout = false
                stream_readers = 5; wait_replicas = 6; connect_timeout = '1s'; socket_timeout = '2s'
                retry_base = '3s'; retry_max = '4s'; probe_interval = '6s'; wait_timeout = '8s'
                sentinels = ['127.0.0.1:2']; sentinel_master = 'm'; sentinel_user = 'u'; sentinel_password = 'w'
                """
            let file = try load(text)
            let pool = try RedisBridge.settings(file, own: file.nodes[0], seed: 1)
            let core = pool.backplane
            expectEqual([pool.poolMinimum, pool.database, pool.poolSize, pool.maxConnections], [1, 2, 3, 30])
            expectEqual([pool.retryAttempts, core.retryAttempts, core.readers, core.waitReplicas], [4, 4, 5, 6])
            expectEqual([core.pendingPublishes, core.historyLimit, core.peers.count], [7, 8, 0])
            #expect([pool.retryOnTimeout, core.retryOnTimeout, core.usesPattern] == [false, false, false])
            var times: [Interval] = [pool.connectTimeout, pool.socketTimeout, core.socketTimeout, core.retryBase]
            times += [core.retryCeiling, core.probeInterval, core.idempotencyWindow, core.waitTimeout]
            #expect(times.map(\.seconds) == [1, 2, 2, 3, 4, 6, 7, 8])
            var names: [String] = [pool.user, pool.password, pool.sentinelMaster, pool.sentinelUser]
            names += [pool.sentinelPassword, core.prefix, core.broadcastRoom, core.deployment]
            #expect(names.joined(separator: " ") == "ann pw m u w p all 2")
        }
    #endif

    @Test func `tokens need the configured audience and issuer, and name their roles in the configured claim`() throws {
        let text = "[auth]; token_secret = '\(secret)'; token_audience = 'a'; token_issuer = 'i'; token_roles = 'r'"
        let tokens = try #require(try scene.setup(with: load(text)).tokens)
        var roles: [String] = []
        for (audience, issuer) in [("a", "i"), ("b", "i"), ("a", "j")] {
            let json = #"{"sub":"u","aud":"\#(audience)","iss":"\#(issuer)","r":["staff"]}"#
            let token = try TokenKeys.sign(Array(json.utf8), secret: secret)
            let claims = try? tokens.keys.verify(ArraySlice(token.utf8), at: 1)
            roles.append(claims?.roles.joined() ?? "refused")
        }
        #expect(roles == ["staff", "refused", "refused"])
    }

    @Test func `an API key that a reload has added cannot be removed by the next one`() throws {
        let setup = try scene.setup()
        let keys = NodeAPIKeys(setup, [])
        let without = try load("")
        for file in [without, try load("auth = { api_key = 'k', hook_key = 'k' }")] { _ = try setup.live.apply(file) }
        #expect(throws: (any Error).self) { try setup.live.apply(without) }
        #expect(keys.hookKey == "k")
    }

    @Test func `the audit log has the configured size, number of files and retention`() throws {
        let path = scene.directory.path + "/audit"
        let text = "[admin]; audit_log = '\(path)'; audit_size = '4KiB'; audit_files = 2; audit_denials = false"
        let logs = try scene.setup(with: load(text)).audit.all
        try #require(logs.count == 1)
        let entry = AuditLog.Entry(.command, what: String(repeating: "x", count: 4096), client: "")
        for _ in 0..<4 { logs[0].write(entry) }
        logs[0].flush()
        func kept() -> [Int] { (1...3).filter { FileManager.default.fileExists(atPath: "\(path).\($0)") } }
        #expect(kept() == [1, 2])
        let old = Date(timeIntervalSince1970: 1)
        try FileManager.default.setAttributes([.modificationDate: old], ofItemAtPath: path + ".2")
        _ = try scene.setup(with: load(text + "; audit_retention = '30d'"))
        #expect(kept().count == 1)
    }

    @Test func `the comparison of settings covers namespaces, and follows secrets and reloads`() async throws {
        let usual = SharedSettings(try load(""))
        let text = """
            limits.idempotency_window = '1s'
            namespace = [{ prefix = '', class = 'retained', retention = { time = '2s' } }, { prefix = 'a' }]
            """
        let shown = SharedSettings(try load(text)).differences(from: usual).filter { $0.values != nil }
        let names = shown.map(\.setting).joined(separator: " ").filter { $0 != "\"" }
        let ofCatchAll = "namespace[].class namespace[].store_redis_publishes namespace[].retention.time"
        #expect(names == "limits.idempotency_window \(ofCatchAll) namespace[a]")
        let rotated = SharedSettings(try load("cluster.secret = 'new'; resp.password = 'p'"))
        #expect(rotated.differences(from: usual).map(\.setting) == ["cluster.secret"])
        let new = try load("cluster.secret = 'new'; auth.api_key = 'k'; limits.publishes_per_user = 1")
        try await scene.serve(scene.setup()) { report in
            let node = report.node
            node.agreement.adopt(AgreedSettings(revision: 1000, settings: SharedSettings(new)))
            #expect(node.agreement.warnings.count == 1)
            _ = try node.setup.live.apply(new)
            #expect(node.agreement.warnings == [])
        }
    }

    @Test func `the sizes, attempts and timeouts of clients reach their edges`() throws {
        var file = try load("")
        file.limits.maxQueue = 1
        file.limits.httpHead = 2
        file.limits.httpBody = 3
        file.limits.writeMessages = 4
        file.limits.ackWindow = 5
        file.limits.roomsPerUser = 6
        file.limits.cursorsPerUser = 7
        file.limits.handshakeTimeout = .seconds(1)
        file.limits.idleTimeout = .seconds(2)
        file.limits.slowTimeout = .seconds(3)
        file.limits.closeTimeout = .seconds(4)
        file.resp.queryBuffer = 1
        file.resp.maxBulk = 2
        file.resp.outputBuffer = 3
        file.resp.subscriberBuffer = 4
        let edge = try gateway(file)
        let resp = NodeRESPServer.settings(file, own: file.nodes[0], NodeID(1))
        expectEqual([edge.maxQueue, edge.httpHead, edge.httpBody, edge.writeMessages], [1, 2, 3, 4])
        expectEqual([Int(edge.ackWindow), Int(edge.userLimits.rooms), Int(edge.userLimits.cursors)], [5, 6, 7])
        let times: [Interval] = [edge.handshakeTimeout, edge.idleTimeout, edge.slowTimeout, edge.closeTimeout]
        #expect(times.map(\.seconds) == [1, 2, 3, 4])
        expectEqual([resp.queryBuffer, resp.request.bulk], [1, 2])
        expectEqual([Int(resp.normalOutput.hard), Int(resp.pubsubOutput.hard)], [3, 4])

        var rooms = file.namespaces[0]
        rooms.ackTimeout = .seconds(1)
        rooms.maxAttempts = 2
        rooms.countsDisconnects = false
        rooms.isKeyed = true
        rooms.keyTTL = .seconds(3)
        rooms.maxKeys = 4
        var redelivery = RedeliveryRules(timeout: .seconds(1), attempts: 2, deadLetterRoom: [])
        redelivery.countsDisconnects = false
        let rules = GatewayNamespace(rooms, of: file, PrivatePrefixes(file))
        #expect(rules.redelivery == redelivery)
        #expect(rules.table == TableRules(timeToLive: 3000, keysMax: 4, clientKey: .any, coalesces: false))
    }

    @Test func `the limits and delays of replication reach the broker`() throws {
        var file = try load("")
        file.raft.maxMessageBytes = 1
        file.raft.maxUncommittedBytes = 2
        file.raft.maxInflightBytes = 3
        file.cluster.parallelSyncs = 4
        file.cluster.parallelSyncsPerNode = 1
        file.cluster.syncRate = 5
        file.limits.pendingPublishes = 6
        file.limits.pendingBytes = 7
        file.log.cacheSize = 1024
        file.cluster.replaceAfter = .seconds(1)
        file.cluster.syncInterval = .seconds(2)
        file.keys.waiterLease = .seconds(3)
        file.lifecycle.vacatedDelay = .seconds(4)
        file.log.scrubInterval = .seconds(5)
        file.limits.overloadDelay = .seconds(6)
        let core = try broker(file)
        let raft = core.dataRaft
        expectEqual([raft.maxEntriesBytesPerMessage, raft.maxUncommittedBytes, raft.maxInflightBytes], [1, 2, 3])
        expectEqual([core.parallelSyncs, core.parallelSyncsPerNode, core.transferRate], [4, 1, 5])
        expectEqual([core.pendingPublishes, core.pendingBytes], [6, 7])
        expectEqual([core.tailBytesPerPartition], [512 / file.cluster.partitions])
        var times: [Interval] = [core.replaceAfter, core.syncInterval, core.waiterLease, core.vacatedDelay]
        times += [core.scrubInterval, core.hub.overloadDelay]
        #expect(times.map(\.seconds) == [1, 2, 3, 4, 5, 6])
    }

    @Test(arguments: [20, 21])
    func `twenty differing settings are shown, and the rest are counted`(count: Int) async throws {
        let tables: [String] = (1...count).map { "[[key_category]]; prefix = 'p\($0):'" }
        let settings = SharedSettings(try load(tables.joined(separator: "; ")))
        try await scene.run { node in
            node.agreement.adopt(AgreedSettings(revision: 1, settings: settings))
            let shown: [String] = node.agreement.warnings.filter { $0.contains("It takes effect") }
            let rest: String = node.agreement.warnings.filter { $0.hasSuffix("more settings") }.joined()
            #expect(shown.count == 20)
            #expect(rest == (count == 20 ? "" : "n1: c.toml differs in 1 more settings"))
        }
    }
}

/// Two array literals could also be an `IndexSet` or an `IndexPath`.
private func expectEqual(_ numbers: [Int], _ expected: [Int], sourceLocation: SourceLocation = #_sourceLocation) {
    #expect(numbers == expected, sourceLocation: sourceLocation)
}
