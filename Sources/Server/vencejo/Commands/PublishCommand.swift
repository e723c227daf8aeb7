import ArgumentParser
import ClientProtocol
import VencejoClient

/// `vencejo publish`.
struct PublishCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "publish",
        abstract: "Publish one message and wait for its acknowledgement.",
        discussion: "TEXT is sent as it is when it is JSON, else as a JSON string."
    )

    @Argument(help: "The room.")
    var room: String

    @Argument(help: "The message.")
    var text: String

    @Option(name: [.customLong("idempotency-key"), .long], help: "Retries with the same key take effect only once.")
    var key: String?

    @Flag(name: .long, help: "Print the outcome as JSON.")
    var json = false

    @OptionGroup var address: ClusterAddress

    func run() async throws {
        let client = try await address.connect()
        do {
            let receipt = try await client.publish(room, JSONPayload.encode(text), idempotencyKey: key ?? "")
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
        return "acknowledged: \(room) offset \(position.offset), epoch \(JSONPayload.epoch(position.epoch))" + repeated
    }

    private static func json(_ receipt: PublishReceipt) -> String {
        var members: [String] = []
        if let position = receipt.position {
            members.append("\"offset\":\(position.offset)")
            members.append("\"epoch\":\"\(JSONPayload.epoch(position.epoch))\"")
        }
        members.append("\"duplicate\":\(receipt.isDuplicate)")
        return "{\(members.joined(separator: ","))}"
    }
}

/// Converts message payloads of the command line.
enum JSONPayload {
    /// Returns `text` itself if it is a JSON value, or else as a JSON string.
    static func encode(_ text: String) -> [UInt8] {
        var bytes = Array(text.utf8)
        // Text from a file may begin with a byte order mark.
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { bytes.removeFirst(3) }
        if isValue(bytes) { return bytes }
        var quoted: [UInt8] = []
        JSONWriter.append(text: bytes[...], to: &quoted)
        return quoted
    }

    /// Returns a text as a JSON string.
    static func quote(_ text: String) -> String {
        var quoted: [UInt8] = []
        JSONWriter.append(text: Array(text.utf8)[...], to: &quoted)
        return String(decoding: quoted, as: UTF8.self)
    }

    /// Returns an epoch as the client protocol writes it.
    static func epoch(_ epoch: UInt64) -> String { String(epoch, radix: 16) }

    private static func isValue(_ bytes: [UInt8]) -> Bool {
        bytes.withUnsafeBytes { raw in (try? JSONScanner.validate(raw)) != nil }
    }
}
