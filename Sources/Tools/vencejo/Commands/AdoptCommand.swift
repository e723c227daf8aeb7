import ArgumentParser
import ClusterConfiguration
import CommandKit
import NodeData

/// `vencejo adopt`.
struct AdoptCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "adopt",
        abstract: "Declare that a node's data directory was moved, and that the original is off for good.",
        discussion: """
            Run it on the node's machine when the copy is complete, before the node starts or while it is starting. A \
            node whose directory was copied normally waits to hear from all other members. After this command, it \
            waits only for a majority, and rooms keep their epochs. Never use it on an older copy, such as a restored \
            image: acknowledged messages could be lost unnoticed. See \
            docs/operations/recovery.md#moving-a-data-directory.
            """
    )

    @OptionGroup var target: FirstNodeOptions

    @Flag(name: .long, help: "Confirm that the original has not run since the copy began, and never will.")
    var originalIsOff = false

    @Flag(name: .long, help: "The original had crashed or was killed before it was copied.")
    var afterCrash = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        guard originalIsOff else {
            throw ValidationError("make sure that the original cannot start again, and confirm with --original-is-off")
        }
    }

    func run() throws {
        let node = try target.node(of: configurationOptions.load())
        do {
            if try DeclaredMove(node.dataDirectory).declare(afterCrash: afterCrash) {
                Output.line("\(node.dataDirectory) now counts as the original. Start \(node.id), unless it is waiting.")
            } else {
                Output.line(
                    "Nothing to do: \(node.dataDirectory) is not a copy, or \(node.id) has already run on it. If you "
                        + "have yet to move it, repeat this afterwards."
                )
            }
        } catch {
            Output.error("vencejo: nothing was done: \(error)")
            throw ExitCode.failure
        }
    }
}
