import EventLoops
import Logging
import NIOCore
import Primitives
import SystemOpenSSL

/// A node's connections to the nodes of the cluster in the other region.
///
/// Both sides dial, and every connection carries messages both ways, so it is enough that one side can reach the other.
/// Messages are spread over the connections to a node by their lane, which keeps a lost packet from delaying them all.
/// A lane is ordered while the set of connections stays the same. Messages may be dropped; senders never wait.
///
/// Confined to the shard's loop, except for `init` and `start`. It ends with that loop.
package final class RegionLinks: @unchecked Sendable {
    /// Gets every message. If it throws, the connection is closed.
    package typealias Receiver = @Sendable (NodeID, [UInt8]) throws -> Void

    private static let handshakeLimit = 128
    private static let warningInterval = Interval.seconds(60)
    private static let warningLimit = 64

    static var streamSettings: StreamSettings {
        var stream = StreamSettings()
        stream.toleratesLoss = true
        return stream
    }

    private(set) var settings: RegionLinkSettings
    /// Whether a node belongs to this cluster.
    let isLocal: (NodeID) -> Bool
    private let shard: Shard
    private let name: String
    private let node: NodeID
    private let incarnation = UInt64.random(in: 1 ... .max)
    private let logger: Logger
    private var receive: Receiver = { _, _ in }
    private var listener: Listener?
    private var dialers: [RegionDialer] = []
    /// Oldest first.
    private var handshakes: [RegionConnection] = []
    private var linked: [NodeID: [RegionConnection]] = [:]
    private var counts = RegionLinkStatistics()
    /// The warnings that were logged in the current interval.
    private var warnings: (texts: Set<String>, until: Instant) = ([], .zero)

    package init(
        shard: Shard,
        name: String,
        node: NodeID,
        settings: RegionLinkSettings,
        logger: Logger,
        isLocal: @escaping (NodeID) -> Bool
    ) {
        self.shard = shard
        self.name = name
        self.node = node
        self.settings = settings
        self.logger = logger
        self.isLocal = isLocal
    }

    /// Starts to listen and to dial, and returns the bound port.
    package func start(host: String, port: Int, receive: @escaping Receiver) async throws -> Int {
        self.receive = receive
        var listening = ListenerSettings(host: host, port: port)
        listening.mode = .single
        listening.backlog = 256
        listening.stream = RegionLinks.streamSettings
        let listener = try await Listener.open(listening, on: [shard]) { _, stream in
            self.open(stream, .acceptor, address: stream.peerAddress)
        }
        try await shard.loop.submit { [self] in
            self.listener = listener
            shard.startTicking(every: .milliseconds(250))
            shard.atEveryTick { now, _ in self.tick(now) }
            shard.atEndOfTurn(.flush) { for connection in self.linked.values.joined() { connection.flush() } }
            use(settings)
        }.get()
        return listener.port
    }

    /// New credentials apply to new connections.
    package func use(_ settings: RegionLinkSettings) {
        self.settings = settings
        for dialer in dialers where !settings.peers.contains(dialer.peer) { dialer.close() }
        dialers.removeAll { !settings.peers.contains($0.peer) }
        for peer in settings.peers where !dialers.contains(where: { $0.peer == peer }) {
            dialers.append(RegionDialer(peer, on: shard) { [weak self] in self?.open($0, .dialler, address: $1) })
        }
        tick(MonotonicClock.now())
    }

    /// Sends a message at the end of this turn: to one node, or with nil to all.
    package func send(_ message: [UInt8], to node: NodeID?, lane: Int) {
        for connections in node.map({ [linked[$0] ?? []] }) ?? Array(linked.values) {
            if !connections.isEmpty, connections[lane % connections.count].enqueue(message) {
                counts.bytesSent += UInt64(message.count)
            } else {
                counts.dropped += 1
            }
        }
        shard.setNeeds(.flush)
    }

    package var statistics: RegionLinkStatistics {
        var statistics = counts
        statistics.linkedNodes = linked.count
        statistics.problems = dialers.flatMap(\.problems).sorted()
        return statistics
    }

    package var certificateExpiry: CertificateExpiry { settings.tls.expiry }

    private func tick(_ now: Instant) {
        if now >= warnings.until { warnings = ([], now + RegionLinks.warningInterval) }
        for connection in handshakes + linked.values.joined() { connection.tick(now) }
        for dialer in dialers {
            dialer.tick(now, connections: settings.connections)
            for problem in dialer.problems { warn("cannot reach the other region", problem) }
        }
    }

    private func warn(_ message: Logger.Message, _ reason: String) {
        guard warnings.texts.count < RegionLinks.warningLimit, warnings.texts.insert(reason).inserted else { return }
        logger.warning(message, metadata: ["reason": "\(reason)"])
    }

    // MARK: Connections

    private func open(_ stream: ByteStream, _ role: LinkRole, address: String) -> RegionConnection? {
        if handshakes.count >= RegionLinks.handshakeLimit {
            handshakes.first { $0.role == .acceptor }?.end("too many handshakes at once")
        }
        do {
            let connection = try RegionConnection(stream, role: role, address: address, of: self)
            handshakes.append(connection)
            return connection
        } catch {
            warn("cannot start a handshake with the other region", "\(error)")
            return nil
        }
    }

    func makeHello() throws -> Hello {
        Hello(
            protocolVersion: settings.version,
            cluster: RegionHandshake.label,
            name: name,
            node: node,
            incarnation: incarnation,
            features: 0,
            nonce: try SecureRandom.bytes(count: Hello.nonceBytes)
        )
    }

    func established(_ connection: RegionConnection, with peer: Hello) {
        handshakes.removeAll { $0 === connection }
        for old in linked[peer.node] ?? [] where old.peer?.incarnation != peer.incarnation {
            old.end("the node has restarted")
        }
        if linked[peer.node] == nil { logger.info("region link up", metadata: ["address": "\(connection.address)"]) }
        linked[peer.node, default: []].append(connection)
    }

    func deliver(_ message: [UInt8], from node: NodeID) throws {
        counts.bytesReceived += UInt64(message.count)
        try receive(node, message)
    }

    func ended(_ connection: RegionConnection, _ reason: String, isRefusal: Bool) {
        handshakes.removeAll { $0 === connection }
        for dialer in dialers { dialer.ended(connection, reason) }
        if isRefusal, connection.role == .acceptor { warn("region link refused", "\(connection.address): \(reason)") }
        guard let node = connection.peer?.node else { return }
        linked[node]?.removeAll { $0 === connection }
        guard linked[node]?.isEmpty == true else { return }
        linked[node] = nil
        logger.info("region link down", metadata: ["address": "\(connection.address)", "reason": "\(reason)"])
    }
}
