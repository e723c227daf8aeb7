import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import Primitives

/// `vencejo health`: a probe for images that have no HTTP client.
struct HealthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Check the node on this machine or in this container; exit with 1 if the check fails.",
        discussion: """
            Requests /health/<check> from the node's admin port and prints the answer. It needs no password. `ready` \
            checks that the node accepts clients, `live` that its process has not stalled, `socket` that it serves its \
            clients well, and `cluster` that the whole cluster is healthy.
            """
    )

    enum Check: String, CaseIterable, ExpressibleByArgument {
        case ready, live, socket, cluster
    }

    @Argument(help: "What to check.")
    var check = Check.ready

    @Option(name: .long, help: "The id of the node. Default: $VENCEJO_NODE, else whichever runs here.")
    var node: String?

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        // Loading adds the installed variables, so it comes first.
        let configuration = try configurationOptions.load()
        let name = node ?? ProcessEnvironment.all["VENCEJO_NODE"]
        let client = try localClient(of: name, in: configuration)
        let response: HTTPExchange.Response
        do {
            response = try await client.get("/health/\(check.rawValue)", timeout: .seconds(4))
        } catch {
            throw failure("no node answers at \(client): \(AdminClient.explain(error))")
        }
        guard let found = response.node else { throw failure("the server at \(client) is not a Vencejo node") }
        if let name, found != name { throw failure("the node at \(client) is \(found), not \(name)") }
        Output.line(response.text)
        if response.status != 200 { throw ExitCode.failure }
    }

    private func localClient(of name: String?, in loaded: ClusterConfiguration) throws -> AdminClient {
        var configuration = loaded
        let candidates = configuration.nodes.filter { name == nil || $0.id == name }
        guard var own = candidates.first, Set(candidates.map(\.adminPort)).count == 1 else {
            throw ValidationError("which node? --node \(configuration.nodes.map(\.id).joined(separator: "|"))")
        }
        // The node's own name may not be in DNS until it is ready, and a password may be in rotation.
        own.host = "127.0.0.1"
        configuration.admin.password = Secret("")
        configuration.admin.readPassword = Secret("")
        guard let client = AdminClient(configuration, own) else {
            throw failure("health checks need an admin port, but admin_port is 0")
        }
        return client
    }

    private func failure(_ reason: String) -> ExitCode {
        Output.error("vencejo: \(reason)")
        return .failure
    }
}
