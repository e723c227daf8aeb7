import AdminClient
import ArgumentParser
import CommandKit
import JSON
import Primitives
import VencejoClient

/// `vencejo publish`.
struct PublishCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "publish",
        abstract: "Publish one message and wait for its acknowledgement.",
        discussion: "The text is sent unchanged if it is valid JSON, and otherwise as a JSON string."
    )

    @Argument(help: "The room.")
    var room: String

    @Argument(help: "The message.")
    var text: String

    @Option(name: .customLong("idempotency-key"), help: "Retries with the same key take effect only once.")
    var key: String?

    @Flag(name: .long, help: "Print the outcome as JSON.")
    var json = false

    @OptionGroup var address: ClusterAddress

    func run() async throws {
        let client = try await address.calls(to: .publish, room)
        do {
            // Text from a file may begin with a byte order mark.
            let payload = PayloadForm.asJSON(JSONScanner.withoutByteOrderMark(Array(text.utf8)[...]))
            let receipt = try await client.send(Array(payload), to: room, idempotencyKey: key ?? "")
            Output.line(json ? Self.json(receipt) : Self.text(receipt, room: room))
        } catch {
            Output.error("vencejo: not acknowledged: \(FailureText.describe(error))")
            await client.close()
            throw ExitCode.failure
        }
        await client.close()
    }

    private static func text(_ receipt: PublishReceipt, room: String) -> String {
        let repeated = receipt.isDuplicate ? " (it had been published before under this key)" : ""
        guard let position = receipt.position else { return "accepted by \(room)" + repeated }
        return "acknowledged: \(room) offset \(position.offset), epoch \(EpochText.of(position.epoch))" + repeated
    }

    private static func json(_ receipt: PublishReceipt) -> String {
        let position = receipt.position.map { #""offset":\#($0.offset),"epoch":"\#(EpochText.of($0.epoch))","# }
        return #"{\#(position ?? "")"duplicate":\#(receipt.isDuplicate)}"#
    }
}
