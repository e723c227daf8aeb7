import VencejoClient

/// Describes a client's errors to users.
package enum FailureText {
    package static func describe(_ error: any Error) -> String {
        guard let failure = error as? ClientFailure else { return "\(error)" }
        switch failure {
        case .invalidURL(let url): return "\"\(url)\" is not a URL like ws://127.0.0.1:8000"
        case .unreachable(let reason): return "cannot reach the cluster: \(reason)"
        case .protocolViolation(let reason): return "the server broke the protocol or refused: \(reason)"
        case .server(let code, let message, let isTemporary):
            return "error \(code): \(message)" + (isTemporary ? " (temporary: try again)" : "")
        case .connectionLost: return "the connection was lost; the request may have taken effect"
        case .disconnected(let code, let reason):
            return "the server closed the connection: \(reason) (\(code)); the request may have taken effect"
        case .refused(let code, let reason): return "\(reason) (\(code)); nothing was done"
        case .closed: return "the client is closed"
        case .tooManyRequests: return "too many unanswered requests"
        case .timeout: return "no answer in time; the request may have taken effect"
        }
    }
}
