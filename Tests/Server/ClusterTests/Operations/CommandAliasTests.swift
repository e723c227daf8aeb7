import Testing

@testable import vencejo

@Suite struct CommandAliasTests {
    @Test(
        "commands and options that have two names accept both",
        arguments: [
            "gossip-keys list", "keys list", "keys", "hot --top 3", "hot --last 3",
            "publish room hello --idempotency-key a", "publish room hello --key a",
        ]
    )
    func accepted(command: String) async throws {
        let arguments = command.split(separator: " ").map(String.init)
        let result = try await Executable.run(arguments + ["--config", "/nonexistent/cluster.toml"])
        #expect(result.exit == .code(78), "only the configuration is wrong: \(result.lines)")
    }
}
