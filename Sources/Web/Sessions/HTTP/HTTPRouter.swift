import HTTP
import Primitives

/// Passes each request to its endpoint, after the checks that all endpoints share: the node's capacity, the page's
/// origin, and the method.
final class HTTPRouter {
    private var routes: [HTTPRoute] = []
    /// Those of `routes`.
    private var paths = PathTable()
    /// Each Pusher app may have a path prefix of its own.
    private let prefixed: (routes: [HTTPRoute], index: PrefixIndex)

    init(_ configuration: GatewayConfiguration) {
        let ofApps = PusherEndpoint.prefixedRoutes(to: configuration.pusherApps)
        prefixed = (ofApps, PrefixIndex(ofApps.map { Array($0.path.utf8) }))
        routes += CentrifugoEndpoint.routes + EmulationEndpoint.routes + [UnidirectionalEndpoint.route]
        routes.append(PlainEndpoint.route)
        routes.append(EventEndpoint.route)
        routes.append(StreamEndpoint.route)
        routes += ServerAPIEndpoint.routes
        routes += PusherEndpoint.routes(to: configuration.pusherApps)
        routes += configuration.files.map { HTTPRoute($0.path, methods: "GET, HEAD", handle: $0.serve) }
        for route in routes { paths.append(route.path, isPrefix: route.isPrefix) }
    }

    private func route(for request: HTTPRequest) -> HTTPRoute? {
        if !prefixed.routes.isEmpty, let found = prefixed.index.longestMatch(of: request.head.rawPath) {
            return prefixed.routes[found]
        }
        return paths.firstMatch(of: request.head).map { routes[$0] }
    }

    func route(_ request: HTTPRequest) {
        let (route, method) = (route(for: request), request.head.method)
        if let answer = route?.answerRefusal { request.answerRefusal = answer }
        guard admits(request, to: route), admitsPage(request), admitsHost(request) else { return }
        if method == .options { return answerOptions(request, route) }
        guard let route else {
            let paths = routes.map(\.name).joined(separator: ", ")
            return request.refuse(.notFound, "no such path: the endpoints are \(paths)")
        }
        guard route.accepts(method) else {
            return request.refuse(.methodNotAllowed, "\(route.allowed) only", headers: [("Allow", route.allowed)])
        }
        route.handle(request)
    }

    /// Returns false if the request was refused or redirected, because the node is full or draining.
    private func admits(_ request: HTTPRequest, to route: HTTPRoute?) -> Bool {
        if case .sessionInput = route?.kind { return true }
        let (edge, admission) = (request.edge, request.connection.admission)
        let opensSession = route?.opensSession == true && request.head.method != .options
        if opensSession { edge.metrics.handshakeAttempts += 1 }
        // Checked first, so that one address cannot exhaust the node's rate limit or keep it busy verifying tokens.
        if opensSession,
            edge.context.limits.addressQuota?.takeUpgrade(from: request.clientIP, at: edge.now) == false
        {
            request.refuseSurplus("this address connects too often")
            return false
        }
        if route != nil, request.head.method != .options { edge.lastRequestAt = edge.now }
        // A draining node still answers requests, which a balancer may not repeat. `OPTIONS /` is a health check.
        let isTurnedAway =
            opensSession && edge.isDraining
            || admission == .passing && (opensSession || route == nil || request.head.isPath("/"))
        let isRefused = admission == .refused || isTurnedAway || opensSession && !edge.admission.takeUpgrade()
        guard isRefused || admission == .redirected else { return true }
        var sendAway: HTTPRoute.Handler?
        if case .sessionWithoutRedirects(let handler) = route?.kind { sendAway = handler }
        // A redirect reveals an internal address of the cluster, so it is only sent if `redirectAbove` is set. Clients
        // that cannot follow one treat a 503 as a lost connection, and a load balancer then chooses another node.
        let mayRedirect = edge.configuration.redirectAbove > 0 && !(isRefused && sendAway != nil)
        if mayRedirect, let target = edge.admission.redirectTarget() {
            edge.metrics.redirects += 1
            if let sendAway { sendAway(request) } else { redirect(request, to: target) }
            return false
        }
        if isRefused { request.refuseAdmission() }
        return !isRefused
    }

    private func redirect(_ request: HTTPRequest, to target: RedirectTargets.Target) {
        let head = request.head
        // Client libraries expect the scheme that they have used for the request.
        let isWebSocket = head.fields.hasToken("websocket", in: "upgrade") || head.isPath(PlainEndpoint.route.path)
        var location = isWebSocket ? "ws" : "http"
        if request.connection.stream.isEncrypted { location += "s" }
        location += "://\(target.address)"
        location += String(decoding: head.rawPath, as: UTF8.self)
        if let query = head.rawQuery { location += "?" + String(decoding: query, as: UTF8.self) }
        request.refuse(
            .temporaryRedirect,
            "\(target.name) has capacity",
            headers: [("Location", location), ("Retry-After", "1")],
            as: nil
        )
    }

    /// Refuses the request if it comes from a web page that may not use this node. This also protects nodes that only
    /// listen on loopback: a browser on the same machine can reach them, and it runs other people's pages.
    private func admitsPage(_ request: HTTPRequest) -> Bool {
        guard request.origin == nil, request.head.fields.contains("origin") else { return true }
        let origin = request.head.fields.text("origin") ?? "this origin"
        request.refuse(
            .forbidden,
            "this origin is not allowed: auth.origins does not list it",
            as: .origin,
            because: "auth.origins does not list \(origin.prefix(255)), the origin of its page"
        )
        return false
    }

    /// See `GatewayConfiguration.checksHost`.
    private func admitsHost(_ request: HTTPRequest) -> Bool {
        guard request.edge.configuration.checksHost, request.head.method == .get, request.origin == nil,
            let host = request.head.fields.first("host")
        else { return true }
        let origins = request.edge.configuration.origins
        if ["http://", "https://"].contains(where: { origins.allows(ArraySlice($0.utf8) + host) }) { return true }
        request.refuse(
            .forbidden,
            "this host is not allowed: use localhost, or list its origin in auth.origins",
            as: .origin,
            because: "auth.origins has no origin with the host \(String(decoding: host.prefix(255), as: UTF8.self))"
        )
        return false
    }

    /// Responds with the methods that a path allows. Browsers ask for them before they send JSON (CORS), and load
    /// balancers use `OPTIONS /` as a health check.
    private func answerOptions(_ request: HTTPRequest, _ route: HTTPRoute?) {
        let head = request.head
        if ReadinessCheck.isAsked(by: head) { return request.edge.readinessCheck.answer(request) }
        guard let methods = head.isPath("*") || head.isPath("/") ? "GET, HEAD, POST, OPTIONS" : route?.allowed else {
            return request.refuse(.notFound, "no such path")
        }
        var headers: HTTPHeaders = [("Allow", methods)]
        if request.origin != nil, head.fields.contains("access-control-request-method") {
            headers.append(("Access-Control-Allow-Methods", methods))
            if let wanted = head.fields.text("access-control-request-headers") {
                headers.append(("Access-Control-Allow-Headers", wanted))
            }
            headers.append(("Access-Control-Max-Age", "600"))
        }
        request.respond(.noContent, headers: headers)
    }
}
