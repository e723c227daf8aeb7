import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import ErasureTool
import Primitives

/// `vencejo erase`.
struct EraseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "erase",
        abstract: "Erase a message, a room, or everything that a user has published.",
        discussion: """
            Erases the messages and their dead letters, and waits until every node has removed them from its disk. \
            This cannot be undone, and is safe to repeat. Exit code 1 if some node has not confirmed; finish with \
            --status then. See docs/operations/erasure.md for what erasure cannot reach.
            """
    )

    @Option(help: "The room, with --offset or --all.")
    var room: String?

    @Option(help: "The offset at which the message was published.")
    var offset: UInt64?

    @Option(help: "With --offset: fail unless the room has this epoch.")
    var epoch: String?

    @Flag(name: .long, help: "Erase the room's history, rows and scheduled messages.")
    var all = false

    @Option(help: "Erase what this signed-in user has sent, in all rooms.")
    var user: String?

    @Flag(name: .long, help: "Complete all earlier erasures: erase their dead letters, and wait.")
    var status = false

    @Flag(name: .long, help: "Only count what would be erased.")
    var dryRun = false

    @Option(help: "Seconds to wait for the disks. 0 checks once.")
    var timeout: UInt32 = 900

    @Option(help: "The configuration file of the other region, whose nodes are checked too.")
    var standby: String?

    @Flag(name: .long, help: "Do not check the other region.")
    var thisRegion = false

    @Flag(name: .long, help: "Print a JSON object.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func validate() throws {
        let subjects: [Bool] = [room != nil, user != nil, status]
        guard subjects.count(where: { $0 }) == 1, room != "", user != "" else {
            throw ValidationError("give one of --room, --user and --status")
        }
        let extents: [Bool] = [offset != nil, all]
        guard extents.count(where: { $0 }) == (room == nil ? 0 : 1) else {
            throw ValidationError("--room needs either --offset or --all, and these need --room")
        }
        guard epoch == nil || offset != nil else { throw ValidationError("--epoch needs --offset") }
        guard standby == nil || !thisRegion else { throw ValidationError("give --standby or --this-region, not both") }
        guard !(status && dryRun) else { throw ValidationError("--dry-run needs --room or --user") }
    }

    func run() async throws {
        let configuration = try configurationOptions.load()
        var job = ErasureJob()
        if let user { job.subject = .user(user) }
        if let room, let offset { job.subject = .message(room: room, offset: offset, epoch: epoch) }
        if let room, all { job.subject = .room(room) }
        job.isDryRun = dryRun
        job.isJSON = json
        job.timeout = Interval.seconds(UInt64(timeout))
        job.ignoresOtherRegion = thisRegion
        if let standby {
            var options = configurationOptions
            options.config = standby
            job.standby = try options.load()
        }
        let isComplete: Bool
        do {
            isComplete = try await job.run(configuration)
        } catch {
            Output.error("vencejo: \(FailureText.describe(error))")
            throw ExitCode.failure
        }
        if !isComplete { throw ExitCode.failure }
    }
}
