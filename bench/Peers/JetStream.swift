/// Three nats-servers that replicate one file stream.
enum JetStream {
    static let subjectPrefix = "rooms."
    /// Once they are stored, the stream republishes the messages of these subjects for subscribers. That is far cheaper
    /// than a consumer for each of them.
    static let followedPrefix: String = "followed."
    static let republishedPrefix: String = "stored."

    static func inbox(of connection: Connection) -> String { "_INBOX.\(connection.token)" }

    static func name(syncs: Bool) -> String { syncs ? "JetStream, sync always" : "JetStream" }

    /// By default, they acknowledge without syncing. With a certificate, the routes between them use mutual TLS.
    ///
    /// Publishers connect to the stream's leader, which is JetStream's best case: another server would have to forward
    /// everything. WebSockets connect to another server.
    static func start(
        _ program: String,
        in workspace: Workspace,
        folder: String,
        syncs: Bool,
        certificate: Certificate?
    )
        throws -> Deployment
    {
        let (ports, directory) = (try freePorts(count: 9), try workspace.subdirectory(folder))
        let routes = ports[3..<6].map { "nats://\(loopbackHost):\($0)" }
        let tls = certificate.map {
            #"tls { cert_file: "\#($0.path)", key_file: "\#($0.keyPath)", ca_file: "\#($0.path)" }"#
        }
        let servers = try (0..<3).map { index in
            let name = "nats\(index)"
            let settings = """
                server_name: \(name)
                listen: "\(loopbackHost):\(ports[index])"
                websocket { listen: "\(loopbackHost):\(ports[6 + index])", no_tls: true }
                jetstream {
                    store_dir: "\(directory)/\(name)"
                    \(syncs ? "sync_interval: always" : "")
                }
                cluster {
                    name: bench
                    listen: "\(loopbackHost):\(ports[3 + index])"
                    routes: \(routes)
                    \(tls ?? "")
                }

                """
            let arguments = [program, "--config", try workspace.write(settings, to: "\(folder)/\(name).conf")]
            return try ServerProcess(name: name, arguments: arguments, logPath: "\(directory)/\(name).log")
        }
        for (server, port) in zip(servers, ports) { try server.awaitAnswer(port: port) }
        let stream = """
            {"name":"rooms","subjects":["\(subjectPrefix)>","\(followedPrefix)>"],"storage":"file","num_replicas":3,\
            "republish":{"src":"\(followedPrefix)>","dest":"\(republishedPrefix)>"}}
            """
        try request("$JS.API.STREAM.CREATE.rooms", stream, port: ports[0])
        for port in ports[..<3] { try request(subjectPrefix + "0", "ready?", port: port) }
        let info = try request("$JS.API.STREAM.INFO.rooms", "", port: ports[0])
        guard let leader = servers.firstIndex(where: { info.contains(#""leader":"\#($0.name)""#) }) else {
            throw BenchError("JetStream names no leader: \(info)")
        }
        var deployment: Deployment = Deployment(ports: [ports[leader]], wire: .nats, servers: servers)
        deployment.webPorts = [ports[6 + (leader + 1) % 3]]
        return deployment
    }

    /// Opens a connection that receives what is sent to its inbox.
    static func connect(_ loop: LoadLoop, port: UInt16, tag: Int = 0) throws -> Connection {
        let connection = try loop.openNATS(port: port, tag: tag)
        connection.output += "SUB \(inbox(of: connection)) 1\r\n".utf8
        return connection
    }

    static func isSuccess(_ reply: UnsafeRawBufferPointer) -> Bool {
        reply.first == UInt8(ascii: "{") && !Scan.contains("\"error\"", in: reply)
    }

    /// Repeats a request until it succeeds. There is no answer before the servers have elected their leaders.
    @discardableResult
    private static func request(_ subject: String, _ body: String, port: UInt16) throws -> String {
        let loop = try LoadLoop()
        let connection = try connect(loop, port: port)
        var (hasSucceeded, answer) = (false, "no answer")
        loop.onMessage = { (hasSucceeded, answer) = (isSuccess($1), String(decoding: $1, as: UTF8.self)) }
        for _ in 0..<60 {
            connection.output += "PUB \(subject) \(inbox(of: connection)) \(body.utf8.count)\r\n\(body)\r\n".utf8
            loop.markDirty(connection)
            if loop.turn(seconds: 0.5, until: { hasSucceeded }) { return answer }
        }
        throw BenchError("JetStream, \(subject): \(answer)")
    }
}
