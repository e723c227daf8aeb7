import HTTP

/// Opens the sessions of `/ws`.
enum PlainEndpoint {
    static var route: HTTPRoute { HTTPRoute("/ws", methods: "GET, HEAD", checksMethod: false, .session, handle: open) }

    private static func open(_ request: HTTPRequest) {
        guard let upgrade = WebSocketUpgrade(request) else { return }
        let room: [UInt8]
        let showsOffsets: Bool?
        do throws(HTTPError) {
            room = try request.head.queryValue("room") ?? []
            showsOffsets = try request.head.queryFlag("offsets")
        } catch {
            return request.refuse(error.status, error.reason)
        }
        guard let showsOffsets else { return request.refuse(.badRequest, "offsets must be true or false") }
        guard ClientAdmission.isName(room, limit: request.edge.configuration.roomNameBytes) else {
            return request.refuse(.badRequest, "room must be a name without control characters")
        }
        ClientAdmission(request, offeredToken: upgrade.token).admit { client in
            guard let link = upgrade.accept() else { return }
            let session = PlainSession(link, client, PlainEncoding(showsOffsets: showsOffsets))
            link.start(session)
            session.begin(room: room)
        }
    }
}
