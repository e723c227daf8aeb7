import ClientProtocol
import HTTP
import JSON
import Primitives

/// Centrifugo's `uni_sse`: a session whose only command is the connect request that opens it. Its rooms are those
/// that the server chooses. Source: `internal/unisse/handler.go` of Centrifugo 6.
enum UnidirectionalEndpoint {
    private static let replyStart = Array(#"{"id":1,"#.utf8)
    private static let pushStart = Array(#"{"push":"#.utf8)

    static var route: HTTPRoute {
        let kind = HTTPRoute.Kind.sessionWithoutRedirects { $0.refuseAdmission() }
        let route = HTTPRoute("/connection/uni_sse", methods: "GET, POST", kind) { request in
            guard request.head.method == .get else {
                return request.readBody(limit: request.edge.configuration.maxSize) { open(request, $0) }
            }
            do throws(HTTPError) {
                open(request, try request.head.queryValue("cf_connect") ?? [])
            } catch {
                request.refuse(error.status, error.reason)
            }
        }
        route.answerRefusal = { request, status, reason in
            EventEndpoint.answerRefusal(request, status) { out in
                var push: [UInt8] = []
                PushEncoder.appendDisconnect(Disconnect(code: Disconnect.serverError.code, reason: reason), to: &push)
                unwrap(&push)
                out += "data: ".utf8 + push + "\n\n".utf8
            }
        }
        return route
    }

    private static func open(_ request: HTTPRequest, _ text: [UInt8]) {
        let object = text.isEmpty ? Array("{}".utf8) : Array(JSONScanner.withoutByteOrderMark(text[...]))
        // Anything after the object could be a further command.
        guard object.withUnsafeBytes(PayloadForm.isJSON), (try? JSONMembers(object)) != nil else {
            return request.refuse(.badRequest, #"cf_connect or the body must be a JSON object such as {"token":"…"}"#)
        }
        let command = replyStart + #""connect":"#.utf8 + object.map { max($0, UInt8(ascii: " ")) } + "}".utf8
        ClientAdmission(request, transport: Framing.Layout.pushes.transportName, tokenMayFollow: true).admit { client in
            guard let link = HTTPStreamTransport.accept(request, as: .pushes, type: HTTPStreamTransport.eventStreamType)
            else { return }
            // Without pongs, only TCP can notice that the client has vanished.
            link.connection.stream.setSendTimeout(request.edge.configuration.slowTimeout)
            let session = CentrifugoSession(link, client, format: .json)
            link.start(session)
            session.take(command[...], isBinary: false)
        }
    }

    /// Takes a message of the bidirectional protocol out of its envelope. A ping has none.
    static func unwrap(_ message: inout [UInt8]) {
        if message.starts(with: pushStart) {
            message = Array(message.dropFirst(pushStart.count).dropLast())
        } else if message.starts(with: replyStart) {
            message.removeSubrange(1..<replyStart.count)
        }
    }
}

extension Disconnect {
    /// A unidirectional client cannot get an error, only a disconnect.
    init(replacing error: ClientError) {
        let code =
            error.code == ClientError.tokenExpired.code
            ? Disconnect.expired : error.isTemporary ? .serverError : .permissionDenied
        self.init(code: code.code, reason: error.message)
    }
}
