import ArgumentParser

/// A running server or cluster, by its name in the report. Its processes end with it.
struct Contender {
    let name: String
    var deployment: Deployment

    /// The same servers for WebSocket clients. Where there is a choice, `node` selects theirs.
    func overWebSocket(node: Int) -> Contender {
        var other: Contender = self
        other.deployment.ports = [deployment.webPorts[node % deployment.webPorts.count]]
        if deployment.speaksRedis { other.deployment.wire = .centrifugo }
        return other
    }
}

/// Starts fresh servers for the workloads of `bench peers`. A peer that is not installed yields an empty list.
final class PeerScene {
    private let options: Peers
    private let workspace: Workspace
    private let binary: String
    private let stores: [Peer]
    private let natsServer: String?
    private var started = 0

    init(_ options: Peers) throws {
        self.options = options
        workspace = try options.servers.makeWorkspace()
        binary = try options.servers.findVencejo()
        stores = try options.valkey.peers(options.servers)
        natsServer = SystemTool.find(options.natsServer ?? "nats-server")
    }

    /// The same programs with a directory of their own, which is removed with the returned scene.
    func anew() throws -> PeerScene { try PeerScene(options) }

    /// Where the servers keep their data.
    var directory: String { workspace.path }

    var versions: [BenchmarkReport.Parameter] {
        let nats = natsServer.flatMap { try? SystemTool.run($0, "--version") }?.split(whereSeparator: \.isWhitespace)
        return stores.map(\.version) + (nats ?? []).suffix(1).map { .init(name: "nats", value: String($0)) }
    }

    func vencejo(nodes: Int = 1, threads: Int? = nil, speaksRedis: Bool = false, tables: String = "") throws
        -> Contender
    {
        let cluster = try VencejoCluster(
            name: unique(PeerTable.own),
            nodeCount: nodes,
            binary: binary,
            workspace: workspace,
            hasRedisClients: speaksRedis,
            threads: threads ?? options.threads
        ) { $0.tables = tables }
        var deployment = Deployment(cluster)
        deployment.webPorts = deployment.ports
        if speaksRedis { (deployment.wire, deployment.ports) = (.redis, cluster.file.nodes.map(\.respPort)) }
        return Contender(name: PeerTable.own, deployment: deployment)
    }

    /// Three nodes with their clients connected.
    func crowd(connections: Int, roomSize: Int, threads: Int? = nil) throws -> CapacityRun {
        var load = try CapacityOptions.parse([])
        load.nodes = 3
        load.threads = threads ?? options.threads
        load.connections = connections
        load.roomSize = roomSize
        load.connectRate = 5000
        let run = try CapacityRun(load, options.servers)
        try run.grow(to: connections)
        return run
    }

    func makeCertificate() throws -> Certificate { try Certificate(in: workspace) }

    /// One node and uWebSockets. With a certificate, their clients use TLS.
    func webSocketServers(_ certificate: Certificate?) throws -> [Contender] {
        var contenders = try [vencejo(tables: certificate?.clientTable ?? "")] + uWebSockets(certificate)
        for index in contenders.indices { contenders[index].deployment.usesTLS = certificate != nil }
        return contenders
    }

    private func uWebSockets(_ certificate: Certificate?) throws -> [Contender] {
        guard let program = options.uwebsockets.flatMap(findExecutable) else { return [] }
        let (name, port) = ("uWebSockets", try freePorts(count: 1)[0])
        let log = "\(workspace.path)/\(unique(name)).log"
        let files = certificate.map { [$0.path, $0.keyPath] } ?? []
        let server = try ServerProcess(name: name, arguments: [program, "\(port)"] + files, logPath: log)
        try server.awaitAnswer(port: port)
        return [Contender(name: name, deployment: Deployment(ports: [port], wire: .nchan, servers: [server]))]
    }

    /// Redis and Valkey, which log their writes as a node does.
    func keyStores() throws -> [Contender] {
        try stores.map {
            let redis = try RedisServer(
                binary: $0.binary,
                workspace: workspace,
                name: unique($0.name),
                isAppendOnly: true
            )
            return Contender(name: $0.name, deployment: Deployment(redis: redis))
        }
    }

    func nats() throws -> [Contender] {
        guard let natsServer else { return [] }
        return [Contender(name: "one nats-server", deployment: try OtherServers.nats(workspace, program: natsServer))]
    }

    func jetStream(syncs: Bool, certificate: Certificate? = nil) throws -> [Contender] {
        guard let natsServer else { return [] }
        let folder = unique("jetstream")
        let cluster = try JetStream.start(
            natsServer,
            in: workspace,
            folder: folder,
            syncs: syncs,
            certificate: certificate
        )
        return [Contender(name: JetStream.name(syncs: syncs), deployment: cluster)]
    }

    private func unique(_ name: String) -> String {
        started += 1
        return "\(name)-\(started)"
    }
}
