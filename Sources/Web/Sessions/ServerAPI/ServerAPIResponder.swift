import ClientProtocol
import HTTP
import Primitives

/// Answers a request to the server API, in the way that its client library expects.
struct ServerAPIResponder {
    let request: HTTPRequest
    var javacent: JavacentDialect?

    private var edge: ClientEdge { request.edge }

    func answer(_ outcome: ServerCalls.Outcome) {
        switch outcome {
        case .success(let result):
            var body = ByteWriter()
            ServerAPI.append(result, to: &body)
            if let javacent { return request.respond(.ok, body: javacent.trim(body.take())) }
            body.withUnsafeBytes { request.respond(.ok, lent: $0) }
        case .failure(let failure): fail(failure.status, failure.error, inBody: wantsErrorsInBody)
        }
    }

    /// Centrifugo's client libraries only read an error's code and message if the status is 200.
    var wantsErrorsInBody: Bool {
        (edge.configuration.apiErrorsInBody || APIKey(request.head)?.isCentrifugo == true)
            && request.head.fields.text("x-centrifugo-error-mode") != "transport"
    }

    /// A backend that relies on the status must notice a malformed command, and be able to resend the whole batch.
    @inline(never) func refusesInvalidCommand(in call: ServerCall) -> Bool {
        guard case .batch(let calls, _) = call, !wantsErrorsInBody else { return false }
        for case .invalid(let error) in calls {
            refuseInvalid(error, inBody: false)
            return true
        }
        return false
    }

    func refuseInvalid(_ error: ClientError, inBody: Bool) {
        edge.metrics.invalidCalls += 1
        edge.diagnostics.refused(client: request.clientAddress, "HTTP API: \(error.message)")
        fail(.badRequest, error, inBody: inBody)
    }

    private func fail(_ status: HTTPStatus, _ error: ClientError, inBody: Bool) {
        edge.metrics.refusedByStatus[status.rawValue, default: 0] += 1
        var body: [UInt8] = []
        ServerAPI.appendError(error, to: &body)
        let headers: HTTPHeaders = status == .tooManyRequests ? [("Retry-After", "1")] : []
        request.respond(inBody ? .ok : status, headers: headers, body: javacent?.trim(body) ?? body)
    }
}
