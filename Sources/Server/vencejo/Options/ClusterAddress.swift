import ArgumentParser
import ClusterConfiguration
import VencejoClient

/// The addresses of the nodes that a client command connects to.
struct ClusterAddress: ParsableArguments {
    @Option(
        name: .long,
        help: "A node's address, e.g. ws://127.0.0.1:8000; may be repeated. Default: all nodes of the configuration."
    )
    var url: [String] = []

    @Option(name: .long, help: "The token of a user, if the nodes want one. See: vencejo token --help.")
    var token: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if token?.isEmpty == true { throw ValidationError("--token: it is empty") }
    }

    /// The addresses, in the order in which they are tried.
    func urls() throws -> [String] {
        url.isEmpty ? try configurationOptions.load().gatewayURLs : url
    }

    /// Returns a connected client. If no node answers, prints what to try and exits with code 1.
    func connect() async throws -> VencejoClient {
        let urls = try urls()
        var settings = ClientSettings()
        settings.token = token
        do {
            return try await VencejoClient.connect(urls, settings: settings)
        } catch let failure as ClientFailure {
            switch failure {
            case .unreachable(let reason) where reason.contains("refused"):
                Output.error("vencejo: connection refused by \(urls.joined(separator: ", "))")
                Output.error("Is the cluster running? Try: vencejo cluster")
            case .unreachable(let reason):
                Output.error("vencejo: cannot reach \(urls.joined(separator: ", ")): \(reason)")
                // A node that has answered with a status runs.
                if !reason.contains(" answers ") { Output.error("Is the cluster running? Try: vencejo status") }
            case .invalidURL(let url):
                Output.error("vencejo: \"\(url)\" is not an address like ws://127.0.0.1:8000")
                throw ExitCode(64)
            default: Output.error("vencejo: \(FailureText.describe(failure))")
            }
            throw ExitCode.failure
        }
    }
}

extension ClusterConfiguration {
    /// The WebSocket addresses of all nodes, in the file's order.
    package var gatewayURLs: [String] {
        nodes.map { node in
            (needsTLS(node) ? "wss" : "ws") + ClusterConfiguration.gatewayURL(of: node).dropFirst(2)
        }
    }

    /// Whether a node refuses clients of other machines that do not use TLS.
    func needsTLS(_ node: Node) -> Bool { tls.isRequired && !Node.isLoopback(node.host) }

    /// Returns the WebSocket address of a node: `ws://host:port/connection/websocket`.
    package static func gatewayURL(of node: Node) -> String {
        let host = node.host.contains(":") ? "[\(node.host)]" : node.host
        return "ws://\(host):\(node.gatewayPort)/connection/websocket"
    }
}

/// Describes a client's errors to users.
enum FailureText {
    static func describe(_ error: any Error) -> String {
        guard let failure = error as? ClientFailure else { return "\(error)" }
        switch failure {
        case .invalidURL(let url): return "\"\(url)\" is not an address like ws://127.0.0.1:8000"
        case .unreachable(let reason): return "cannot reach the cluster: \(reason)"
        case .protocolViolation(let reason): return "the server broke the protocol or refused: \(reason)"
        case .server(let code, let message, let isTemporary):
            return "error \(code): \(message)" + (isTemporary ? " (temporary: try again)" : "")
        case .connectionLost: return "the connection was lost; the request may have taken effect"
        case .disconnected(let code, let reason):
            return "the server ended the connection: \(reason) (\(code)); the request may have taken effect"
        case .refused(let code, let reason): return "\(reason) (\(code)); nothing was done"
        case .closed: return "the client is closed"
        case .tooManyRequests: return "too many unanswered requests"
        case .timeout: return "no answer in time; the request may have taken effect"
        }
    }
}
