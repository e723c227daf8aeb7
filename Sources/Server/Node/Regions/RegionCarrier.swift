import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Hubs
import Locks
import Logging
import NIOCore
import NodeAccess
import NodeData
import NodeKit
import NodeSettings
import PeerProtocol
import Primitives
import SystemOpenSSL

/// Carries messages between this node's brokers and the other region. It has a thread of its own, so that encoding,
/// encryption and handshakes never delay a commit.
final class RegionCarrier: Sendable {
    private let setup: NodeSetup
    private let loops: Shards
    private let links: RegionLinks
    private let outgoing: Inbox<RegionEnvelope>
    private let files: FileChanges
    /// The links get these settings without their peers, unless `isDialling`.
    private let wanted: RankedLock<(settings: RegionLinkSettings, isDialling: Bool)>

    /// Returns nil if no other region is configured.
    init?(_ setup: NodeSetup, node: NodeID, _ members: ClusterMembers) throws {
        let region = setup.configuration.region
        guard region.isEnabled else { return nil }
        self.setup = setup
        files = FileChanges(region.files)
        var settings = try RegionLinkSettings(region)
        wanted = RankedLock(.registry, (settings, false))
        settings.peers = []
        loops = Shards(count: 1, uring: .never, pollsIfBusy: false)
        links = RegionLinks(
            shard: loops[0],
            name: setup.own.id,
            node: node,
            settings: settings,
            logger: setup.logger,
            isLocal: { other in other == node || members.list.nodes.contains { $0.id == other } }
        )
        outgoing = Inbox(shard: loops[0], capacity: 1 << 16)
    }

    /// Starts to listen. See `setDialling`.
    func start(_ inboxes: ShardInboxes, _ map: PartitionMap) async throws {
        try await loops[0].loop.submit { [self] in
            outgoing.open { [links] envelopes in
                for envelope in envelopes {
                    // Mixed, because the partitions of one node or shard may be an arithmetic sequence.
                    let lane = SplitMix64.mix(UInt64(envelope.message.partition?.rawValue ?? 0)) >> 32
                    links.send(envelope.message.encoded(), to: envelope.to, lane: Int(lane))
                }
            }
        }.get()
        let host = setup.host
        let port = setup.own.regionPort
        do {
            _ = try await links.start(host: host, port: port) { sender, bytes in
                let message = try RegionMessage(decoding: bytes)
                let call = ShardRuntime.Message.call { $0.broker.onRegionMessage(from: sender, message) }
                guard let partition = message.partition else { return inboxes.post(call) }
                inboxes.post(call, to: map.shard(of: partition))
            }
        } catch {
            throw NodeError.listen(what: "the other region", host: host, port: port, reason: NodeError.reason(error))
        }
        setup.live.add(RegionLinkSettings.keys) { [self] in try prepare($0.region) }
    }

    /// Starts or stops connecting to `region.peers`.
    func setDialling(_ isOn: Bool) {
        if wanted.withLock({ exchange(&$0.isDialling, with: isOn) }) != isOn { updateLinks() }
    }

    private func updateLinks() {
        loops[0].loop.execute { [self] in
            let current = wanted.withLock { $0 }
            var settings = current.settings
            if !current.isDialling { settings.peers = [] }
            links.use(settings)
        }
    }

    func stop() async {
        outgoing.close()
        try? await loops.shutDown()
    }

    /// Can be called from any thread. Brokers retransmit what is dropped.
    func send(_ envelopes: [RegionEnvelope]) { _ = outgoing.post(contentsOf: envelopes) }

    func inspect() async -> (statistics: RegionLinkStatistics, expiry: CertificateExpiry)? {
        try? await loops[0].loop.submit { [links] in (links.statistics, links.certificateExpiry) }.get()
    }

    /// Reloads the certificates whenever a file changes, until the task is cancelled.
    func followCertificates() async throws {
        try await files.follow(.regionCertificate, setup.live, setup.logger) {
            setup.live.current.region.files
        } reload: {
            try prepare(setup.live.current.region)()
            setup.logger.notice("reloaded the region certificate")
        }
    }

    private func prepare(_ region: ClusterConfiguration.Region) throws -> @Sendable () -> Void {
        guard region.isEnabled else { throw NodeError.regionRemoved }
        let settings = try RegionLinkSettings(region)
        return { [self] in
            wanted.withLock { $0.settings = settings }
            updateLinks()
        }
    }
}
