import Access
import EventLoops
import Hubs
import Primitives
import Sessions

/// Runs the client edge of one shard: gives `ClientEdge` its sockets, clocks, turns and random numbers.
///
/// Confined to the shard's loop.
package final class GatewayShard: @unchecked Sendable {
    package let loop: Shard
    package let edge: ClientEdge
    /// New connections whose descriptor has this number or a higher one are refused, because few descriptors are left.
    package var descriptorCeiling = Int32.max
    /// From this number on, connections are closed without an answer. Below it, refused clients still get one, which
    /// takes a descriptor.
    package var lastDescriptor = Int32.max
    /// True if the newest connection was refused for lack of descriptors.
    package private(set) var isShortOfDescriptors = false

    /// Can be called on any thread. Everything else happens on `loop`, beginning with `start`.
    package init(configuration: GatewayConfiguration, loop: Shard, broker: any EdgeBroker) {
        self.loop = loop
        edge = ClientEdge(configuration: configuration, loop: loop, broker: broker)
    }

    /// Registers for the shard's timer and for the end of its turns.
    package func start() {
        loop.atEveryTick { [weak self] now, wall in self?.edge.tick(now: now, wall: wall) }
        loop.atEndOfTurn(.flush) { [weak self] in self?.edge.endTurn() }
    }

    /// Accepts a new socket. Returns nil to close it without an answer.
    func accept(_ stream: ByteStream, _ tls: ClientTLS?) -> (any ByteStreamHandler)? {
        isShortOfDescriptors = stream.number >= descriptorCeiling
        stream.maxTail = edge.maxTail
        let isLast = stream.number >= lastDescriptor
        let handler = TLSStream.accept(stream, tls, refusal: GatewayShard.refusal) {
            edge.accept($0, isShort: isShortOfDescriptors, isLast: isLast)
        }
        guard configuration.takesProxyHeaders, let handler,
            ClientAddress.isProxy(stream.peerIP, among: configuration.trustedProxies)
        else { return handler }
        return ProxyHeaderReader(stream, before: handler) { [edge] in edge.noteMissingProxyHeader() }
    }

    private static let refusal = {
        let text = "This port needs TLS: https:// or wss://\n"
        return "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n"
            + "Content-Length: \(text.utf8.count)\r\n\r\n\(text)"
    }()
}

/// What a node needs from its client edges.
extension GatewayShard {
    package var configuration: GatewayConfiguration { edge.configuration }
    package var metrics: GatewayMetrics { edge.metrics }
    package var isDraining: Bool { edge.isDraining }
    package var clientsLeft: Int { edge.clientsLeft }
    package var isFull: Bool { edge.isFull }
    package var redirectTargets: RedirectTargets {
        get { edge.redirectTargets }
        set { edge.redirectTargets = newValue }
    }

    package var namesSenders: Bool {
        get { edge.namesSenders }
        set { edge.namesSenders = newValue }
    }
    @discardableResult
    package func use(_ revocations: Revocations) -> [[UInt8]: Timestamp] { edge.use(revocations) }
    package func use(_ authorizer: any ClientAuthorizer) { edge.authorizer = authorizer }

    /// Carries out the broker's directives for this shard's connections.
    package func handle(_ directives: [EdgeDirective]) { edge.handle(directives) }
    package func retire() { edge.retire() }
    package func serve() { edge.serve() }
    package func move(_ count: Int) -> Int { edge.move(count) }
    package func cut() -> Int { edge.cut() }
    package func stop() { edge.stop() }
}
