import Admin
import BackupEngine
import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Hubs
import Locks
import Logging
import NIOCore
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import Synchronization

extension NodeService {
    /// Starts the backplane of a node in cluster mode, or in standalone mode, which is a cluster of one node.
    static func startCluster(_ setup: NodeSetup, _ parts: inout RunningParts) async throws -> NodeBackplane {
        let configuration = setup.configuration
        try await UpgradeCheck.run(setup)
        let loops = setup.makeLoops()
        parts.add(.loops) { try? await loops.shutDown() }
        let inboxes = ShardInboxes(loops, setup.logger)

        var opened = try NodeStorage.open(setup) { inboxes.post(.flushed($0)) }
        let storage = opened.storage
        parts.add(.log) { await storage.stop() }
        if !setup.supervision.reportsWarnings {
            for warning in warnings(setup, storage) { setup.logger.warning("\(warning)") }
        }

        if let name = configuration.discoveryName, storage.members == nil, setup.joinsIfEmpty {
            setup.logger.notice("\(NodeReport.waitingToJoin(name))")
        }

        // The mesh starts first, because a new cluster forms over it.
        let mesh = configuration.mode == .cluster ? try await NodeMesh.start(setup, storage, loops[0], inboxes) : nil
        if let mesh { parts.add(.mesh) { await mesh.stop() } }
        let cluster = try await Systemd.whileWaitingForPeers { try await KnownCluster.find(setup, storage, mesh) }

        // From here on, the node can shut down cleanly.
        let isEmbedded = setup.isBackupViewer || setup.supervision.handlesSignals
        let stopRequest = await StopRequest(setup.logger, handlesSignals: !isEmbedded)
        let events = EventLog(setup)
        if let notice = cluster.restoreNotice { events.append(kind: "recovery", notice) }
        // A node that was removed from the cluster stops.
        let members = ClusterMembers(cluster.members, setup, storage, mesh, events) { stopRequest.request() }
        let node = try NodeRuntime(setup, storage, inboxes, mesh, members, events)
        if let carrier = node.regionCarrier { parts.add(.region) { await carrier.stop() } }
        let shards = try BrokerShards(on: loops, node, cluster, &opened.recovery)
        let partitions = shards.runtimes[0].broker.settings.hub.map
        try await shards.start()
        shards.followReloads(of: node)
        let first = loops[0]
        try await first.loop.submit { storage.watermarks.begin(on: first) { mesh?.links.announce($0) } }.get()
        let carrier = mesh.map { MeshEmulationCarrier(mesh: $0.links, members: members) }
        let emulation = EmulationRelay(shards.runtimes.map(\.gateway), carrier: carrier)
        try await emulation.open()
        // Messages from other nodes are delivered only once there are brokers.
        let relay = try await mesh?.open(node, shards, emulation)
        if let mesh {
            try await first.loop.submit {
                setup.quotas.startReporting(on: first, mesh.links, while: { setup.clusterQuotas != nil })
            }.get()
        }

        try await node.regionCarrier?.start(inboxes, partitions)
        node.regionCarrier?.setDialling(node.mayDialRegion)
        let gossip = configuration.gossips ? try await NodeGossip.start(node, shards) : nil
        if let gossip { parts.add(.gossip) { await gossip.stop() } }
        let redis: RedisBridge? = setup.isolation.isOn ? nil : try await startPool(setup, on: loops[0], events)
        parts.add(.redis) {
            await redis?.stop()
            await node.takeover.stop()
        }

        let isStandalone = configuration.mode == .standalone
        let report = NodeReport(node: node, shards: loops, redis: redis)
        let revocations = followRedisRevocations(node, report)
        parts.add(.fence) { revocations.cancel() }
        let sessions = ClusterSessions(
            setup,
            identity: node.identity.text,
            shards.runtimes.map(\.gateway),
            MeshSessionPeers(node: setup.own.id, members: node.members, relay: relay)
        )
        let control = NodeControl(members: members, records: node.records, inboxes: inboxes, report: report)
        try await sessions.open { await control.run("revoke", $0) }
        let outboxes = NodeOutboxes(node, shards, relay)
        parts.add(.outboxes) { await outboxes.stop() }
        let founding = FoundingRequest(node, stopRequest)
        let probes = shards.runtimes.map {
            ShardProbe($0.gateway, hub: $0.broker.hub, broker: $0.broker, resp: $0.resp, shards: loops.count)
        }
        let host = NodeBackupHost(node: node, relay: relay)
        let backup = NodeBackup(host)
        return NodeBackplane(
            edges: shards.edges,
            events: events,
            diagnostics: NodeDiagnostics(setup, setup.live, probes, events),
            stopRequest: stopRequest,
            report: report,
            redisHealth: {
                let used: RedisBridge? = await node.takeover.bridge() ?? redis
                return await used?.health() ?? AdminRoutes.redisDisabled(standalone: isStandalone)
            },
            sessions: sessions,
            revocations: {
                cluster.isJoining && !node.records.areKnown.load(ordering: .acquiring)
                    ? nil : node.records.revocations.withLock { $0 }
            },
            hasUnsaved: { await shards.hasUnsaved() },
            command: { $0 == "bootstrap" ? await founding.answer($1) : await control.run($0, $1) },
            identity: storage.identity,
            log: node.writer,
            leadership: shards.leadership,
            control: control,
            founding: founding,
            backup: backup,
            erasure: NodeErasure(host, checkpoints: backup.folder),
            probe: { await report.probe() },
            awaitCluster: { if !cluster.isJoining { await shards.awaitCluster() } },
            agreement: node.agreement,
            takeover: takeoverRoute(node, report),
            region: NodeRegion(node),
            outboxes: outboxes,
            keySampler: KeySampler(inboxes, partitions: shards.runtimes[0].broker.keyPartitions),
            recordUsage: { node.records.usage.withLock { $0 } },
            gossip: gossip,
            relay: relay
        )
    }

    private static func warnings(_ setup: NodeSetup, _ storage: NodeStorage) -> [String] {
        // A cluster that was formed from this file has all its nodes in it.
        let knowsCluster =
            storage.members?.nodes.allSatisfy { setup.configuration.node(id: $0.name) != nil } ?? !setup.joinsIfEmpty
        return NodeWarnings.atStart(setup.configuration, knowsCluster: knowsCluster)
    }
}
