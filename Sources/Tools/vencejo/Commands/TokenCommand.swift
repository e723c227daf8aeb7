import ArgumentParser
import ClusterConfiguration
import CommandKit

/// `vencejo token`: makes a token for a client, to try things out. In production, backends make them.
struct TokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token",
        abstract: "Create a token for a client, signed with auth.token_secret.",
        discussion: """
            For trying things out: `curl`, an SDK's getToken, or /ws?token=. In production your backend issues the \
            tokens, with any JWT library. docs/web/tokens.md has examples.
            """
    )

    @Option(help: "The user's name. Without it, the client is a guest.") var user: String?
    @Option(name: .customLong("role"), help: "A role of the client. Can be repeated.") var roles: [String] = []
    @Option(name: .customLong("room"), help: "A room that the client joins when it connects. Can be repeated.")
    var rooms: [String] = []
    @Option(help: "Create a subscription token for this room instead, which the client sends with its request.")
    var subscription: String?
    @Option(help: "Seconds until the token expires; 0: never.") var ttl = 3600
    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        if !(0...315_360_000).contains(ttl) {
            throw ValidationError("--ttl must be 0 to 315360000 seconds (ten years)")
        }
    }

    func run() throws {
        let auth = try configurationOptions.load().auth
        guard !auth.tokenSecret.isEmpty else {
            Output.error("vencejo: auth.token_secret is empty: set it, or VENCEJO_AUTH_TOKEN_SECRET")
            throw ExitCode(78)
        }
        let claims = ClientClaims(ttl: ttl, user: user, roles: roles, rooms: rooms, subscription: subscription)
        Output.line(try claims.signed(for: auth))
    }
}
