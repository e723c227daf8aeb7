import ArgumentParser
import Glibc
import Node

/// The command line: one file per subcommand.
@main
struct Vencejo: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vencejo",
        abstract: "A clustered message broker for WebSocket fleets that needs no Redis.",
        discussion: """
            Start with `vencejo cluster`: it runs every node of cluster.toml on this machine. Exit codes: 0 done, \
            1 failed, 64 invalid arguments, 78 invalid configuration.
            """,
        version: NodeReport.version,
        subcommands: [
            ServeCommand.self, ClusterCommand.self, PublishCommand.self, SubscribeCommand.self, HistoryCommand.self,
            StatusCommand.self, EventsCommand.self, HotCommand.self, DrainCommand.self, UndrainCommand.self,
            RebalanceCommand.self, MoveCommand.self, LeaveCommand.self, ForgetCommand.self, WeightCommand.self,
            BootstrapCommand.self, PreStopCommand.self, HealthCommand.self,
            TraceCommand.self, RoomsCommand.self, BundleCommand.self, ClientsCommand.self, QuotasCommand.self,
            RevokeCommand.self, AuditCommand.self,
            KeysCommand.self, TokenCommand.self, ImportCommand.self, ExportCommand.self,
            BackupCommand.self, RestoreCommand.self, RegionCommand.self, PromoteCommand.self,
            RecoverCommand.self, AdoptCommand.self, TakeoverCommand.self, LogCommand.self,
            InitCommand.self, DoctorCommand.self, ConfigCommand.self, ExplainCommand.self,
        ]
    )

    static func main() async {
        // The kernel drops the signals that process 1 has no handler for. Until a command installs its own, as a node
        // does once it has something to drain, its container could only be stopped with SIGKILL.
        if getpid() == 1 {
            for number in [SIGTERM, SIGINT] { signal(number) { _exit(128 + $0) } }
        }
        await main(nil)
    }
}
