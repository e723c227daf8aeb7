import AdminClient
import ArgumentParser
import CommandKit
import Primitives
import VencejoClient

/// `vencejo history`.
struct HistoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history",
        abstract: "Print the newest messages that a room keeps, oldest first."
    )

    @Argument(help: "The room.")
    var room: String

    @Option(name: .long, help: "Maximum number of messages.")
    var limit = 20

    @Flag(name: .long, help: "Print one JSON object per line.")
    var json = false

    @OptionGroup var address: ClusterAddress

    func validate() throws {
        if limit < 1 { throw ValidationError("--limit must be at least 1") }
    }

    func run() async throws {
        let client = try await address.calls(to: .read, room)
        do {
            var page = try await client.page(of: room, limit: limit, reverse: true)
            let top = page.top
            var messages = page.messages
            // Each answer has at most limits.history_page messages.
            while let oldest = page.messages.last, messages.count < limit {
                let position = RoomPosition(epoch: top.epoch, offset: oldest.offset)
                page = try await client.page(of: room, since: position, limit: limit - messages.count, reverse: true)
                messages += page.messages
            }
            for message in messages.reversed() {
                Output.line(json ? MessageLine.json(message) : MessageLine.text(message))
            }
            if !json {
                Output.error("-- \(room): newest offset \(top.offset), epoch \(EpochText.of(top.epoch))")
            }
        } catch {
            Output.error("vencejo: \(room): \(FailureText.describe(error))")
            await client.close()
            throw ExitCode.failure
        }
        await client.close()
    }
}
