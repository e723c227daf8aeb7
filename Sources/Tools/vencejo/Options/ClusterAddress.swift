import AdminClient
import ArgumentParser
import ClientProtocol
import ClusterConfiguration
import CommandKit
import VencejoClient

/// The nodes that a client command connects to, and its credentials.
struct ClusterAddress: ParsableArguments {
    @Option(
        name: .long,
        help: "A node's URL, e.g. ws://127.0.0.1:8000; may be repeated. Default: all nodes of the configuration."
    )
    var url: [String] = []

    @Option(
        name: .long,
        help: "Act as the user of this token. Default: use the configuration's auth.token_secret or API key."
    )
    var token: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if token?.isEmpty == true { throw ValidationError("--token must not be empty") }
    }

    /// Returns a client that is connected for one purpose. If no node accepts it, prints what to try and exits with
    /// code 1.
    func connect(to capability: ClientClaims.Capability, _ room: String) async throws -> VencejoClient {
        try await connect(to: capability, room, with: try configuration())
    }

    /// The same for a command that does not subscribe, so that an API key will do if no token can be signed.
    func calls(to capability: ClientClaims.Capability, _ room: String) async throws -> any RoomCalls {
        let configuration = try configuration()
        guard token == nil, let configuration, configuration.auth.tokenSecret.isEmpty,
            let key = configuration.allAPIKeys.first(where: { $0.covers(room) })
        else { return try await connect(to: capability, room, with: configuration) }
        do {
            return try ServerAPIClient(url.isEmpty ? configuration.gatewayURLs : url, key: key.key.text)
        } catch {
            throw ValidationError(FailureText.describe(error))
        }
    }

    /// A URL may lead anywhere, so it gets no credentials from an unrelated file.
    private func configuration() throws -> ClusterConfiguration? {
        if url.isEmpty { return try configurationOptions.load() }
        return token == nil ? try configurationOptions.load(describing: url) : nil
    }

    private func connect(
        to capability: ClientClaims.Capability,
        _ room: String,
        with configuration: ClusterConfiguration?
    ) async throws -> VencejoClient {
        let urls = url.isEmpty ? configuration?.gatewayURLs ?? [] : url
        var settings = ClientSettings()
        settings.token = token
        if token == nil, let auth = configuration?.auth, !auth.tokenSecret.isEmpty {
            // It names no user, so that the command cannot pass for one of the application's.
            let claims = ClientClaims(ttl: 600, grant: (capability, room))
            settings.getToken = { try claims.signed(for: auth) }
        }
        do {
            return try await VencejoClient.connect(urls, settings: settings)
        } catch let failure as ClientFailure {
            switch failure {
            case .unreachable(let reason) where reason.contains("refused"):
                Output.error("vencejo: connection refused by \(urls.joined(separator: ", "))")
                Output.error("Is the cluster running? Try: vencejo cluster")
            case .unreachable(let reason):
                Output.error("vencejo: cannot reach \(urls.joined(separator: ", ")): \(reason)")
                // A node that returned an HTTP status is evidently running.
                if !reason.contains(" answers ") { Output.error("Is the cluster running? Try: vencejo status") }
            case .invalidURL(let url):
                Output.error("vencejo: \"\(url)\" is not a URL like ws://127.0.0.1:8000")
                throw ExitCode(64)
            default: Output.error("vencejo: \(FailureText.describe(failure))")
            }
            if settings.token == nil, settings.getToken == nil, failure.isUnauthorized {
                Output.error("Pass --token, or use --config with a configuration that has auth.token_secret.")
            }
            throw ExitCode.failure
        }
    }
}

extension ClusterConfiguration.APIKey {
    fileprivate func covers(_ room: String) -> Bool {
        prefixes.isEmpty || prefixes.contains { room.utf8.starts(with: $0.utf8) }
    }
}

extension ClientFailure {
    fileprivate var isUnauthorized: Bool {
        switch self {
        case .server(let code, _, _): code == ClientError.unauthorized.code
        case .unreachable(let reason): reason.contains(" answers 401")
        default: false
        }
    }
}
