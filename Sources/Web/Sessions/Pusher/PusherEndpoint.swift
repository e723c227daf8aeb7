import Access
import ClientProtocol
import HTTP

/// Accepts the WebSockets of Pusher clients at `/app/KEY`.
enum PusherEndpoint {
    /// These versions differ only in what a server may leave out.
    private static let versions = 5...7

    /// The routes below the apps' path prefixes. They come before all others, because a prefix may be `/app` or `/api`.
    static func prefixedRoutes(to apps: [PusherApp]) -> [HTTPRoute] {
        Dictionary(grouping: apps) { $0.settings.pathPrefix }.flatMap { prefix, apps in
            prefix.isEmpty ? [] : routes(to: apps, under: prefix)
        }
    }

    static func routes(to apps: [PusherApp], under prefix: String = "") -> [HTTPRoute] {
        guard !apps.isEmpty else { return [] }
        let root = prefix + "/app/"
        let byKey = Dictionary(uniqueKeysWithValues: apps.map { (ArraySlice($0.settings.key.utf8), $0) })
        let kind = HTTPRoute.Kind.sessionWithoutRedirects { request in
            if let upgrade = WebSocketUpgrade(request) { sendAway(upgrade, .overCapacity, "try another node") }
        }
        let sockets = HTTPRoute(prefix: root, methods: "GET, HEAD", checksMethod: false, kind) { request in
            let key = request.head.rawPath.dropFirst(root.utf8.count).prefix { $0 != UInt8(ascii: "/") }
            // SDKs let an application choose the key, but add no parameters to the URL.
            let showsOffsets = request.head.rawPath[key.endIndex...].elementsEqual("/offsets".utf8)
            open(request, to: byKey[key], PusherEncoding(showsOffsets: showsOffsets))
        }
        return [sockets] + PusherAPI.routes(to: apps, under: prefix)
    }

    private static func open(_ request: HTTPRequest, to app: PusherApp?, _ encoding: PusherEncoding) {
        guard let upgrade = WebSocketUpgrade(request) else { return }
        // A browser cannot read the status of a refused upgrade, and would try again forever.
        func refuse(_ code: PusherError.Code, _ reason: String, as refusal: ClientRefusal) {
            request.edge.context.recordRefusal(refusal, reason, client: request.clientAddress)
            sendAway(upgrade, code, reason)
        }
        guard let app else { return refuse(.unknownApp, "no [[pusher_app]] has this key", as: .credentials) }
        if let text = try? request.head.queryValue("protocol") {
            let version = Int(String(decoding: text, as: UTF8.self))
            guard versions.contains(version ?? 0) else {
                let code: PusherError.Code = version == nil ? .malformedVersion : .unsupportedVersion
                return refuse(code, "the Pusher protocol must be 5, 6 or 7", as: .request)
            }
        }
        let admission = ClientAdmission(request, offeredToken: upgrade.token)
        admission.admit(as: Identity()) { client in
            guard let link = upgrade.accept(subprotocol: nil) else { return }
            let login = app.settings.sharesRooms && request.edge.knowsUsers ? PusherLogin(admission) : nil
            let socketID = PusherSockets.newID(request.edge.context.loop)
            let session = PusherSession(link, client, encoding, of: app, socketID: socketID, login: login)
            session.needsPlainErrors =
                (try? request.head.queryValue("client"))?.elementsEqual("java-client".utf8) == true
            link.start(session)
            session.begin()
        }
    }

    private static func sendAway(_ upgrade: WebSocketUpgrade, _ code: PusherError.Code, _ reason: String) {
        upgrade.sendAway(Disconnect(code, reason), after: PusherMessage.error(PusherError(reason, code: code)))
    }
}
