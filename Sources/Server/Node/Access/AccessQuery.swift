import Admin
import NodeAccess
import NodeSettings

/// Answers `/explain`: `vencejo explain` with the settings and signing keys of the running node.
enum AccessQuery {
    /// The token is the request's body, because URLs are logged.
    static func answer(_ parameters: [String: String], token: [UInt8]?, _ setup: NodeSetup) async -> CommandOutcome {
        let known = ["action", "room", "user", "roles", "backend"]
        guard parameters.keys.allSatisfy(known.contains) else {
            return .invalid("the parameters are \(known.joined(separator: ", ")); POST a token as the body")
        }
        guard let request = AccessExplanation.Request(rawValue: parameters["action"] ?? "") else {
            let actions = AccessExplanation.Request.allCases.map(\.rawValue)
            return .invalid("action must be one of \(actions.joined(separator: ", "))")
        }
        let room = parameters["room"] ?? ""
        if let problem = AccessExplanation.problem(ofRoom: room, setup.configuration) { return .invalid(problem) }
        let roles = parameters["roles"]?.split(separator: ",").map(String.init) ?? []
        guard roles.isEmpty || parameters["user"] != nil else { return .invalid("roles needs user") }
        guard let isBackend = Bool(parameters["backend"] ?? "false") else {
            return .invalid("backend must be true or false")
        }
        var clients: [AccessExplanation.Client] = isBackend ? [.backend] : []
        if let user = parameters["user"] { clients.append(.user(user, roles: roles)) }
        if let token { clients.append(AccessExplanation.Client(pastedToken: token)) }
        guard clients.count <= 1 else { return .invalid("give only one of a token, user and backend") }
        guard token == nil || setup.tokens != nil else {
            return .refused("this node has no signing key for tokens: see auth.token_secret")
        }
        let client = clients.first ?? .anonymous
        let keys = setup.tokens?.keys
        do {
            let answer = try await AccessExplanation.explain(request, in: room, by: client, setup.live.running, keys)
            return .done(answer.json())
        } catch {
            return .unavailable("\(error)")
        }
    }
}
