import EventLoops
import Logging
import NIOCore
import Primitives
import SWIM
import SystemOpenSSL

/// Runs a `SWIMNode` with sockets and a clock: encrypted datagrams over UDP, encrypted frames over TCP on the same
/// port, and the keyring for both.
///
/// Datagrams are used for probes and membership updates. Streams are used for larger messages, and for probes whose
/// datagrams were not answered. A network that drops UDP therefore costs time, but no member is declared down because
/// of it. Each connection serves one exchange.
///
/// Everything except `init`, `start`, `stop`, `keyring` and `change` must be called on the shard's loop. The closures
/// are called there, too.
package final class Gossip: @unchecked Sendable {
    /// Stores the keyring, and calls `done` with the result on any thread.
    package typealias Keep = @Sendable (_ bytes: [UInt8], _ done: @escaping @Sendable ((any Error)?) -> Void) -> Void

    let settings: GossipSettings
    private let shard: Shard
    private let host: String
    private let port: Int
    private let logger: Logger
    private let keep: Keep
    private let onEvent: (MemberEvent) -> Void

    package private(set) var node: SWIMNode
    private(set) var seal: GossipSeal
    private var counted = GossipStatistics()

    private var socket: DatagramSocket?
    /// A socket is being opened, or must stay closed.
    private var isOpening = true
    private var nextOpen = Instant.zero
    /// The address of the UDP socket, which is only resolved once.
    private var bound: SocketAddress?
    /// The number of datagrams that earlier sockets could not send.
    private var unsentBefore: UInt64 = 0
    private var listener: Listener?
    private var isStopped = false
    /// Oldest first.
    private var accepted: [GossipStream] = []
    private var dialled: [GossipStream] = []
    /// The number of connections that are being established.
    private var dialling = 0
    /// Addresses whose streams have failed. The node is notified at the next tick, so that an immediate retry cannot
    /// become an endless loop.
    private var failures: [GossipAddress] = []
    private var lastStream: UInt64 = 0
    private var isDraining = false

    private var seeds: [GossipSeed] = []
    /// The last addresses of each seed. They stay in use while its name cannot be resolved.
    private var lastResolved: [String: [SocketAddress]] = [:]
    /// The addresses that were last passed to `node.join`.
    private var handedOver: [GossipAddress] = []
    private var isResolving = false
    private var nextJoin = Instant.zero
    private var joinAttempts = 0
    /// When the node started trying these seeds.
    private var joinStart = Instant.zero
    /// The silent seeds that have been logged, each with the reason.
    package private(set) var silentSeeds: [String] = []

    private var isChangingKeys = false
    private var hasStoredKeys = false
    private var refusalLines = 0
    private var refusalRefill = Instant.zero

    /// - Parameters:
    ///   - host, port: the address to listen on. The port must be the one in the node's own address.
    ///   - label: the cluster's name. Packets of other clusters are counted, but never decrypted.
    ///   - keep: called with each new keyring before it is used.
    ///   - onEvent: called with all changes of members, in order. It may call everything except `stop`.
    package init(
        shard: Shard,
        node: SWIMNode,
        host: String,
        port: Int,
        label: String,
        keyring: GossipKeyring,
        settings: GossipSettings = GossipSettings(),
        logger: Logger,
        keep: @escaping Keep,
        onEvent: @escaping (MemberEvent) -> Void
    ) throws(OpenSSLError) {
        self.shard = shard
        self.node = node
        self.host = host
        self.port = port
        self.settings = settings
        self.logger = logger
        self.keep = keep
        self.onEvent = onEvent
        seal = try GossipSeal(keyring: keyring, label: label)
    }

    // MARK: Lifecycle

    /// Opens the sockets and starts the node's clock. Throws if one of the sockets cannot be bound. Also starts the
    /// shard's ticker if it is not running. Must not be called on the loop.
    package func start() async throws {
        var listening = ListenerSettings(host: host, port: port)
        listening.mode = .single
        listening.backlog = 128
        listening.stream = streamSettings
        let listener = try await Listener.open(listening, on: [shard]) { _, stream in self.accept(stream) }
        do {
            // Resolve the address only here. If a name server did not answer later, it would block the loop.
            let address = try SocketAddress.makeAddressResolvingHost(host, port: port)
            let socket = try await openSocket(address).get()
            try await shard.loop.submit {
                self.listener = listener
                self.bound = address
                self.socket = socket
                self.isOpening = false
                self.shard.startTicking()
                self.shard.atEveryTick { now, _ in self.tick(now) }
            }.get()
        } catch {
            await listener.close()
            throw error
        }
    }

    private func openSocket(_ address: SocketAddress) -> EventLoopFuture<DatagramSocket> {
        DatagramSocket.open(
            address: address,
            on: shard,
            maxBytes: settings.maxDatagram + 1
        ) { bytes, address in
            self.receive(bytes, from: address)
        } closed: { reason in
            self.unsentBefore += self.socket?.unsent ?? 0
            self.socket = nil
            guard !self.isStopped else { return }
            self.nextOpen = MonotonicClock.now() + .seconds(1)
            self.logger.error("the gossip's UDP socket is closed: TCP only", metadata: ["reason": "\(reason)"])
        }
    }

    /// Opens a new socket after an error that has closed the previous one.
    private func reopenSocket() {
        guard let bound else { return }
        isOpening = true
        openSocket(bound).whenComplete { result in
            self.isOpening = false
            self.nextOpen = MonotonicClock.now() + .seconds(1)
            guard case .success(let socket) = result else { return }
            guard !self.isStopped else { return socket.close() }
            self.socket = socket
            self.logger.notice("the gossip's UDP socket is open again")
        }
    }

    /// Closes all sockets. There are no events after it returns. Other members are not notified; call `leave` for that.
    package func stop() async {
        let listener = try? await shard.loop.submit { () -> Listener? in
            self.isStopped = true
            for stream in self.accepted + self.dialled { stream.drop() }
            self.socket?.close()
            return self.listener
        }.get()
        await listener?.close()
    }

    /// Joins the cluster through these seeds. Tries them until another member is known, and again when no other member
    /// is left. A seed is an address or a name, which is resolved at each attempt. This node's own address is ignored,
    /// so that all nodes can have the same list.
    package func join(seeds strings: [String]) throws(GossipError) {
        var seeds: [GossipSeed] = []
        for text in strings { seeds.append(try GossipSeed(text, defaultPort: settings.defaultPort)) }
        self.seeds = seeds
        nextJoin = .zero
        joinAttempts = 0
        joinStart = MonotonicClock.now()
    }

    /// Announces that this node is leaving. Wait for `node.isLeft` before calling `stop`.
    package func leave() {
        seeds = []
        node.leave(now: MonotonicClock.now())
        drain()
    }

    /// Changes the metadata that other members see.
    package func update(_ metadata: MemberMetadata) {
        node.update(metadata, now: MonotonicClock.now())
        drain()
    }

    /// Changes the address at which other members reach this node.
    package func move(to address: GossipAddress) {
        node.move(to: address, now: MonotonicClock.now())
        drain()
    }

    package var members: [Member] { node.members }

    package var statistics: GossipStatistics {
        var statistics = counted
        statistics.datagramsUnsent += unsentBefore + (socket?.unsent ?? 0)
        return statistics
    }

    /// Closes the UDP socket, as if a firewall blocked it. Lets tests check that TCP is sufficient.
    package func closeDatagramSocket(forGood: Bool = true) {
        if forGood { isOpening = true }
        socket?.close()
    }

    // MARK: Time

    private func tick(_ now: Instant) {
        guard !isStopped else { return }
        if now - refusalRefill >= .seconds(1) {
            refusalRefill = now
            refusalLines = settings.refusalLinesPerSecond
        }
        while let oldest = accepted.first(where: { $0.deadline <= now }) {
            counted.streamsDropped += 1
            oldest.drop()
        }
        while let oldest = dialled.first(where: { $0.deadline <= now }) { oldest.drop() }
        if socket == nil, !isOpening, nextOpen <= now { reopenSocket() }
        let failed = failures
        failures = []
        for address in failed { node.streamFailed(to: address, now: now) }
        if node.nextDeadline <= now { node.tick(now: now) }
        drain()
        if !seeds.isEmpty, !isResolving, nextJoin <= now { resolveSeeds() }
    }

    // MARK: Seeds

    private func resolveSeeds() {
        isResolving = true
        var resolved = seeds.map { ($0, [SocketAddress]()) }
        var pending = seeds.count
        for (index, seed) in seeds.enumerated() {
            shard.names.lookUp(seed.host) { found in
                resolved[index].1 = found.addresses.compactMap { SocketAddress(literal: $0, port: seed.port) }
                pending -= 1
                self.isResolving = pending > 0
                if pending == 0, !self.isStopped { self.joinResolved(resolved) }
            }
        }
    }

    private func joinResolved(_ resolved: [(GossipSeed, [SocketAddress])]) {
        let now = MonotonicClock.now()
        let own = node.me.address
        let living = node.members.filter { $0.state.isLive && $0.address != own }.map(\.address)
        for (seed, found) in resolved where !found.isEmpty { lastResolved[seed.description] = found }
        let all = resolved.flatMap { lastResolved[$0.0.description] ?? [] }.compactMap { GossipAddress($0) }
        // Live members come last, because the node only keeps a limited number of seeds.
        let addresses = all.filter { !living.contains($0) } + all.filter { living.contains($0) }
        // The node retries known addresses on its own. Passing them again would reset its backoff.
        if addresses != handedOver {
            handedOver = addresses
            node.join(addresses, now: now)
            drain()
        }
        if living.isEmpty {
            nextJoin = now + settings.joinBackoff.pause(doubled: joinAttempts)
            joinAttempts += 1
        } else {
            joinAttempts = 0
            nextJoin = now + settings.reseedInterval
        }
        if now - joinStart >= settings.seedTimeout { logSilentSeeds(resolved) }
    }

    /// Logs the seeds that are not members, whenever that list changes. Members that are down have been logged already.
    private func logSilentSeeds(_ resolved: [(GossipSeed, [SocketAddress])]) {
        let known = node.members.map(\.address) + [node.me.address]
        let silent = resolved.compactMap { seed, addresses -> String? in
            if addresses.isEmpty { return "\(seed.description): unknown host" }
            let isKnown = addresses.contains { GossipAddress($0).map { known.contains($0) } ?? false }
            let tried = addresses.compactMap(\.ipAddress).filter { $0 != seed.host }.sorted().joined(separator: ", ")
            return isKnown ? nil : "\(seed.description): no answer" + (tried.isEmpty ? "" : " at \(tried)")
        }
        guard silent != silentSeeds else { return }
        silentSeeds = silent
        guard !silent.isEmpty else { return }
        logger.warning(
            """
            no gossip from some addresses: check that each has the host and gossip_port of a running node. If the \
            gossip keys were rotated, set VENCEJO_GOSSIP_KEYS here to what `vencejo gossip-keys show` prints there
            """,
            metadata: ["addresses": "\(silent.joined(separator: "; "))"]
        )
    }

    // MARK: Sending

    private func drain() {
        guard !isDraining else { return }
        isDraining = true
        defer { isDraining = false }
        while !node.directives.isEmpty {
            let directives = node.directives
            node.directives.removeAll(keepingCapacity: true)
            for directive in directives {
                switch directive {
                case .send(let message, let address, .datagram): sendDatagram(message, to: address)
                case .send(let message, let address, .stream): sendStream(message, to: address)
                case .reply(let message, let stream): answer(message, on: stream)
                case .event(let event): if !isStopped { onEvent(event) }
                }
            }
        }
    }

    private func sealed(_ message: [UInt8], for transport: GossipTransport) -> [UInt8]? {
        do throws(AES256GCMError) {
            return try seal.seal(message, for: transport)
        } catch {
            // The cipher is out of memory or forbidden by policy, and gossip is never sent unencrypted.
            logger.error("cannot encrypt a gossip message", metadata: ["reason": "\(error)"])
            return nil
        }
    }

    private func sendDatagram(_ message: [UInt8], to address: GossipAddress) {
        guard !isStopped, let packet = sealed(message, for: .datagram) else { return }
        guard let socket, socket.isOpen, packet.count <= settings.maxDatagram,
            let destination = SocketAddress(address, forIPv6: socket.isIPv6)
        else {
            counted.datagramsUnsent += 1
            return
        }
        counted.datagramsOut += 1
        counted.datagramBytesOut += UInt64(packet.count)
        socket.send(packet, to: destination)
    }

    private func sendStream(_ message: [UInt8], to address: GossipAddress) {
        guard !isStopped, message.count <= settings.maxFrame, let packet = sealed(message, for: .stream) else {
            return fail(address)
        }
        guard dialling + dialled.count < settings.maxStreams else { return fail(address) }
        dialling += 1
        counted.streamsDialled += 1
        let deadline = MonotonicClock.now() + settings.streamTimeout
        Dialer.connect(
            from: shard,
            host: address.host,
            port: Int(address.port),
            settings: streamSettings,
            timeout: .nanoseconds(Int64(clamping: settings.streamTimeout.nanoseconds))
        ) { stream in
            self.dialling -= 1
            guard !self.isStopped else { return nil }
            let exchange = self.exchange(stream, with: address, isDialled: true, deadline: deadline)
            self.dialled.append(exchange)
            stream.handler = exchange
            exchange.send(packet)
            return exchange
        } failed: { _ in
            self.dialling -= 1
            self.fail(address)
        }
    }

    /// Answers a request on its stream. The stream may be gone, but then no one is waiting for the answer.
    private func answer(_ message: [UInt8], on id: UInt64) {
        guard let stream = accepted.first(where: { $0.id == id }), message.count <= settings.maxFrame,
            let packet = sealed(message, for: .stream)
        else { return }
        stream.send(packet)
    }

    private func exchange(
        _ stream: ByteStream,
        with address: GossipAddress,
        isDialled: Bool,
        deadline: Instant
    ) -> GossipStream {
        lastStream += 1
        return GossipStream(
            self,
            id: lastStream,
            stream,
            address: address,
            isDialled: isDialled,
            deadline: deadline
        )
    }

    private func fail(_ address: GossipAddress) {
        counted.streamsFailed += 1
        failures.append(address)
    }

    // MARK: Receiving

    private func receive(_ bytes: UnsafeRawBufferPointer, from socketAddress: SocketAddress) {
        guard !isStopped else { return }
        counted.datagramsIn += 1
        counted.datagramBytesIn += UInt64(bytes.count)
        guard let address = GossipAddress(socketAddress) else {
            counted[.address] += 1
            return
        }
        do throws(GossipRefusal) {
            guard bytes.count <= settings.maxDatagram else { throw .malformed }
            take(try seal.open(bytes, from: .datagram), from: address, over: .datagram)
        } catch {
            refused(error, address: address, over: "datagram")
        }
    }

    private func take(
        _ message: [UInt8],
        from address: GossipAddress,
        over transport: GossipTransport,
        replyTo: UInt64? = nil
    ) {
        let now = MonotonicClock.now()
        message.withUnsafeBytes { node.receive($0, from: address, over: transport, replyTo: replyTo, now: now) }
        drain()
    }

    func deliver(_ message: [UInt8], from stream: GossipStream) {
        take(message, from: stream.address, over: .stream, replyTo: stream.isDialled ? nil : stream.id)
    }

    private func accept(_ stream: ByteStream) -> (any ByteStreamHandler)? {
        guard !isStopped, let remote = stream.remoteAddress, let address = GossipAddress(remote) else { return nil }
        counted.streamsAccepted += 1
        if accepted.count >= settings.maxStreams {
            counted.streamsDropped += 1
            accepted[0].drop()
        }
        let deadline = MonotonicClock.now() + settings.streamTimeout
        let exchange = exchange(stream, with: address, isDialled: false, deadline: deadline)
        accepted.append(exchange)
        return exchange
    }

    func ended(_ stream: GossipStream, isAnswered: Bool) {
        accepted.removeAll { $0 === stream }
        dialled.removeAll { $0 === stream }
        if stream.isDialled, !isAnswered { fail(stream.address) }
    }

    func countFrameIn(bytes: Int) {
        counted.framesIn += 1
        counted.streamBytesIn += UInt64(bytes)
    }

    func countFrameOut(bytes: Int) {
        counted.framesOut += 1
        counted.streamBytesOut += UInt64(bytes)
    }

    func refused(_ reason: GossipRefusal, address: GossipAddress, over transport: String) {
        counted[reason] += 1
        guard refusalLines > 0 else { return }
        refusalLines -= 1
        logger.warning(
            "gossip refused",
            metadata: ["address": "\(address)", "reason": "\(reason.rawValue)", "over": "\(transport)"]
        )
    }

    private var streamSettings: StreamSettings {
        var stream = StreamSettings()
        stream.maxTail = GossipStream.prefixBytes + settings.maxFrame + GossipSeal.overhead
        stream.highWater = 2 * stream.maxTail
        stream.lowWater = stream.maxTail
        return stream
    }

    // MARK: Keyring

    /// The node's keys. The first one encrypts. Must not be called on the loop.
    package func keyring() async -> GossipKeyring {
        // This fails only after the loop has stopped, when the keyring can no longer change.
        (try? await shard.loop.submit { self.seal.keyring }.get()) ?? seal.keyring
    }

    /// Replaces the keyring that was given to `init`, unless `change` has stored one since.
    package func replaceInitialKeyring(_ keyring: GossipKeyring) { if !hasStoredKeys { seal.keyring = keyring } }

    /// Changes the keyring: stores it first, and then uses it for packets. Returns the resulting keyring. Must not be
    /// called on the loop.
    package func change(_ change: KeyringChange) async throws(GossipError) -> GossipKeyring {
        let loop = shard.loop
        let changed = loop.flatSubmit {
            let promise = loop.makePromise(of: Result<GossipKeyring, GossipError>.self)
            self.begin(change) { promise.succeed($0) }
            return promise.futureResult
        }
        let result: Result<GossipKeyring, GossipError>
        do {
            result = try await changed.get()
        } catch {
            throw .stopped
        }
        return try result.get()
    }

    private func begin(
        _ change: KeyringChange,
        _ done: @escaping @Sendable (Result<GossipKeyring, GossipError>) -> Void
    ) {
        guard !isStopped else { return done(.failure(.stopped)) }
        guard !isChangingKeys else { return done(.failure(.busy)) }
        var next = seal.keyring
        do throws(KeyringError) {
            guard try next.apply(change) else { return done(.success(next)) }
        } catch {
            return done(.failure(.keyring(error)))
        }
        isChangingKeys = true
        let changed = next
        keep(changed.encoded()) { error in
            self.shard.loop.execute {
                self.isChangingKeys = false
                if let error { return done(.failure(.notStored("\(error)"))) }
                self.hasStoredKeys = true
                self.seal.keyring = changed
                self.logger.notice(
                    "gossip keyring changed",
                    metadata: ["primary": "\(changed.primary.fingerprint)", "keys": "\(changed.keys.count)"]
                )
                done(.success(changed))
            }
        }
    }
}
