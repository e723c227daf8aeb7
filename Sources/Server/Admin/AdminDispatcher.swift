import HTTP
import JSON
import Primitives

/// Routes requests, whether they arrived on this node's port or were forwarded by another node.
package struct AdminDispatcher: Sendable {
    private static let reads =
        [
            "/metrics", "/health/live", "/health/ready", "/health/cluster", "/health/redis", "/status", "/clients",
            "/quotas", "/health/socket", "/health/primary", "/history",
        ] + DiagnosticQuery.routes.keys
    private static let commands =
        ControlCommands.all.map { "/\($0)" } + ["/drain", "/undrain", "/disconnect", "/reload"]
    /// These may be written as floats, such as `10.0`.
    private static let numericParameters: Set = ["limit", "code", "weight", "partition"]
    private static let json = "application/json"
    static let explain = "/explain"
    static let backup = "/backup/"
    package static let rooms = backup + "rooms"
    package static let erasure = "/erasure/"
    package static let sessions = "/sessions/"
    /// The target of a `ConsumerList.Query`. It has no slash, so no admin port accepts or forwards it.
    package static let consumers = "consumers"

    private let routes: AdminRoutes

    package init(_ routes: AdminRoutes) { self.routes = routes }

    /// Forwards `/nodes/<name>/…` to that node, and answers all other requests itself.
    func answer(_ request: AdminRequest) async -> AdminReply {
        guard let (name, target) = AdminDispatcher.forwarded(request.target) else { return await answerHere(request) }
        var inner = request
        inner.target = target
        if name == routes.node { return await answerHere(inner) }
        guard let pass = routes.pass else {
            return refusal(502, "\(routes.node) does not run in cluster mode and cannot reach other nodes")
        }
        return await pass(name, inner)
    }

    /// Only for this node's own port, once it has checked the sender's rights.
    func answerRoomCall(_ target: String, body: [UInt8], user: String, address: String) async -> AdminReply {
        guard AdminDispatcher.forwarded(target) == nil else {
            return refusal(400, "this is not forwarded, since any node serves all rooms: leave out /nodes/NAME")
        }
        if let reason = routes.waitingReason { return refusal(503, await reason()) }
        guard let roomCall = routes.roomCall else { return refusal(404, "no such path") }
        do throws(DiagnosticQuery.Invalid) {
            return await roomCall(try RoomCall(target: target, body: body, user: user, address: address))
        } catch {
            return refusal(400, error.reason)
        }
    }

    func consoleFile(_ target: String) -> AdminReply? {
        routes.consoleFile(AdminDispatcher.parts(of: target).path).map {
            AdminReply(node: routes.node, status: 200, contentType: $0.type, body: $0.body)
        }
    }

    /// Splits `/nodes/n2/status` into `n2` and `/status`. Returns nil for other targets.
    static func forwarded(_ target: String) -> (node: String, target: String)? {
        let parts = target.split(separator: "/", maxSplits: 2, omittingEmptySubsequences: true)
        guard target.hasPrefix("/nodes/"), parts.count == 3 else { return nil }
        return (String(parts[1]), "/" + parts[2])
    }

    /// Answers the request on this node.
    package func answerHere(_ request: AdminRequest) async -> AdminReply {
        let (path, parameters) = AdminDispatcher.parts(of: request.target)
        if let reason = routes.waitingReason, path != "/health/live", path != "/health/ready" {
            return refusal(503, await reason())
        }
        if path == "/gossip/keys", let keys = routes.gossipKeys {
            return request.isPost ? await change(request, keys) : keyring(await keys(.list))
        }
        if path == AdminDispatcher.rooms, request.isPost, let rooms = routes.rooms {
            return binary(await rooms(request.body))
        }
        if path.hasPrefix(AdminDispatcher.backup) {
            return await backup(String(path.dropFirst(AdminDispatcher.backup.count)), parameters, request.isPost)
        }
        if path.hasPrefix(AdminDispatcher.erasure) {
            return await erasure(String(path.dropFirst(AdminDispatcher.erasure.count)), parameters, request.isPost)
        }
        if path.hasPrefix(AdminDispatcher.sessions), request.isPost,
            let part = await routes.sessions?(
                String(path.dropFirst(AdminDispatcher.sessions.count)),
                request.body,
                parameters["round_trips"] != nil
            )
        {
            return AdminReply(node: routes.node, status: 200, contentType: "application/octet-stream", body: part)
        }
        if path == AdminDispatcher.explain, let explain = routes.explain {
            return outcome(await explain(parameters, request.isPost ? request.body : nil))
        }
        if RoomCall.rights[path] != nil { return refusal(403, "this is not accepted from other nodes") }
        if path == AdminDispatcher.consumers, let consumers = routes.consumers {
            return outcome(await consumers(request.body))
        }
        if path == "/takeover" {
            guard let takeover = routes.takeover else {
                return refusal(409, "this node runs in Redis mode: see vencejo takeover --help")
            }
            return reply(200, await takeover(request.isPost).json())
        }
        let control = ControlCommands.all.first { "/\($0)" == path }
        let isCommand = AdminDispatcher.commands.contains(path)
        guard request.isPost == isCommand, isCommand || AdminDispatcher.reads.contains(path) else {
            return notAllowed(path)
        }
        if DiagnosticQuery.routes[path] != nil { return await diagnose(path, parameters) }
        if let control { return outcome(await routes.control(control, parameters)) }
        switch path {
        case "/drain": return outcome(await routes.drain(parameters["budget"]))
        case "/undrain": return outcome(await routes.undrain())
        case "/reload":
            guard let reload = routes.reload else { return refusal(409, "this node has no file to reload") }
            // A misspelt dry run must not change anything.
            guard parameters.keys.allSatisfy({ $0 == "dry_run" }),
                let isDryRun = Bool(parameters["dry_run"].map { $0.isEmpty ? "true" : $0.lowercased() } ?? "false")
            else { return refusal(400, "the only parameter is dry_run=true") }
            return reply(200, await reload(isDryRun).json())
        case "/clients", "/disconnect":
            guard let clients = routes.clients else {
                return refusal(404, "no such path")
            }
            return outcome(await clients(request.isPost, parameters))
        case "/quotas": return reply(200, routes.quotas(parameters["user"]).json())
        case "/metrics":
            let text = AdminDispatcher.samples(of: await routes.metrics(), startingWith: parameters["prefix"])
            return reply(200, text, type: PrometheusText.contentType)
        case "/history": return reply(200, routes.history())
        case "/health/live": return health(await routes.live())
        case "/health/ready":
            guard let policy = ReadinessPolicy(parameters) else { return refusal(400, ReadinessPolicy.usage) }
            return health(await routes.ready(policy))
        case "/health/primary":
            let readiness = await routes.ready(ReadinessPolicy())
            return health(readiness.isHealthy ? await routes.primary() : readiness)
        case "/health/socket":
            let health = await routes.socket()
            return reply(health.isHealthy ? 200 : 503, health.json())
        case "/health/cluster":
            let (isHealthy, json) = await routes.cluster()
            return reply(isHealthy ? 200 : 503, json)
        case "/health/redis": return reply(200, await routes.redis())
        default: return reply(200, await routes.status())
        }
    }

    /// The lines that start with one of the prefixes in a comma-separated list, or all if there is no list.
    private static func samples(of text: String, startingWith list: String?) -> String {
        guard let list else { return text }
        let prefixes: [[UInt8]] = list.split(separator: ",").prefix(64).map { Array($0.utf8) }
        var chosen: [UInt8] = []
        for line in Array(text.utf8).split(separator: 10) where prefixes.contains(where: { line.starts(with: $0) }) {
            chosen += line
            chosen.append(10)
        }
        return String(decoding: chosen, as: UTF8.self)
    }

    /// Splits a target into its path and its query parameters. A parameter without `=` has an empty value.
    static func parts(of target: String) -> (path: String, parameters: [String: String]) {
        func decoded(_ text: Substring) -> String {
            let bytes = try? PercentDecoding.decode(Array(text.utf8)[...], plusIsSpace: false)
            return bytes.flatMap { String(validating: $0, as: UTF8.self) } ?? String(text)
        }
        let halves = target.split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        var parameters: [String: String] = [:]
        for pair in halves.dropFirst().first?.split(separator: "&") ?? [] {
            let sides = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = decoded(sides[0]).lowercased()
            let value = sides.count > 1 ? decoded(sides[1]) : ""
            let whole = numericParameters.contains(name) ? Double(value).flatMap { Int32(exactly: $0) } : nil
            parameters[name] = whole.map { String($0) } ?? value
        }
        return (String(halves[0]), parameters)
    }

    /// Handles a change of the keyring. The required content type makes browsers send a CORS preflight request first,
    /// so that a web page that is open on this machine cannot change keys.
    private func change(
        _ request: AdminRequest,
        _ keys: @Sendable (GossipKeysRequest) async -> GossipKeysAnswer
    ) async -> AdminReply {
        guard request.contentType.lowercased().hasPrefix(AdminDispatcher.json) else {
            return refusal(415, "the content type must be application/json")
        }
        guard let wanted = GossipKeysRequest(json: request.body) else {
            return refusal(
                400,
                "the body must be an operation: show, install with a key, use or remove with a fingerprint"
            )
        }
        return keyring(await keys(wanted))
    }

    private func diagnose(_ path: String, _ parameters: [String: String]) async -> AdminReply {
        guard let diagnostics = routes.diagnostics else { return refusal(404, "no such path") }
        do throws(DiagnosticQuery.Invalid) {
            return outcome(await diagnostics(try DiagnosticQuery(path: path, parameters)))
        } catch {
            return refusal(400, error.reason)
        }
    }

    private func backup(_ operation: String, _ parameters: [String: String], _ isPost: Bool) async -> AdminReply {
        guard let backup = routes.backup else { return refusal(409, "this node keeps no data: its backplane is Redis") }
        // Whatever changes something is a command, and is in the audit log.
        guard isPost == (operation != "read") else { return refusal(405, "use \(isPost ? "GET" : "POST")") }
        return binary(await backup(operation, parameters))
    }

    private func erasure(_ operation: String, _ parameters: [String: String], _ isPost: Bool) async -> AdminReply {
        guard let answer = routes.erasure else { return refusal(409, "erasure is not available in Redis mode") }
        guard isPost == ["erase", "purge", "finish"].contains(operation) else {
            return refusal(405, "use \(isPost ? "GET" : "POST")")
        }
        return outcome(await answer(operation, parameters))
    }

    private func binary(_ result: Result<[UInt8], BackupRefusal>) -> AdminReply {
        switch result {
        case .success(let bytes):
            return AdminReply(node: routes.node, status: 200, contentType: "application/octet-stream", body: bytes)
        case .failure(let error): return refusal(error.status, error.reason)
        }
    }

    private func keyring(_ answer: GossipKeysAnswer) -> AdminReply {
        switch answer {
        case .keys(let report): reply(200, report.json())
        case .refused(let reason): refusal(409, reason)
        }
    }

    private func outcome(_ outcome: CommandOutcome) -> AdminReply {
        switch outcome {
        case .done(let body): reply(200, body)
        case .invalid(let reason): refusal(400, reason)
        case .refused(let reason): refusal(409, reason)
        case .unavailable(let reason): refusal(503, reason)
        }
    }

    private func health(_ report: HealthReport) -> AdminReply {
        report.isHealthy
            ? reply(200, #"{"status":"ok"}"#)
            : reply(503, #"{"status":"unavailable","reason":\#(json: report.reason)}"#)
    }

    func notAllowed(_ path: String) -> AdminReply {
        let isKeys = path == "/gossip/keys" && routes.gossipKeys != nil
        let isCommand = AdminDispatcher.commands.contains(path) || RoomCall.rights[path] != nil
        guard isKeys || isCommand || AdminDispatcher.reads.contains(path) else { return refusal(404, "no such path") }
        let use = isKeys ? "GET or POST" : isCommand ? "POST" : "GET"
        var reply = refusal(405, "method not allowed; use \(use)")
        reply.allow = isKeys ? "GET, HEAD, POST" : isCommand ? "POST" : "GET, HEAD"
        return reply
    }

    func refusal(_ status: UInt16, _ reason: String) -> AdminReply {
        AdminReply(refusing: status, reason, by: routes.node)
    }

    func reply(_ status: UInt16, _ text: String, type: String = AdminDispatcher.json) -> AdminReply {
        AdminReply(node: routes.node, status: status, contentType: type, body: Array(text.utf8))
    }
}

extension AdminReply {
    /// A refusal, with its reason in a JSON object.
    package init(refusing status: UInt16, _ reason: String, by node: String) {
        self.init(
            node: node,
            status: status,
            contentType: "application/json",
            body: Array(#"{"error":\#(json: reason)}"#.utf8)
        )
    }
}
