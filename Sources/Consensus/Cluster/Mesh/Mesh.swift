import Detours
import EventLoops
import Logging
import NIOCore
import Primitives
import SystemOpenSSL

/// The links to the other nodes of the cluster: one TCP connection per pair of nodes, all on one event loop.
///
/// The node with the smaller name (by bytes) dials until it succeeds, and the other one accepts. A link is up when both
/// sides have proven that they know the cluster's secret, and have admitted each other. It delivers messages in order
/// until it is reset. After that, both sides continue from their last known positions, so nothing is stored for an
/// absent peer. A link whose path is blocked is established anew through a tunnel at a third node (`MeshPaths`).
///
/// Everything except `init`, `start`, `stop` and `direct` must be used on the shard's loop. The closures are called
/// there, too.
package final class Mesh: @unchecked Sendable {
    /// The state of one peer. Rows are kept when a peer leaves, because links refer to them by index.
    private struct PeerState {
        var peer: MeshPeer
        var isGone = false
        /// When to close the link to a node that has left the cluster.
        var endsAt = Instant.zero
        var link: MeshLink?
        /// Nil while there is a direct link.
        var outage: LinkOutage? = LinkOutage(since: MonotonicClock.now())
        var flaps = LinkFlaps()
        var isDialling = false
        var nextDial = Instant.zero
        var failures = 0
        var statistics: LinkStatistics
    }

    /// Takes at least one of the frames, which are only valid during the call. It is called again for the rest, unless
    /// the link has ended meanwhile. An error resets the link.
    package typealias Receiver = (_ frames: inout FrameRun, _ sender: NodeID) throws(DecodeError) -> Void

    package let direct: DirectSender
    private(set) var identity: MeshIdentity
    private(set) var settings: MeshSettings
    private let shard: Shard
    private let host: String
    private let port: Int
    private let logger: Logger
    private let admit: (Hello) -> String?
    private let dismiss: (Hello) -> String?
    private let onEvent: (MeshEvent) -> Void
    let onMessages: Receiver
    let witness: (any MeshWitness)?
    /// The watermark that this node announced last.
    private var ownWatermark: [UInt8] = []

    private var peers: [PeerState] = []
    let paths = MeshPaths()
    private var duplicates = DuplicateCheck()
    /// Connections whose handshake is not complete, oldest first.
    private var handshakes: [MeshLink] = []
    private var unflushed: [MeshLink] = []
    private var listener: Listener?
    private var isStopped = false
    /// The time of the last tick, which is precise enough for intervals of seconds.
    private(set) var now = Instant.zero
    /// Peer silence is measured from this time, because until then the loop was blocked and could not receive anything.
    private var listeningSince = Instant.zero
    private var random: Xoshiro256
    private var refusalBudget = Mesh.refusalsPerSecond
    private var refusalRefill = Instant.zero

    private static let refusalsPerSecond = 10
    /// When this node starts dialling all peers. If nil, it dials only those with a larger name.
    private var dialsAllFrom: Instant?
    /// How long the other nodes get to dial first.
    private static let dialAllDelay = Interval.milliseconds(300)

    /// Set in `Hello.features` by a node that dials all peers.
    package static let asking: UInt64 = 1 << 8
    /// Set by a node that may dial out of turn, only to find out whether it was removed by force.
    private static let inquiring: UInt64 = 1 << 10
    private var isInquiring = false
    private static let outOfTurn = "the smaller name dials"

    /// Handshakes that ended with a refusal, a timeout or invalid data.
    package private(set) var failedHandshakes: UInt64 = 0
    /// Messages that were dropped because there was no link to the peer. Their senders expect that.
    package private(set) var unsent: UInt64 = 0

    /// - Parameters:
    ///   - host, port: the address to listen on. With port 0, the system chooses a port; see `start`.
    ///   - peers: the other nodes. An element with this node's own name is ignored.
    ///   - admit: called with the hello of a peer that has proven that it knows the secret. Returns a reason to refuse
    ///     it, or nil. May be called more than once per link.
    ///   - dismiss: returns the reason if the cluster has removed this peer by force. It overrides all other refusals.
    ///   - witness: stores the watermarks of other nodes, and checks the ones that they have stored for this node.
    ///   - onEvent: called with all events, in order. It may call `send`, but not `stop`.
    ///   - onMessages: the same for the messages of a link that is up.
    package init(
        shard: Shard,
        identity: MeshIdentity,
        host: String,
        port: Int,
        peers: [MeshPeer],
        settings: MeshSettings = MeshSettings(),
        logger: Logger,
        admit: @escaping (Hello) -> String? = { _ in nil },
        dismiss: @escaping (Hello) -> String? = { _ in nil },
        witness: (any MeshWitness)? = nil,
        onEvent: @escaping (MeshEvent) -> Void,
        onMessages: @escaping Receiver
    ) {
        self.shard = shard
        self.identity = identity
        self.host = host
        self.port = port
        self.settings = settings
        direct = DirectSender(maxFrame: settings.maxFrame)
        self.logger = logger
        self.admit = admit
        self.dismiss = dismiss
        self.witness = witness
        self.onEvent = onEvent
        self.onMessages = onMessages
        var system = SystemRandomNumberGenerator()
        random = Xoshiro256(seed: system.next())
        for peer in peers where peer.name != identity.name { add(peer) }
    }

    private func add(_ peer: MeshPeer) {
        paths.addPeer(detourAfter: settings.detourAfter, isDialler: isDialler(to: peer.name))
        peers.append(PeerState(peer: peer, statistics: LinkStatistics(name: peer.name)))
    }

    // MARK: Lifecycle

    /// Starts to listen and to dial, and returns the bound port. Throws if the address cannot be bound. Also starts the
    /// shard's ticker if it is not running. Must not be called on the loop.
    package func start() async throws -> Int {
        var settings = ListenerSettings(host: host, port: port)
        settings.mode = .single
        settings.backlog = 256
        settings.stream = streamSettings
        let listener = try await Listener.open(settings, on: [shard]) { _, stream in
            self.accepted(stream)
        }
        try await shard.loop.submit {
            self.listener = listener
            self.shard.startTicking()
            self.shard.atEndOfTurn(.flush) { self.flush() }
            self.shard.atEveryTick { now, _ in self.tick(now) }
        }.get()
        return listener.port
    }

    /// Closes all links, and stops listening and dialling. Peers notice it immediately. There are no events after it
    /// returns.
    package func stop() async {
        let listener = try? await shard.loop.submit { () -> Listener? in
            self.isStopped = true
            for link in self.handshakes { link.reset("this node stops") }
            for index in self.peers.indices { self.peers[index].link?.reset("this node stops") }
            self.paths.closeTunnels()
            return self.listener
        }.get()
        await listener?.close()
    }

    private var streamSettings: StreamSettings {
        var stream = StreamSettings()
        // Before the proof, a peer can only make this node buffer one handshake frame. `MeshLink` raises the limit
        // afterwards.
        stream.maxTail = HandshakeFrame.prefixBytes + HandshakeFrame.limit
        stream.notSentLowWater = settings.notSentLowWater
        stream.highWater = settings.bulkAhead
        stream.lowWater = settings.bulkAhead / 2
        stream.isUrgent = true
        return stream
    }

    private func tick(_ now: Instant) {
        guard !isStopped else { return }
        if now - self.now > .seconds(1) { listeningSince = now }
        self.now = now
        if let bound = settings.maxSilence { resetSilent(bound) }
        if now - refusalRefill >= .seconds(1) {
            refusalRefill = now
            refusalBudget = Mesh.refusalsPerSecond
        }
        while let oldest = handshakes.first(where: { $0.openedAt + settings.handshakeTimeout <= now }) {
            timeOut(oldest)
        }
        if let lossy = paths.tick(self) { onEvent(.lossy(lossy)) }
        for index in peers.indices where peers[index].isGone && peers[index].endsAt <= now {
            peers[index].link?.reset("the node does not belong to the cluster any more")
        }
        for index in peers.indices where !peers[index].isGone && peers[index].link?.path != .direct {
            if mayDial(index) {
                if !peers[index].isDialling, peers[index].nextDial <= now, paths.needsDirectLink(to: index, in: self) {
                    dial(index)
                }
            } else if peers[index].link == nil, peers[index].peer.port != 0,
                peers[index].outage?.startProbe(at: now) == true
            {
                probe(index)
            }
            if let problem = peers[index].outage?.takeWarning(at: now) {
                logger.warning(
                    "cannot reach a peer",
                    metadata: ["peer": "\(peers[index].peer.name)", "reason": "\(problem)"]
                )
            }
        }
    }

    private func timeOut(_ link: MeshLink) {
        var reason = "no handshake within \(settings.handshakeTimeout.milliseconds) ms"
        if link.isPadded {
            reason += ", although small packets arrive: check the network's MTU and packet loss"
            if link.role == .acceptor, link.path == .direct, let index = peerIndex(named: link.name) {
                peers[index].outage?.fail(reason, at: now)
            }
        }
        link.reset(reason)
    }

    /// Replaces the list of other nodes. Dials new nodes or waits for them, and closes links to missing nodes after
    /// `settings.farewell`. Must be called on the shard's loop.
    package func setPeers(_ list: [MeshPeer]) {
        let list = list.filter { $0.name != identity.name }
        for index in peers.indices where !list.contains(where: { $0.name == peers[index].peer.name }) {
            if peers[index].isGone { continue }
            peers[index].isGone = true
            peers[index].endsAt = MonotonicClock.now() + settings.farewell
        }
        for peer in list {
            if let index = peers.firstIndex(where: { $0.peer.name == peer.name }) {
                if peers[index].peer != peer {
                    peers[index].failures = 0
                    peers[index].nextDial = .zero
                }
                peers[index].peer = peer
                peers[index].isGone = false
                if let node = peer.node, let link = peers[index].link, link.node != node {
                    link.reset("the name \(peer.name) belongs to \(node) now")
                }
            } else {
                add(peer)
            }
        }
    }

    /// Changes what this node says about itself in the handshakes of new links. Must be called on the shard's loop.
    ///
    /// - Parameter dialsAll: this node waits for others that may not know it, or have an outdated address for it. It
    ///   also dials those that would normally dial it, a moment later.
    package func introduce(_ features: UInt64, dialsAll: Bool) {
        identity.features = features
        dialsAllFrom = dialsAll ? dialsAllFrom ?? MonotonicClock.now() + Mesh.dialAllDelay : nil
    }

    /// Also dials the peers that should dial this node but never have. A peer that has removed this node by force would
    /// not dial it, but reports the removal when dialled. Must be called on the shard's loop.
    package func inquire() { isInquiring = true }

    /// Changes the certificates for new links. Must be called on the shard's loop.
    package func use(_ tls: TLSContext?) { settings.tls = tls }

    /// Changes the secrets for new links. Must be called on the shard's loop.
    package func use(secret: [UInt8], secondary: [UInt8]) {
        identity.secret = secret
        identity.secondarySecret = secondary
    }

    private func resetSilent(_ bound: Interval) {
        for index in peers.indices {
            guard let link = peers[index].link, let heard = link.lastMessage else { continue }
            if now - max(heard, listeningSince) > bound { link.reset("nothing was heard for \(bound.milliseconds) ms") }
        }
    }

    // MARK: Sending

    /// Queues a message, which is sent with all others at the end of this turn. Without a link, it is dropped and
    /// counted. Returns false if the message is larger than a frame may be, and can never be sent.
    @discardableResult
    package func send(to node: NodeID, _ message: some LinkMessage) -> Bool { send(FrameBatch([message], for: node)) }

    /// The same for messages that are already encoded.
    @discardableResult
    package func send(_ batch: FrameBatch) -> Bool {
        if let link = link(to: batch.receiver) { return link.send(batch) }
        unsent += UInt64(batch.frames.count)
        return true
    }

    /// Queues the batches that `direct` has left over.
    package func forward(_ batches: [FrameBatch]) {
        guard !batches.isEmpty else { return }
        for batch in batches { send(batch) }
        direct.noteQueued()
    }

    private func link(to node: NodeID) -> MeshLink? {
        for index in peers.indices where peers[index].link?.node == node { return peers[index].link }
        return nil
    }

    /// Sends this node's watermark to the witnesses of all peers, including those that connect later.
    package func announce(_ watermark: [UInt8]) {
        guard watermark != ownWatermark else { return }
        ownWatermark = watermark
        for index in peers.indices { peers[index].link?.send(watermark: watermark) }
    }

    /// The bytes of live messages that wait for the peer's socket.
    package func queuedBytes(to node: NodeID) -> Int { link(to: node)?.queuedBytes ?? 0 }

    package func isUp(_ node: NodeID) -> Bool { link(to: node) != nil }

    /// One row per peer, in the order in which they were added.
    package var linkStatistics: [LinkStatistics] {
        peers.indices.filter { !peers[$0].isGone }.map { index in
            let state = peers[index]
            var row = state.statistics
            row.node = state.link?.node
            row.isDetour = state.link?.path == .detour
            row.problem = state.outage?.problem
            row.isFlapping = state.flaps.isFlapping(at: now) || paths.isLossy(index, at: now)
            if state.link != nil { row.roundTrip = paths.roundTrip(index) }
            row.queuedBytes = state.link?.queuedBytes ?? 0
            row.bulkQueuedBytes = state.link?.bulk.bytes ?? 0
            row.bulkQueuedMessages = state.link?.bulk.count ?? 0
            return row
        }
    }

    func listForFlush(_ link: MeshLink) {
        unflushed.append(link)
        shard.setNeeds(.flush)
    }

    /// Sends the queued messages now, instead of at the end of the turn.
    package func flush() {
        // A failed write may end a link, and the handler of that event may add other links to the list.
        var index = 0
        while index < unflushed.count {
            unflushed[index].flush()
            index += 1
        }
        // Done last, so that the links still share a system call.
        for row in 0..<index { unflushed[row].lendIfIdle() }
        if index == unflushed.count { unflushed.clear() } else { unflushed.removeFirst(index) }
    }

    /// Lets a link send more bulk messages in another turn of the loop, after the sockets were read.
    func feedSoon(_ link: MeshLink) {
        let bound = NIOLoopBound(link, eventLoop: shard.loop)
        shard.loop.execute { bound.value.feedBulk() }
    }

    func count(_ link: MeshLink, _ change: (inout LinkStatistics) -> Void) {
        // The peer of an accepted connection is unknown before its proof, so these few bytes are not counted.
        guard let index = link.expected else { return }
        change(&peers[index].statistics)
    }

    // MARK: Connections

    private func isDialler(to name: String) -> Bool {
        identity.name.utf8.lexicographicallyPrecedes(name.utf8)
    }

    private func mayDial(_ index: Int) -> Bool {
        guard peers[index].peer.port != 0 else { return false }
        if isDialler(to: peers[index].peer.name) || dialsAllFrom ?? .distantFuture <= now { return true }
        // A node that dials all peers learns of its removal anyway.
        return dialsAllFrom == nil && peers[index].statistics.connects == 0 && isInquiring
    }

    func peerIndex(named name: String) -> Int? { peers.firstIndex { $0.peer.name == name && !$0.isGone } }

    private func dial(_ index: Int) {
        let peer = peers[index].peer
        peers[index].isDialling = true
        let isPadded = settings.detourAfter != nil && peers[index].statistics.connects > 0
        Dialer.connect(
            from: shard,
            host: peer.host,
            port: peer.port,
            settings: streamSettings,
            timeout: .nanoseconds(Int64(clamping: settings.handshakeTimeout.nanoseconds)),
            rotation: peers[index].failures
        ) { stream in
            guard !self.isStopped else { return nil }
            let link = self.opened(
                stream,
                .dialler,
                expected: index,
                address: "\(peer.name) (\(hostAndPort(peer.host, peer.port)))",
                requests: isPadded ? DetourFrame.padded : 0
            )
            stream.handler = link
            link.begin()
            return link
        } failed: { why in
            self.peers[index].outage?.fail(why, at: self.now)
            self.dialEnded(index)
        }
    }

    /// Finds out why a peer that should dial this node does not, as far as a connection to its port can tell.
    private func probe(_ index: Int) {
        let peer = peers[index].peer
        Dialer.connect(from: shard, host: peer.host, port: peer.port) { [self] _ in
            peers[index].outage?.fail(silence(of: peer), at: now)
            return nil
        } failed: { [self] why in
            peers[index].outage?.fail(why, at: now)
        }
    }

    private func silence(of peer: MeshPeer) -> String {
        "\(hostAndPort(peer.host, peer.port)) accepts connections, but has not linked to this node at "
            + "\(hostAndPort(host, port)): see its log"
    }

    private func accepted(_ stream: ByteStream) -> (any ByteStreamHandler)? {
        guard !isStopped else { return nil }
        let address = stream.remoteAddress.map { hostAndPort($0.ipAddress ?? "?", $0.port ?? 0) } ?? "unknown address"
        let link = opened(stream, .acceptor, expected: nil, address: address)
        link.begin()
        return link
    }

    private func opened(_ stream: ByteStream, _ role: LinkRole, expected: Int?, address: String, requests: UInt64 = 0)
        -> MeshLink
    {
        // Close the oldest accepted connection. In a flood of silent connections, it is most likely one of them,
        // because a normal handshake only takes a few round trips.
        if handshakes.count >= settings.maxHandshakes, let oldest = handshakes.first(where: { $0.role == .acceptor }) {
            oldest.reset("too many handshakes at once")
        }
        let link = MeshLink(
            mesh: self,
            stream: stream,
            role: role,
            expected: expected,
            address: address,
            requests: requests
        )
        handshakes.append(link)
        return link
    }

    /// Schedules the next attempt to dial.
    private func dialEnded(_ index: Int) {
        peers[index].isDialling = false
        let pause = settings.retry.pause(doubled: peers[index].failures, jitter: &random)
        peers[index].failures += 1
        peers[index].nextDial = MonotonicClock.now() + pause
    }

    // MARK: Paths

    /// From now on, this node reports packet loss, takes detours and carries those of others. Until it has entered its
    /// cluster, it must only meet the nodes at the addresses that it knows itself. Must be called on the shard's loop.
    package func watchPaths() { paths.watch(on: shard, settings: streamSettings) }

    /// Nil if the peer has left.
    func peer(at index: Int) -> MeshPeer? { peers[index].isGone ? nil : peers[index].peer }

    func currentLink(at index: Int) -> MeshLink? { peers[index].link }

    func dialDirectly(_ index: Int) { if !peers[index].isDialling, mayDial(index) { dial(index) } }

    func dial(_ index: Int, through third: Int, ticket: [UInt8]) {
        let carrier = peers[third].peer
        Dialer.connect(from: shard, host: carrier.host, port: carrier.port, settings: streamSettings) { [self] stream in
            guard !isStopped else { return nil }
            let address = "\(peers[index].peer.name) (through \(carrier.name))"
            let requests = DetourFrame.tunnelled | DetourFrame.padded
            let link = opened(stream, .dialler, expected: index, address: address, requests: requests)
            stream.handler = link
            stream.write(Tunnels.magic + ticket)
            link.begin()
            return link
        } failed: { _ in
            // The route asks again.
        }
    }

    func openTunnel(for link: MeshLink, ticket: [UInt8]) -> Bool {
        guard paths.openTunnel(link.stream, ticket: ticket) else { return false }
        handshakes.removeAll { $0 === link }
        return true
    }

    // MARK: Admission

    func makeHello() -> Hello? {
        guard let nonce = try? SecureRandom.bytes(count: Hello.nonceBytes) else { return nil }
        let levelBit: UInt64 = identity.featureLevel == nil ? 0 : Hello.tellsLevel
        return Hello(
            protocolVersion: identity.protocolVersion,
            cluster: identity.clusterName,
            name: identity.name,
            node: identity.node,
            incarnation: identity.incarnation,
            features: identity.features | (witness == nil ? 0 : WatermarkFrame.feature)
                | (isInquiring ? Mesh.inquiring : 0) | (settings.detourAfter == nil ? 0 : DetourFrame.feature)
                | levelBit,
            nonce: nonce
        )
    }

    /// Returns why a hello is refused, before anything is proven, or nil if it is accepted.
    func objection(to hello: Hello, on link: MeshLink) -> String? {
        if hello.protocolVersion != identity.protocolVersion {
            return "protocol version \(hello.protocolVersion), this node speaks \(identity.protocolVersion)"
        }
        if hello.cluster != identity.clusterName {
            return "cluster '\(hello.cluster)', this node belongs to '\(identity.clusterName)'"
        }
        if hello.name == identity.name { return "the name '\(hello.name)' is this node's own" }
        if let expected = link.expected, expected != peerIndex(named: hello.name) {
            return "expected '\(peers[expected].peer.name)' at this address, found '\(hello.name)'"
        }
        if hello.node == identity.node {
            return "identity \(hello.node) is this node's own: a data directory was copied"
        }
        // A peer that is waiting for this node gets an answer, even if this node cannot dial it.
        if link.role == .acceptor && isDialler(to: hello.name) && hello.features & Mesh.asking == 0
            && link.path == .direct && dismiss(hello) == nil
        {
            return "of '\(hello.name)' and '\(identity.name)' \(Mesh.outOfTurn)"
        }
        return nil
    }

    /// Returns why a peer that has proven the secret is refused, or nil if its link may replace an older one.
    func objectionToProven(_ link: MeshLink) -> String? {
        guard let hello = link.peer else { return "no hello" }
        if let dismissal = dismiss(hello) { return dismissal }
        let linked = peers.lazy.compactMap(\.link).map { (process: $0.process, heard: $0.lastMessage) }
        let objection = duplicates.objection(
            to: DuplicateCheck.Process(
                name: hello.name,
                node: hello.node,
                incarnation: hello.incarnation,
                isAsking: hello.features & Mesh.asking != 0
            ),
            linked: linked,
            at: now,
            aliveWithin: settings.aliveWithin
        )
        if let objection { return objection }
        if let why = admit(hello) { return why }
        return peerIndex(named: hello.name) == nil ? "no node '\(hello.name)' is known here" : nil
    }

    /// Whether this node keeps the link that it has dialled during the handshake of the peer's detour. If both nodes
    /// took the other's link, both links would close, so that of the smaller name wins.
    func winsTie(against link: MeshLink) -> Bool {
        guard link.path == .detour, isDialler(to: link.name), let index = peerIndex(named: link.name),
            let own = peers[index].link, own.role == .dialler
        else { return false }
        return own.since >= link.openedAt
    }

    // MARK: Link events

    func linkEstablished(_ link: MeshLink) {
        guard let index = link.expected else { return }
        handshakes.removeAll { $0 === link }
        peers[index].link?.reset("replaced by a newer link")
        duplicates.accept(link.process)
        peers[index].link = link
        paths.linkCameUp(link, to: index, at: now)
        if link.path == .direct { (peers[index].outage, peers[index].isDialling) = (nil, false) }
        peers[index].statistics.connects += 1
        logger.info(
            "link up",
            metadata: [
                "peer": "\(link.name)", "node": "\(link.node)", "tls": "\(link.tlsVersion ?? "none")",
                "path": "\(link.path)",
            ]
        )
        if settings.sharesSockets { share(link) }
        if !ownWatermark.isEmpty { link.send(watermark: ownWatermark) }
        onEvent(.up(link.node, name: link.name))
    }

    private func share(_ link: MeshLink) {
        let socket = link.beginSharing { [self, node = link.node] in
            shard.loop.execute { self.link(to: node)?.list() }
        }
        direct.use(socket, for: link.node)
    }

    func linkEnded(_ link: MeshLink, _ reason: String) {
        link.endSharing()
        guard let index = link.expected, peers[index].link === link else { return }
        direct.use(nil, for: link.node)
        peers[index].link = nil
        paths.linkWentDown(to: index, at: now)
        if link.path == .direct { peers[index].outage = LinkOutage(since: now) }
        peers[index].flaps.noteBreak(of: link.process.incarnation, maxSilence: settings.maxSilence, at: now)
        // A link that ends immediately counts as a failure, so that two nodes that replace each other's links do not do
        // so in an endless loop.
        if MonotonicClock.now() - link.since > settings.retry.longest { peers[index].failures = 0 }
        if link.role == .dialler, link.path == .direct { dialEnded(index) }
        logger.info("link down", metadata: ["peer": "\(link.name)", "reason": "\(reason)"])
        onEvent(.down(link.node, name: link.name, reason: reason))
    }

    func handshakeEnded(_ link: MeshLink) {
        handshakes.removeAll { $0 === link }
        let dialled = link.role == .dialler && link.path == .direct ? link.expected : nil
        if let dialled { dialEnded(dialled) }
        guard !isStopped else { return }
        let reason = link.reason ?? "no reason"
        let isInquiry = link.role == .dialler ? isInquiring : (link.peer?.features ?? 0) & Mesh.inquiring != 0
        if let index = dialled {
            let peer = peers[index].peer
            let problem = "\(hostAndPort(peer.host, peer.port)): \(reason)"
            peers[index].outage?.fail(reason.hasSuffix(Mesh.outOfTurn) ? silence(of: peer) : problem, at: now)
        }
        if isInquiry, reason.hasSuffix(Mesh.outOfTurn) { return }
        failedHandshakes += 1
        guard link.isRefusal, refusalBudget > 0 else {
            logger.debug("handshake failed", metadata: ["address": "\(link.address)", "reason": "\(reason)"])
            return
        }
        refusalBudget -= 1
        logger.warning("handshake refused", metadata: ["address": "\(link.address)", "reason": "\(reason)"])
        // A refusal by a node that was removed by force must not stop this node.
        let isVoid = link.peer.flatMap(dismiss).map { $0 != reason } ?? false
        onEvent(.refused(address: link.address, reason: reason, isUnauthenticated: link.isUnauthenticated || isVoid))
    }
}
