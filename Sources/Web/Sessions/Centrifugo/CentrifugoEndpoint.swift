import ClientProtocol
import HTTP

/// Opens the sessions of Centrifugo's SDKs.
enum CentrifugoEndpoint {
    private static let subprotocols: [String: ClientFormat] = [
        "centrifuge-json": .json, "centrifuge-protobuf": .protobuf,
    ]

    static var routes: [HTTPRoute] {
        let kind = HTTPRoute.Kind.sessionWithoutRedirects(sendAway)
        return [
            HTTPRoute("/connection/websocket", methods: "GET, HEAD", checksMethod: false, kind, handle: openWebSocket)
        ]
    }

    // MARK: WebSocket

    private static func openWebSocket(_ request: HTTPRequest) {
        guard let upgrade = WebSocketUpgrade(request) else { return }
        let chosen = subprotocol(for: upgrade)
        guard chosen != nil || upgrade.subprotocols.isEmpty else {
            let known = subprotocols.keys.sorted().joined(separator: ", ")
            return request.refuse(.badRequest, "subprotocols: \(known), or none")
        }
        ClientAdmission(request, offeredToken: upgrade.token, tokenMayFollow: true).admit { client in
            guard let link = upgrade.accept(subprotocol: chosen) else { return }
            link.start(CentrifugoSession(link, client, format: chosen.flatMap { subprotocols[$0] } ?? .json))
        }
    }

    /// SDKs cannot follow a redirect, but reconnect after this close code.
    private static func sendAway(_ request: HTTPRequest) {
        guard let upgrade = WebSocketUpgrade(request) else { return }
        upgrade.sendAway(.forceReconnect, subprotocol: subprotocol(for: upgrade))
    }

    private static func subprotocol(for upgrade: WebSocketUpgrade) -> String? {
        upgrade.subprotocols.first { subprotocols[$0] != nil }
    }
}
