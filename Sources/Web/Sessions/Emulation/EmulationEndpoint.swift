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
                session.take(commands, isBinary: format == .protobuf)
            }
        }
    }

    private static func readFirstCommands(of request: HTTPRequest, then done: @escaping ([UInt8]) -> Void) {
        guard request.head.method == .get else {
            return request.readBody(limit: request.edge.configuration.maxSize, then: done)
        }
        do throws(HTTPError) {
            let (commands, limit) = (
                try request.head.queryValue("cf_connect") ?? [], request.edge.configuration.maxSize
            )
            guard commands.count <= limit else {
                return request.refuse(.contentTooLarge, "cf_connect has more than \(limit) bytes")
            }
            guard onlySubscribes(commands, request.edge.protocolLimits) else {
                return request.refuse(.badRequest, "cf_connect may only hold valid connect and subscribe commands")
            }
            done(commands)
        } catch {
            request.refuse(error.status, error.reason)
        }
    }

    /// Any page can make a browser send a GET with its visitor's cookies and without an origin, as for an image.
    private static func onlySubscribes(_ commands: [UInt8], _ limits: ClientProtocolLimits) -> Bool {
        var decoder = ClientFrameDecoder(commands[...], format: .json, limits: limits)
        do throws(ClientFrameError) {
            while let command = try decoder.next() {
                switch command.method {
                case .connect, .subscribe: continue
                default: return false
                }
            }
            return true
        } catch {
            return commands.isEmpty
        }
    }

    // MARK: Later commands

    private static func take(_ request: HTTPRequest) {
        // In a JSON string, commands have up to twice their size.
        let size = min(request.edge.configuration.maxSize, EmulatedMessage.sizeLimit)
        request.readBody(limit: 2 * size + 4096) { body in
            do throws(BodyRefusal) {
                pass(try EmulationRequest(body[...], format: format(of: request)), of: request)
            } catch {
                request.refuse(.badRequest, error.message)
            }
        }
    }

    private static func pass(_ commands: EmulationRequest, of request: HTTPRequest) {
        guard commands.data.count <= EmulatedMessage.sizeLimit else {
            return request.refuse(.contentTooLarge, "data has more than \(EmulatedMessage.sizeLimit) bytes")
        }
        guard let key = EmulationKey(commands.session) else { return answer(request, .unknownSession) }
        let (edge, message) = (request.edge, EmulatedMessage(key: key, data: Array(commands.data)))
        let isHere = key.node == edge.configuration.node && key.shard == edge.configuration.shard
        guard !isHere, let forwarder = edge.emulationForwarder else {
            return answer(request, message.deliver(at: edge) ? .delivered : .unknownSession)
        }
        forwarder.forward(message, to: String(decoding: commands.node, as: UTF8.self)) { outcome in
            edge.readClocks()
            answer(request, outcome)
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
