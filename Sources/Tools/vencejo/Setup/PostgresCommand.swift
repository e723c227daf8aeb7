import ArgumentParser
import ClusterConfiguration
import CommandKit
import Postgres

/// `vencejo postgres`.
struct PostgresCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "postgres",
        abstract: "Set up a PostgreSQL outbox.",
        subcommands: [Schema.self]
    )

    /// `vencejo postgres schema`.
    struct Schema: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "schema",
            abstract: "Print the SQL that creates the outbox table, its trigger and vencejo_publish(channel, data).",
            discussion: "The SQL may be run again. A schema has one vencejo_publish, which fills the last table set up."
        )

        @Option(name: .long, help: "TABLE or SCHEMA.TABLE, as in postgres_outbox.table.")
        var table = PostgresOutboxSection.defaultTable

        @Flag(name: .long, help: "Leave the trigger out, or drop it. Recommended with synchronous replication.")
        var noTrigger = false

        func validate() throws {
            if let reason = PostgresOutboxSection.refusal(ofTable: table) { throw ValidationError("--table \(reason)") }
        }

        func run() async throws {
            let channel = noTrigger ? nil : PostgresOutboxSection.channel(ofTable: table)
            Output.line(OutboxSQL(table: table).schema(channel: channel))
        }
    }
}
