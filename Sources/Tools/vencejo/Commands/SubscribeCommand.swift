import AdminClient
import ArgumentParser
import CommandKit
import Glibc
import Primitives
import VencejoClient

/// `vencejo subscribe`.
struct SubscribeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "subscribe",
        abstract: "Print a room's messages as they arrive, even across node failures.",
        discussion: """
            Reconnects automatically to any node, and resumes after the last message. Messages go to standard \
            output, everything else to standard error.
            """
    )

    @Argument(help: "The room.")
    var room: String

    @Option(name: .long, help: "Start after this offset (0 with --epoch: from the beginning).")
    var from: UInt64?

    @Flag(name: .long, help: "Start with the oldest retained message.")
    var fromStart = false

    @Option(name: .long, help: "The epoch that --from belongs to; default: the room's current one.")
    var epoch: String?

    @Option(name: .long, help: "Stop after this many messages.")
    var count: Int?

    @Flag(name: .long, help: "Print one JSON object per line.")
    var json = false

    @OptionGroup var address: ClusterAddress

    func validate() throws {
        if fromStart, from != nil { throw ValidationError("--from and --from-start are mutually exclusive") }
        if epoch != nil, from == nil { throw ValidationError("--epoch needs --from") }
        if let epoch, EpochText.parse(Array(epoch.utf8)[...]) == nil {
            throw ValidationError("\"\(epoch)\" is not an epoch: hexadecimal digits, as publish and history print it")
        }
        if let count, count < 1 { throw ValidationError("--count must be at least 1") }
    }

    func run() async throws {
        let client = try await address.connect(to: .read, room)
        var options = SubscriptionOptions()
        if fromStart { options.start = .beginning }
        if let from { options.start = .after(RoomPosition(epoch: try await startEpoch(client), offset: from)) }
        var left = count ?? .max
        for await event in client.subscribe(room, options) {
            switch event {
            case .message(let message):
                Output.line(json ? MessageLine.json(message) : MessageLine.text(message))
                left -= 1
                if left == 0 { return await client.close() }
            case .subscribed(let position, let wasRecovering, let recovered):
                let place = position.map { " after offset \($0.offset), epoch \(EpochText.of($0.epoch))" } ?? ""
                note("subscribed to \(room)\(place)")
                guard wasRecovering, !recovered else { continue }
                let isStored = position != nil
                warn(
                    isStored ? "some earlier messages are no longer retained" : "the room has no history to resume from"
                )
            case .gap(_, 0, let reason): warn("some messages may be lost here: \(reason)")
            case .gap(let first, let last, let reason): warn("offsets \(first)...\(last) are lost here: \(reason)")
            case .dropped(let number): warn("\(number) messages were dropped: this reader is too slow")
            case .disconnected(let code, let reconnects):
                note("disconnected (\(code))" + (reconnects ? ", reconnecting" : ""))
            case .ended(let failure):
                if let failure { Output.error("vencejo: \(FailureText.describe(failure))") }
                throw ExitCode.failure
            }
        }
        Output.error("vencejo: this reader fell too far behind; resume with --from")
        throw ExitCode.failure
    }

    private func startEpoch(_ client: VencejoClient) async throws -> UInt64 {
        if let epoch { return EpochText.parse(Array(epoch.utf8)[...]) ?? 0 }
        do {
            return try await client.history(room, limit: 0).top.epoch
        } catch {
            Output.error("vencejo: \(room): \(FailureText.describe(error))")
            throw ExitCode.failure
        }
    }

    private func note(_ text: String) { if !json { warn(text) } }
    private func warn(_ text: String) { Output.error("-- \(text)") }
}
