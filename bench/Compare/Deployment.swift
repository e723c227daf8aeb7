/// The target of a load: the ports for clients, their protocol, and all processes that work for them.
struct Deployment {
    /// The protocol of the clients.
    enum Wire {
        /// The Centrifugo client protocol over WebSocket.
        case centrifugo
        case redis
        case nats
        /// Plain messages over WebSocket, with one path for each room.
        case nchan
    }

    var ports: [UInt16]
    var wire: Wire
    var servers: [ServerProcess]
    /// The ports for WebSockets and HTTP, if `ports` are for RESP or NATS.
    var webPorts: [UInt16] = []
    /// Each client is a different user.
    var namesUsers = false
    /// Subscribers use `/sse` instead of WebSockets.
    var usesEvents = false
    var usesTLS = false
    /// What WebSocket clients present with their request.
    var token: String?

    init(ports: [UInt16], wire: Wire, servers: [ServerProcess]) {
        self.ports = ports
        self.wire = wire
        self.servers = servers
    }

    init(redis: RedisServer) { self.init(ports: [redis.port], wire: .redis, servers: [redis.server]) }

    /// Clients connect to `nodes` of the cluster, by default to all. `others` are processes that work for the cluster,
    /// too.
    init(_ cluster: VencejoCluster, nodes: Range<Int>? = nil, and others: [ServerProcess] = []) {
        let nodes = nodes ?? cluster.file.nodes.indices
        self.init(
            ports: cluster.file.nodes[nodes].map(\.gatewayPort),
            wire: .centrifugo,
            servers: cluster.servers + others
        )
    }

    func processorMicroseconds() -> UInt64 { servers.map { $0.processorMicroseconds() }.reduce(0, +) }

    /// Returns the resident memory of all processes. Shared pages count for each of them.
    func residentBytes() -> UInt64 { servers.map { $0.residentBytes() }.reduce(0, +) }

    func writtenBytes() -> UInt64 { servers.map { $0.writtenBytes() }.reduce(0, +) }

    func descriptorCount() -> Int { servers.map { $0.descriptorCount() }.reduce(0, +) }

    var speaksRedis: Bool { wire == .redis }

    /// Returns true if the reply to a publish is a refusal.
    func isRefusal(_ answer: UnsafeRawBufferPointer) -> Bool {
        switch wire {
        case .centrifugo: Scan.contains("\"error\":", in: answer)
        case .redis, .nats: answer.first == UInt8(ascii: "-")
        // Nchan only replies with the number of subscribers.
        case .nchan: false
        }
    }
}
