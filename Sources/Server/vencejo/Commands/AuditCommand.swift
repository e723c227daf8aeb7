import Admin
import ArgumentParser
import Console

/// `vencejo audit`.
struct AuditCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit",
        abstract: "Check that nobody has changed or removed a line of an audit log.",
        discussion: "Exit code 1: somebody has, or a file cannot be read."
    )

    @Argument(help: "The files of one node, the oldest first: audit.log.2 audit.log.1 audit.log")
    var files: [String]

    func run() throws {
        do throws(AuditLog.Failure) {
            let checked = try AuditLog.check(files)
            Output.line("\(checked.lines) lines, none changed")
            if checked.lacksEarlierLines {
                Output.line("There were lines before these. Older files have them, or they have been removed.")
            }
        } catch {
            Output.error("vencejo: \(error)")
            throw ExitCode.failure
        }
    }
}
