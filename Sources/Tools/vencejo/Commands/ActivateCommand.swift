import ArgumentParser
import CommandKit

/// `vencejo activate`.
struct ActivateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "activate",
        abstract: "Let a cluster that was restored as a copy contact other systems.",
        discussion: """
            The nodes begin to read their PostgreSQL outboxes, and to call their webhooks, hooks and the other region. \
            Webhooks get the events that were pending in the backup. First make sure that no node's configuration \
            names a system of the original cluster.
            """
    )

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        _ = try await AnyNode.post("/activate", configurationOptions)
        Output.line("The cluster now contacts the systems in its configuration.")
    }
}
