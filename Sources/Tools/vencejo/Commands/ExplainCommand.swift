import ArgumentParser
import ClusterConfiguration
import CommandKit
import NodeAccess
import NodeKit

/// `vencejo explain`.
struct ExplainCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain",
        abstract: "Show which rule allows or denies a client's request in a room; exit with 1 if it is denied.",
        discussion: """
            Needs the nodes' configuration and environment, but no running cluster. Without options, the client has \
            no token. `share-cursor` checks whether the client may use a named cursor together with other users. \
            Example: vencejo explain publish acme:chat --user ann --role acme
            """
    )

    @Argument(help: "The request to check.") var action: AccessExplanation.Request
    @Argument(help: "The name of the room.") var room: String
    @Option(help: "The client's token, for a connection or a subscription; - reads it from standard input.")
    var token: String?
    @Option(help: "Instead of a token: the user that it would name.") var user: String?
    @Option(name: .customLong("role"), help: "A role of that user. Can be repeated.") var roles: [String] = []
    @Flag(help: "The client is a backend with auth.api_key.") var backend = false
    @Flag(help: "Print the answer as JSON.") var json = false
    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if [token != nil, user != nil, backend].count(where: { $0 }) > 1 {
            throw ValidationError("give only one of --token, --user and --backend")
        }
        if !roles.isEmpty, user == nil { throw ValidationError("--role needs --user") }
    }

    func run() async throws {
        let configuration = try configurationOptions.load()
        if let problem = AccessExplanation.problem(ofRoom: room, configuration) { throw ValidationError(problem) }
        let answer: AccessExplanation
        do {
            answer = try await AccessExplanation.explain(action, in: room, by: readClient(), configuration)
        } catch let error as NodeError {
            Output.error("vencejo: \(error)")
            throw ExitCode(78)
        }
        if json {
            Output.line(answer.json())
        } else {
            Output.line("\(answer.isAllowed ? "allowed" : "denied") by \(answer.rule): \(answer.reason)")
            for note in answer.notes { Output.line("note: \(note)") }
        }
        if !answer.isAllowed { throw ExitCode.failure }
    }

    private func readClient() -> AccessExplanation.Client {
        if let token {
            let line = token == "-" ? readLine() ?? "" : token
            return AccessExplanation.Client(pastedToken: Array(line.utf8))
        }
        if let user { return .user(user, roles: roles) }
        return backend ? .backend : .anonymous
    }
}

extension AccessExplanation.Request: ExpressibleByArgument {}
