import Access
import Broker
import ClientProtocol
import ClusterConfiguration
import Gateway
import Hubs
import Keys
import LogStorage
import NodeKit
import NodeLimits
import PeerProtocol
import Primitives
import RESPServer
import Raft
import Rooms
import Sessions
import SystemOpenSSL

// Converts the configuration into the settings of each component.

extension LogSettings {
    package init(_ configuration: ClusterConfiguration) {
        self.init()
        walFileSize = configuration.log.walFileSize
        mergeLimit = configuration.log.segmentSize
        commitDelay = configuration.log.commitDelay
        let memory = MemoryBudget(configuration)
        walPlainBytes = memory.walFileBytes
        walMemoryTarget = memory.walTargetBytes
        sealedFileLimit = memory.sealedFiles
        restoreBudget = min(restoreBudget, memory.walFileBytes)
    }
}

extension NamespaceTable {
    /// Channels that only Redis clients use: key events, sharded channels and the Sentinels' own channels. Never
    /// stored.
    private static let ofRedisClients = ["__keyspace@", "__keyevent@", "__sentinel__:", "\u{1}"].map { prefix in
        NamespacePolicy(prefix: Array(prefix.utf8), deliveryClass: .bestEffort)
    }

    package convenience init(_ configuration: ClusterConfiguration) {
        self.init(
            NamespaceTable.ofRedisClients + configuration.namespaces.map(NamespacePolicy.init),
            limits: RoomLimits(
                roomsPerPartition: configuration.limits.roomsPerPartition,
                producersPerRoom: configuration.limits.producersPerRoom,
                keyWindow: configuration.limits.idempotencyWindow.milliseconds
            )
        )
    }
}

extension NamespacePolicy {
    fileprivate init(_ namespace: ClusterConfiguration.Namespace) {
        self.init(
            prefix: namespace.prefixBytes,
            deliveryClass: namespace.deliveryClass == .bestEffort
                ? .bestEffort : namespace.deliveryClass == .retained ? .retained : .guaranteed,
            priority: RoomPriority(rawValue: UInt8(namespace.priority.rank)) ?? .normal,
            retentionCount: UInt64(namespace.retention.count),
            retentionBytes: UInt64(namespace.retention.bytes),
            retentionMilliseconds: namespace.retention.time.milliseconds,
            messageTimeToLive: namespace.messageTTL.milliseconds
        )
        storesRedisPublishes = namespace.storesRedisPublishes
        keepsReadMarkers = namespace.keepsReadMarkers
        leaveDelay = UInt32(namespace.leaveDelay.milliseconds)
        guard namespace.isEditable else { return }
        edits = EditRules(
            maxBytes: UInt32(clamping: namespace.maxFoldedSize),
            allowsSenders: namespace.allowsClientEdits
        )
    }
}

extension ChannelNames {
    package init(_ configuration: ClusterConfiguration) {
        self.init(prefix: configuration.resp.channelPrefix, broadcastRoom: configuration.gateway.broadcastRoom)
    }
}

extension PartitionMap {
    package init(_ configuration: ClusterConfiguration, shards: Int) {
        self.init(partitions: configuration.cluster.partitions, shards: shards, hasMesh: configuration.mode == .cluster)
    }
}

extension KeyedRooms {
    package convenience init(_ configuration: ClusterConfiguration) {
        self.init(
            names: Set(configuration.roomsOfNodes.map { RoomName($0) }),
            namespaces: configuration.namespaces.map { ($0.prefixBytes, $0.isKeyed) },
            byClient: configuration.namespaces.filter { $0.clientKey == .clientID }.map(\.prefixBytes)
        )
    }
}

extension MessageLimits {
    package init(_ configuration: ClusterConfiguration) {
        let largest = max(MessageLimits.leastDefault, configuration.limits.maxSize)
        self.init(
            configuration.namespaces.map { ($0.prefixBytes, $0.maxMessageSize > 0 ? $0.maxMessageSize : largest) },
            other: largest
        )
    }
}

extension HubSettings {
    package init(_ configuration: ClusterConfiguration, shard: Int, map: PartitionMap) {
        self.init(shard: shard, map: map, namespaces: NamespaceTable(configuration))
        // The reader of a durable stream can need sessions for its feed, its member, and that of its last poll.
        maxSessions = 3 * configuration.limits.maxConnections + 1
        maxSubscriptions = configuration.limits.subscriptions
        maxPatterns = configuration.resp.maxPatterns
        channelNames = ChannelNames(configuration)
        keyedRooms = KeyedRooms(configuration)
        historyLimit = configuration.limits.historyPage
        movesAllWhenCutOff = configuration.drain.movesAllWhenCutOff
    }
}

extension BrokerSettings {
    package init(
        _ configuration: ClusterConfiguration,
        node: NodeID,
        nodes: [ClusterNode],
        controlVoters: [NodeID],
        shard: Int,
        shards: Int,
        shared: SharedSettings? = nil
    ) throws {
        self.init(
            node: node,
            nodes: nodes,
            controlVoters: controlVoters,
            hub: HubSettings(configuration, shard: shard, map: PartitionMap(configuration, shards: shards)),
            replicationFactor: configuration.replicationFactor,
            seed: try SecureRandom.number()
        )
        let raft = configuration.raft
        let memory = MemoryBudget(configuration)
        func ticks(_ interval: Interval) -> Int { max(1, Int(interval.nanoseconds / raft.tick.nanoseconds)) }
        var data = RaftSettings()
        data.electionTicks = ticks(raft.election)
        data.heartbeatTicks = ticks(raft.heartbeat)
        data.maxEntriesBytesPerMessage = raft.maxMessageBytes
        data.maxInflightMessages = raft.maxInflightMessages
        data.maxInflightBytes = memory.inflightBytes
        data.maxUncommittedBytes = raft.maxUncommittedBytes
        dataRaft = data
        data.electionTicks = ticks(raft.controlElection)
        controlRaft = data
        raftTick = raft.tick
        scrubInterval = configuration.log.scrubInterval
        keepalive = configuration.liveness.keepalive
        suspectAfter = configuration.liveness.suspect
        rankDelay = configuration.liveness.rankDelay
        // Redis clients have sessions too.
        hub.maxSessions += configuration.resp.maxClients
        // A shard that takes the others' clients needs room for their patterns.
        if RESPAffinity(configuration, shards: shards)?.shard == shard { hub.maxPatterns *= shards }
        pendingPublishes = configuration.limits.pendingPublishes
        pendingBytes = memory.pendingBytes
        replyBytes = memory.replyBytes
        hub.overloadDelay = configuration.limits.overloadDelay
        link = LinkLimits(capacity: configuration.mesh.queue)
        replaceAfter = configuration.cluster.replaceAfter
        loadRule.hotShare = configuration.cluster.hotShare
        loadRule.hotRate = Double(configuration.cluster.hotRate)
        loadRule.hotAfter = configuration.cluster.hotAfter
        loadRule.autoBalance = configuration.cluster.autoBalance
        highestFeatureLevel = UInt16(configuration.cluster.highestFeatureLevel)
        parallelSyncs = configuration.cluster.parallelSyncs
        if case let most = configuration.cluster.parallelSyncsPerNode, most > 0 { parallelSyncsPerNode = most }
        syncInterval = configuration.cluster.syncInterval
        transferRate = configuration.cluster.syncRate
        meetingTime = .seconds(2)
        gossips = configuration.gossips
        snapshotEntries = UInt64(configuration.log.snapshotEveryEntries)
        tailBytesPerPartition = memory.tailBytes
        foldedBytesPerPartition = configuration.log.foldedCacheSize / configuration.cluster.partitions
        keyPartitions = configuration.keys.partitions
        waiterLease = configuration.keys.waiterLease
        replicaReadLag = configuration.keys.replicaReadLag
        lifecycleRoom = configuration.lifecycleRoom
        vacatedDelay = configuration.lifecycle.vacatedDelay
        mirrors = configuration.mirrors.map {
            MirrorSettings(prefix: Array($0.keyPrefix.utf8), room: RoomName($0.room))
        }
        keyAck = configuration.keys.ack == .owner ? .owner : .quorum
        let shared = shared ?? SharedSettings(configuration)
        keyMemory = shared.keyMemory
        keyCategories = shared.keyCategories
        scriptInstructions = shared.scriptInstructions
        idempotencyLimit = shared.idempotencyLimit
        digests = shared.digests
    }
}

extension GatewayConfiguration {
    /// The settings that follow from the configuration alone.
    package init(_ configuration: ClusterConfiguration) {
        self.init()
        let limits = configuration.limits
        version = "vencejo \(BuildInfo.version)"
        maxConnections = limits.maxConnections
        redirectAbove = Int((Double(maxConnections) * limits.redirectAbove).rounded(.up))
        reservedConnections = Int((Double(maxConnections) * limits.reservedShare).rounded(.up))
        reservedRoles = limits.reservedRoles
        maxSize = limits.maxSize
        let privatePrefixes = PrivatePrefixes(configuration)
        namespaces = configuration.namespaces.map { GatewayNamespace($0, of: configuration, privatePrefixes) }
        if limits.upgradesPerSecond > 0 {
            upgradeRate = RateLimit(perSecond: limits.upgradesPerSecond, burst: limits.upgradesPerSecond)
        }
        maxQueue = limits.maxQueue
        roomNameBytes = limits.roomNameBytes
        userLimits = UserLimits(rooms: UInt32(limits.roomsPerUser), cursors: UInt32(limits.cursorsPerUser))
        roomsPerConnection = limits.roomsPerConnection
        httpHead = limits.httpHead
        httpBody = limits.httpBody
        ackWindow = UInt32(limits.ackWindow)
        historyPage = limits.historyPage
        writeLimit = limits.writeLimit
        writeMessages = limits.writeMessages
        compressionWindowBits = limits.compressionWindowBits
        compressionMemoryLevel = limits.compressionMemoryLevel
        socketSendBuffer = limits.socketSendBuffer
        socketReceiveBuffer = limits.socketReceiveBuffer
        handshakeTimeout = limits.handshakeTimeout
        idleTimeout = limits.idleTimeout
        slowTimeout = limits.slowTimeout
        closeTimeout = limits.closeTimeout
        if let profile = configuration.heartbeats.first(where: { $0.name == "standard" }) {
            pingInterval = profile.pingInterval
            pingTimeout = profile.pingTimeout
        }
        broadcastRoom = configuration.gateway.broadcastRoom
        lifecycleRoom = configuration.lifecycleRoom
        ownRooms = Set(
            [configuration.lifecycleRoom].compactMap { $0 } + configuration.mirrors.map { RoomName($0.room) }
        )
        deadLetterRooms = Set(configuration.allWebhooks.map { RoomForwarder.deadLetterRoom(of: $0.name) })
        pusherApps = configuration.servedPusherApps
        allowsAnonymous = configuration.namespaces.contains { $0.anonymousSubscribe || $0.anonymousPublish }
        deniesByDefault = configuration.auth.closesRooms
        hasAuthorizer = !configuration.auth.connectURL.isEmpty
        refreshHook = HookEndpoint(.refresh, configuration.auth.refreshURL)
        forwardedHeaders = ForwardedHeaders(
            passed: configuration.auth.connectHeaders,
            emulated: configuration.auth.emulatedHeaders
        )
        base64JSON =
            switch configuration.gateway.base64JSON {
            case .auto: .auto
            case .value: .value
            case .text: .text
            }
        forwardsHeadersToRPC = configuration.gateway.forwardsHeadersToRPC
        passesTraces = configuration.openTelemetry.isEnabled
        userHeader = configuration.auth.userHeader.lowercased()
        trustedProxies = configuration.gateway.trustedProxies.compactMap { IPNetwork($0) }
        takesProxyHeaders = configuration.gateway.takesProxyHeaders
        hasStrictStreams = configuration.gateway.hasStrictStreams
        protectsStreams = configuration.gateway.protectsStreams
        needsTokenAtUpgrade = configuration.auth.stage == .upgrade
        tokenCookie = Array(configuration.auth.tokenCookie.utf8)
        apiKey = Array(configuration.auth.apiKey.text.utf8)
        apiErrorsInBody = configuration.auth.apiErrorMode == .reply
        origins = OriginPatterns(configuration.auth.origins)
    }
}

extension GatewayNamespace {
    /// The settings of a namespace that the client edge needs.
    package init(
        _ namespace: ClusterConfiguration.Namespace,
        of configuration: ClusterConfiguration,
        _ privatePrefixes: PrivatePrefixes
    ) {
        let profile = configuration.heartbeat(of: namespace)
        self.init(prefix: namespace.prefixBytes)
        anonymousSubscribe = namespace.anonymousSubscribe
        anonymousPublish = namespace.anonymousPublish
        subscribeRoles = namespace.subscribeRoles
        publishRoles = namespace.publishRoles
        sharedCursorRoles = namespace.sharedCursorRoles
        self.privatePrefixes = privatePrefixes.within(namespace)
        hasConnectionQuota = namespace.clusterConnections > 0
        publishRate = namespace.publishRate
        publishBurst = namespace.publishBurst
        maxMessageSize = namespace.maxPublicationBytes(limits: configuration.limits)
        compression = namespace.compression
        hasDeltas = namespace.hasDeltas && configuration.mode != .redis
        presence = PresenceRules(
            answers: namespace.presence,
            announces: namespace.joinLeave,
            announcesToAll: namespace.forcesJoinLeave,
            dataBytes: namespace.presenceData
        )
        if namespace.isKeyed {
            table = TableRules(
                timeToLive: namespace.keyTTL.milliseconds,
                keysMax: namespace.maxKeys,
                clientKey: namespace.clientKey == .clientID ? .client : namespace.clientKey == .userID ? .user : .any,
                coalesces: namespace.coalesces
            )
        }
        hooks.subscribe = HookEndpoint(.subscribe, namespace.subscribeURL)
        hooks.subRefresh = HookEndpoint(.subRefresh, namespace.subRefreshURL)
        hooks.publish = HookEndpoint(.publish, namespace.publishURL)
        recovery = namespace.autoCacheRecover ? .automaticCache : namespace.recoveryMode == .cache ? .cache : .stream
        reportsMembers = namespace.reportsMembers
        isEditable = namespace.isEditable
        keepsReadMarkers = namespace.keepsReadMarkers
        allowsPrefixes = namespace.allowsPrefixes
        countsDeliveries = namespace.countsDeliveries
        if namespace.ackTimeout > .zero {
            redelivery = RedeliveryRules(
                timeout: namespace.ackTimeout,
                attempts: namespace.maxAttempts,
                deadLetterRoom: Array(namespace.deadLetterRoom.utf8)
            )
            redelivery?.countsDisconnects = namespace.countsDisconnects
        }
        isCritical = namespace.priority == .critical
        isAudited = namespace.deliveryClass == .retained
        heartbeat = Heartbeat(pingInterval: profile.pingInterval, pingTimeout: profile.pingTimeout)
    }
}

extension ClusterConfiguration {
    package var lifecycleRoom: RoomName? { lifecycle.room.isEmpty ? nil : RoomName(lifecycle.room) }
}
