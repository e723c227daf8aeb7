import Access
import HTTP
import Hubs
import Primitives
import Rooms

/// Serves stored rooms at `/streams/ROOM` by the Durable Streams protocol. It identifies the client of one request, and
/// passes it to a `StreamReader` or a `StreamWriter`.
///
/// The protocol recommends ending each `live=sse` response after about a minute. Ours stay open, because not all
/// clients reconnect.
///
/// Source: https://github.com/durable-streams/durable-streams/blob/82f9963/PROTOCOL.md
struct StreamEndpoint {
    private static let prefix = "/streams/"
    /// The name that backends and operators see.
    static let transport = "durable_streams"

    static var route: HTTPRoute {
        HTTPRoute(prefix: prefix, methods: "GET, HEAD, POST, PUT, DELETE") { request in
            do throws(StreamFailure) { try StreamEndpoint(request).start() } catch { error.send(to: request) }
        }
    }

    private let request: HTTPRequest
    private let room: RoomName

    private init(_ request: HTTPRequest) throws(StreamFailure) {
        let name = Array(((try? request.head.path()) ?? "").utf8.dropFirst(StreamEndpoint.prefix.utf8.count))
        let limit = request.edge.configuration.roomNameBytes
        guard (1...limit).contains(name.count) else {
            let reason = "a room's name is 1 to \(limit) bytes of percent-encoded UTF-8 without control characters"
            throw StreamFailure(.badRequest, reason)
        }
        self.request = request
        room = RoomName(name)
    }

    private var edge: ClientEdge { request.edge }

    private func start() throws(StreamFailure) {
        guard request.head.method == .get || request.head.method == .head else {
            return identify(holdsConnection: false, then: write)
        }
        let query = try StreamQuery(request, isStrict: edge.configuration.hasStrictStreams)
        // The reader would ask again at once, and has to be sent elsewhere.
        if query.isLive, request.connection.admission == .passing { return request.refuseAdmission() }
        // During a drain, a live read gets what is there and does not wait.
        identify(holdsConnection: query.isLive && !edge.isDraining) { read(query, for: $0) }
    }

    private func identify(holdsConnection: Bool, then done: @escaping (AdmittedClient) -> Void) {
        func proceed(_ client: AdmittedClient) {
            guard edge.broker.policy(for: room).deliveryClass.isLogged else {
                return StreamFailure.notStored.send(to: request)
            }
            guard !edge.policy.isKeyed(room) else { return StreamFailure(.keyed).send(to: request) }
            done(client)
        }
        guard APIKey(request.head) != nil, !edge.apiKeys.isEmpty else {
            let admission = ClientAdmission(request, transport: StreamEndpoint.transport)
            return holdsConnection ? admission.admit(proceed) : admission.identify(proceed)
        }
        guard let key = request.verifyAPIKey() else {
            let headers: HTTPHeaders = [("WWW-Authenticate", "apikey")]
            return request.refuse(.unauthorized, "the API key is not valid", headers: headers, as: .credentials)
        }
        var identity = Identity(key: key)
        identity.address = request.clientAddress
        proceed(AdmittedClient(identity: identity))
    }

    private func caller(_ client: AdmittedClient) -> HookCaller {
        edge.gate.caller(client, request, transport: StreamEndpoint.transport)
    }

    private func write(for client: AdmittedClient) {
        request.readBody(limit: edge.configuration.httpBody) { body in
            do throws(StreamFailure) {
                let write = try StreamWriteRequest(
                    request.head,
                    body: body,
                    isStrict: edge.configuration.hasStrictStreams
                )
                StreamWriter(request, write, to: room, by: caller(client)).start()
            } catch {
                error.send(to: request)
            }
        }
    }

    private func read(_ query: StreamQuery, for client: AdmittedClient) {
        let caller = caller(client)
        let wanted = AccessRequest(client.identity, query.isLive ? .subscribe(request.connection) : .read, in: room)
        request.wantedRooms = [room]
        edge.gate.consult(about: wanted, for: caller) { result in
            guard request.isOpen else { return }
            do throws(RoomRefusal) {
                let grant = try result.get()
                var granted = wanted
                granted.grant = grant?.terms
                let (pass, isPublic) = (try edge.gate.admit(granted), grant == nil && isAnyone(client))
                StreamReader(request, query, pass, by: caller, grant: grant, isPublic: isPublic).start()
            } catch {
                StreamFailure(error).send(to: request)
            }
        }
    }

    /// Returns whether nothing about this client can have mattered, here or at a proxy with a login of its own, and
    /// whether reads may go unrecorded.
    private func isAnyone(_ client: AdmittedClient) -> Bool {
        client.claims == nil && client.identity.user.isEmpty && !client.identity.isBackend
            && request.head.fields.first("authorization") == nil && request.head.fields.first("cookie") == nil
            && !edge.namespaces[edge.namespaces.row(of: room)].isAudited
    }
}
