import ArgumentParser
import CommandKit
import Glibc
import NodeKit

/// The command line: one file per subcommand.
@main
struct Vencejo: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vencejo",
        abstract: "A clustered message broker for WebSocket fleets that needs no Redis.",
        discussion: """
            To try it, `vencejo dev` runs one node, and `vencejo cluster` three. In an incident, begin with \
            `vencejo status`. If one disk is lost, use `join`; if most are, `recover`; if all are, or data was \
            deleted, `restore`; if a region is, `promote`.

            Exit codes: 0 done, 1 failed, 64 invalid arguments, 78 invalid configuration.
            """,
        version: BuildInfo.version,
        groupedSubcommands: [
            CommandGroup(
                name: "Setup",
                subcommands: [
                    DevCommand.self, ClusterCommand.self, InitCommand.self, ConfigCommand.self, DoctorCommand.self,
                    ServeCommand.self, BootstrapCommand.self, PostgresCommand.self,
                ]
            ),
            CommandGroup(
                name: "Diagnosis",
                subcommands: [
                    StatusCommand.self, EventsCommand.self, HealthCommand.self, HotCommand.self, RoomsCommand.self,
                    ClientsCommand.self, QuotasCommand.self, TraceCommand.self, BundleCommand.self,
                ]
            ),
            CommandGroup(
                name: "Messaging",
                subcommands: [PublishCommand.self, SubscribeCommand.self, HistoryCommand.self]
            ),
            CommandGroup(
                name: "Node maintenance",
                subcommands: [
                    ReloadCommand.self, DrainCommand.self, UndrainCommand.self, JoinCommand.self, LeaveCommand.self,
                    ForgetCommand.self,
                    AdoptCommand.self, RebalanceCommand.self, MoveCommand.self, WeightCommand.self, PreStopCommand.self,
                ]
            ),
            CommandGroup(
                name: "Backup and data loss",
                subcommands: [
                    BackupCommand.self, RestoreCommand.self, ActivateCommand.self, RecoverCommand.self, LogCommand.self,
                ]
            ),
            CommandGroup(name: "Standby region", subcommands: [RegionCommand.self, PromoteCommand.self]),
            CommandGroup(
                name: "Security",
                subcommands: [
                    TokenCommand.self, ExplainCommand.self, RevokeCommand.self, AuditCommand.self, KeysCommand.self,
                    EraseCommand.self,
                ]
            ),
            CommandGroup(
                name: "Redis migration",
                subcommands: [ImportCommand.self, ExportCommand.self, TakeoverCommand.self]
            ),
        ]
    )

    static func main() async {
        // Dispatch tries to raise the priority of a thread, which only root may do, and would report that to syslog as
        // a failure. No other thread exists yet.
        setenv("LIBDISPATCH_LOG", "NO", 0)
        // The kernel drops the signals that process 1 has no handler for. Until a command installs its own, as a node
        // does once it has something to drain, its container could only be stopped with SIGKILL.
        if getpid() == 1 {
            for number in [SIGTERM, SIGINT] { signal(number) { _exit(128 + $0) } }
        }
        if let mistake = MisspeltCommand(in: Array(CommandLine.arguments.dropFirst()), of: self) {
            Output.error("Error: \(mistake)")
            exit(withError: ExitCode.validationFailure)
        }
        await main(nil)
    }
}
