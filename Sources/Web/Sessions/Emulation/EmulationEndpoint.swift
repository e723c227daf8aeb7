import ClientProtocol
import HTTP
import Primitives

/// The fallback transports of Centrifugo's SDKs. An HTTP stream carries the server's messages. The request for it has
/// the client's first commands, and all later ones are posted to `/emulation` at any node.
/// Source: https://centrifugal.dev/docs/transports/overview
enum EmulationEndpoint {
    private static let protobufType = "application/octet-stream"

    static var routes: [HTTPRoute] {
        let kind = HTTPRoute.Kind.sessionWithoutRedirects { $0.refuseAdmission() }
        return [
            HTTPRoute("/connection/http_stream", methods: "POST", kind) { open($0, as: .lines, format(of: $0)) },
            HTTPRoute("/connection/sse", methods: "GET, POST", kind) { open($0, as: .events, .json) },
            HTTPRoute("/emulation", methods: "POST", .sessionInput, handle: take),
        ]
    }

    private static func format(of request: HTTPRequest) -> ClientFormat {
        request.head.fields.text("content-type")?.lowercased().hasPrefix(protobufType) == true ? .protobuf : .json
    }

    // MARK: The stream

    private static func open(_ request: HTTPRequest, as layout: Framing.Layout, _ format: ClientFormat) {
        readFirstCommands(of: request) { commands in
            guard !commands.isEmpty else {
                let place = request.head.method == .post ? "the body" : "the parameter cf_connect"
                return request.refuse(.badRequest, #"\#(place) must be a command such as {"id":1,"connect":{}}"#)
            }
            let lineType = format == .json ? "application/x-ndjson" : protobufType
            let type = layout == .events ? HTTPStreamTransport.eventStreamType : lineType
            ClientAdmission(request, transport: layout.transportName, tokenMayFollow: true).admit { client in
                guard let link = HTTPStreamTransport.accept(request, as: layout, type: type) else { return }
                // Without the response's head, an SDK would blame a slow connect on the transport.
                link.connection.stream.flushAtEndOfTurn()
                let session = CentrifugoSession(
                    link,
                    client,
                    format: format,
                    emulationKey: EmulationKey(for: link).text
                )
                link.start(session)
                session.take(commands[...], isBinary: format == .protobuf)
            }
        }
    }

    private static func readFirstCommands(of request: HTTPRequest, then done: @escaping ([UInt8]) -> Void) {
        guard request.head.method == .get else {
            let limits = request.edge.context.limits
            return request.readBody(limit: limits.frameBytes, unleased: limits.maxSize, then: done)
        }
        let commands: [UInt8]
        do throws(HTTPError) {
            commands = try request.head.queryValue("cf_connect") ?? []
        } catch {
            return request.refuse(error.status, error.reason)
        }
        do throws(ClientFrameError) {
            if try onlySubscribes(commands, request.edge.protocolLimits) { return done(commands) }
        } catch {
            if case .tooLarge(let limit) = error {
                return request.refuse(.contentTooLarge, "a command in cf_connect has more than \(limit) bytes")
            }
        }
        request.refuse(.badRequest, "cf_connect may only hold valid connect and subscribe commands")
    }

    /// Any page can make a browser send a GET with its visitor's cookies and without an origin, as for an image.
    private static func onlySubscribes(_ commands: [UInt8], _ limits: ClientProtocolLimits) throws(ClientFrameError)
        -> Bool
    {
        var decoder = ClientFrameDecoder(commands[...], format: .json, limits: limits)
        while !decoder.isAtEnd, let command = try decoder.next() {
            switch command.method {
            case .connect, .subscribe: continue
            default: return false
            }
        }
        return true
    }

    // MARK: Later commands

    private static func take(_ request: HTTPRequest) {
        let limits = request.edge.context.limits
        // In a JSON string, a command has up to twice its size.
        let usual = 2 * min(limits.maxSize, EmulatedMessage.sizeLimit) + 4096
        request.readBody(limit: limits.frameBytes, unleased: usual) { body in
            do throws(BodyRefusal) {
                pass(try EmulationRequest(body[...], format: format(of: request)), of: request)
            } catch {
                request.refuse(.badRequest, error.message)
            }
        }
    }

    private static func pass(_ commands: EmulationRequest, of request: HTTPRequest) {
        let size = EmulatedMessage.sizeLimit
        guard let parts = ClientFrameDecoder(commands.data, format: format(of: request)).split(atMost: size) else {
            return request.refuse(.contentTooLarge, "a command in data has more than \(size) bytes")
        }
        guard let key = EmulationKey(commands.session) else { return answer(request, .unknownSession) }
        pass(parts[...], to: key, at: String(decoding: commands.node, as: UTF8.self), of: request)
    }

    /// Passes the parts one after the other, so that they keep their order.
    private static func pass(
        _ parts: ArraySlice<ArraySlice<UInt8>>,
        to key: EmulationKey,
        at node: String,
        of request: HTTPRequest
    ) {
        guard let first = parts.first else { return answer(request, .delivered) }
        func proceed(after outcome: EmulatedMessage.Outcome) {
            guard case .delivered = outcome, request.isOpen else { return answer(request, outcome) }
            pass(parts.dropFirst(), to: key, at: node, of: request)
        }
        let (edge, message) = (request.edge, EmulatedMessage(key: key, data: Array(first)))
        let isHere = key.node == edge.configuration.node && key.shard == edge.configuration.shard
        guard !isHere, let forwarder = edge.emulationForwarder else {
            return proceed(after: message.deliver(at: edge) ? .delivered : .unknownSession)
        }
        forwarder.forward(message, to: node) { outcome in
            edge.readClocks()
            proceed(after: outcome)
            edge.finishInput()
        }
    }

    private static func answer(_ request: HTTPRequest, _ outcome: EmulatedMessage.Outcome) {
        switch outcome {
        case .delivered: request.respond(.noContent)
        // This is normal just after a stream has ended.
        case .unknownSession: request.refuse(.notFound, "no such session: connect again", as: nil)
        case .unavailable(let reason): request.refuse(.serviceUnavailable, reason)
        }
    }
}
