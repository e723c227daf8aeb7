import Glibc

/// Nodes under callgrind, and ways to give them work that repeats on any machine. Backends send an API key, and
/// browsers a token. All clients are at the node that owns the keys.
final class CountScene {
    /// Does the round with this number, and returns how many operations it had.
    typealias Round = (Int) throws -> Int

    /// The number of clients that send at the same time, and of the rooms that they use.
    static let width = 50
    private static let apiKey = "an-api-key-only-for-this-count-0123"

    /// Receives the requests of hooks and webhooks.
    let application: CountApplication
    /// The token of browsers.
    let token: String
    private let cluster: VencejoCluster
    private let callgrind: Callgrind
    private let entry: Int

    var servers: [ServerProcess] { cluster.servers }
    var node: ClusterFile.Node { cluster.file.nodes[entry] }

    init(_ setup: CountSetup, nodes: Int, threads: Int, binary: String, workspace: Workspace) throws {
        application = try CountApplication()
        let (url, certificate) = (application.url, setup == .tls ? try Certificate(in: workspace) : nil)
        callgrind = try Callgrind(in: workspace)
        cluster = try VencejoCluster(
            name: "counts",
            nodeCount: nodes,
            binary: binary,
            workspace: workspace,
            places: Array(repeating: VencejoCluster.Place(launcher: callgrind.launcher), count: nodes),
            hasRedisClients: true,
            threads: threads
        ) { file in
            file.special = setup.namespaces(calling: url)
            file.tables = """
                [liveness]
                suspect_ms = 30000
                [auth]
                api_key = "\(Self.apiKey)"
                token_secret = "a-token-secret-only-for-this-count-0123"
                default_access = "allow"
                \(setup.settings(calling: url))
                \(certificate?.clientTable ?? "")
                """
        }
        // A young cluster is still moving its leaderships.
        if nodes > 1 { Clock.sleep(milliseconds: 10_000) }
        entry = try cluster.ownerOfKeys()
        token = try Admission.makeToken(binary, "\(workspace.path)/counts/cluster.toml")
        // Under callgrind, every command is slow.
        let client = try redisClient()
        try client.send(CountClient.command(["CONFIG", "SET", "slowlog-log-slower-than", "-1"]))
        try client.expect("+OK")
        try callgrind.begin(cluster.servers)
    }

    func stop() { cluster.stop() }

    /// Runs ten rounds to warm up, and counts the next twenty.
    func count(_ work: CountedWork, keepingProfilesIn folder: String?) throws -> Count {
        let round = try work.prepare(self)
        // Not every protocol confirms a subscription.
        Clock.sleep(milliseconds: 300)
        for number in 0..<10 { _ = try round(number) }
        var operations = 0
        let profile = try callgrind.profile(cluster.servers, keptAt: folder.map { "\($0)/\(work.name)" }) {
            for number in 10..<30 { operations += try round(number) }
        }
        return Count(work: work.name, profile, operations: operations)
    }

    // MARK: Clients

    func redisClient() throws -> CountClient { try CountClient(port: node.respPort) }
    func redisClients() throws -> [CountClient] { try (0..<Self.width).map { _ in try redisClient() } }
    func backends(tls: TLSClient? = nil) throws -> [CountClient] {
        try (0..<Self.width).map { _ in try CountClient(port: node.gatewayPort, tls: tls) }
    }

    /// A call of the server API.
    func call(_ method: String, _ body: String, fields: String = "") -> [UInt8] {
        post("/api/\(method)", body, fields: fields)
    }

    /// A backend's request.
    func post(_ path: String, _ body: String, fields: String = "") -> [UInt8] {
        CountClient.post(path, body, fields: "\(fields)X-API-Key: \(Self.apiKey)\r\n")
    }

    /// The header field of a browser that has no SDK.
    var authorization: String { "Authorization: Bearer \(token)\r\n" }

    /// Connects as an SDK does, and subscribes. `options` are more members of each request, each after a comma.
    func browser(in rooms: [String] = [], options: String = "") throws -> CountClient {
        let client = try CountClient(port: node.gatewayPort, upgrading: "/connection/websocket", encoding: .json)
        let subscribes = rooms.enumerated().map { #"{"id":\#($0 + 2),"subscribe":{"channel":"\#($1)"\#(options)}}"# }
        try client.send(([#"{"id":1,"connect":{"token":"\#(token)"}}"#] + subscribes).flatMap(CountClient.frame))
        try client.expect(#""connect":"#)
        try client.expect(#""subscribe":"#, count: rooms.count)
        return client
    }

    /// A round in which every client sends `each` requests, and then all wait for their replies.
    ///
    /// - Parameters:
    ///   - mark: ends the wait for one reply.
    ///   - marks: how often each reply has the mark.
    ///   - operations: how many each request counts as.
    ///   - meanwhile: does what the replies wait for.
    ///   - then: waits for what else the requests cause.
    ///   - request: gets a number that is new for each request.
    func together(
        _ clients: [CountClient],
        each: Int = 1,
        until mark: StaticString,
        marks: Int = 1,
        operations: Int = 1,
        meanwhile: @escaping () throws -> Void = {},
        then: @escaping () throws -> Void = {},
        _ request: @escaping (Int) -> [UInt8]
    ) -> Round {
        { [self] round in
            let requests = clients.indices.map { client in
                (0..<each).flatMap { request((round * clients.count + client) * each + $0) }
            }
            try atOnce { for (client, bytes) in zip(clients, requests) { try client.send(bytes) } }
            try meanwhile()
            for client in clients { try client.expect(mark, count: each * marks) }
            try then()
            return clients.count * each * operations
        }
    }

    /// Lets the node find all that `send` sends at once, however fast this machine is.
    func atOnce(_ send: () throws -> Void) rethrows {
        cluster.servers[entry].signal(SIGSTOP)
        defer { cluster.servers[entry].signal(SIGCONT) }
        try send()
    }
}
