import Admin
import ArgumentParser
import CommandKit

/// `vencejo audit`.
struct AuditCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit",
        abstract: "Check an audit log for changed or removed lines.",
        discussion: "Exits with 1 if the log was tampered with, or a file cannot be read."
    )

    @Argument(help: "The files of one node, the oldest first: audit.log.2 audit.log.1 audit.log")
    var files: [String]

    func run() throws {
        do throws(AuditLog.Failure) {
            let checked = try AuditLog.check(files)
            Output.line("\(checked.lines) lines, none changed")
            if checked.lacksEarlierLines {
                Output.line("There were lines before these. They are in older files, or have been removed.")
            }
        } catch {
            Output.error("vencejo: \(error)")
            throw ExitCode.failure
        }
    }
}
