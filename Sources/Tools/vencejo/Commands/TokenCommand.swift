import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import JSON
import Tokens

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
        let configuration = try configurationOptions.load()
        let secret = configuration.auth.tokenSecret
        guard !secret.isEmpty else {
            Output.error("vencejo: auth.token_secret is empty: set it, or VENCEJO_AUTH_TOKEN_SECRET")
            throw ExitCode(78)
        }
        Output.line(try TokenKeys.sign(claims(configuration.auth), secret: secret.text))
    }

    private func claims(_ auth: ClusterConfiguration.Auth) -> [UInt8] {
        let now = WallClock.now() / 1000
        var members = ["\"iat\":\(now)"]
        if ttl > 0 { members.append("\"exp\":\(now + UInt64(ttl))") }
        if let user { members.append("\"sub\":\(json: user)") }
        if !auth.tokenAudience.isEmpty { members.append("\"aud\":\(json: auth.tokenAudience)") }
        if !auth.tokenIssuer.isEmpty { members.append("\"iss\":\(json: auth.tokenIssuer)") }
        if !rooms.isEmpty { members.append("\"channels\":\(json: rooms)") }
        if let subscription { members.append("\"channel\":\(json: subscription)") }
        if !roles.isEmpty { members.append("\(json: auth.tokenRoles):\(json: roles)") }
        return Array("{\(members.joined(separator: ","))}".utf8)
    }
}
