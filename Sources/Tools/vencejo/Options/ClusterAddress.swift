import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import VencejoClient

/// The URLs of the nodes that a client command connects to.
struct ClusterAddress: ParsableArguments {
    @Option(
        name: .long,
        help: "A node's URL, e.g. ws://127.0.0.1:8000; may be repeated. Default: all nodes of the configuration."
    )
    var url: [String] = []

    @Option(name: .long, help: "A user's token, if the nodes require one. See: vencejo token --help.")
    var token: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if token?.isEmpty == true { throw ValidationError("--token must not be empty") }
    }

    /// The URLs, in the order in which they are tried.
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
                // A node that returned an HTTP status is evidently running.
                if !reason.contains(" answers ") { Output.error("Is the cluster running? Try: vencejo status") }
            case .invalidURL(let url):
                Output.error("vencejo: \"\(url)\" is not a URL like ws://127.0.0.1:8000")
                throw ExitCode(64)
            default: Output.error("vencejo: \(FailureText.describe(failure))")
            }
            throw ExitCode.failure
        }
    }
}
