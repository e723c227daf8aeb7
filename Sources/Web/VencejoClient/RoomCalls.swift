import ClientProtocol
import JSON
import Primitives

/// Publishes and reads histories. These calls have the same fields and results in the client protocol and the HTTP API.
package protocol RoomCalls: Sendable {
    /// - Parameters:
    ///   - fields: a JSON object.
    ///   - isRepeatable: it may be sent again if its outcome is unknown.
    func call(_ method: String, _ fields: [UInt8], isRepeatable: Bool) async throws -> ServerMessage.Reply
    func close() async
}

extension RoomCalls {
    package func send(_ data: [UInt8], to room: String, idempotencyKey: String, timeToLive: UInt64 = 0) async throws
        -> PublishReceipt
    {
        var fields = Array(#"{"channel":\#(json: room),"data":"#.utf8)
        JSONWriter.append(value: data[...], to: &fields)
        if !idempotencyKey.isEmpty { fields += #","idempotency_key":\#(json: idempotencyKey)"#.utf8 }
        if timeToLive > 0 { fields += #","ttl_ms":\#(timeToLive)"#.utf8 }
        fields += "}".utf8
        let reply = try await call("publish", fields, isRepeatable: !idempotencyKey.isEmpty)
        return PublishReceipt(
            position: reply.epoch.map { RoomPosition(epoch: $0, offset: reply.offset) },
            isDuplicate: reply.isDuplicate
        )
    }

    package func page(of room: String, since: RoomPosition? = nil, limit: Int?, reverse: Bool) async throws
        -> HistoryPage
    {
        var fields = #"{"channel":\#(json: room),"limit":\#(limit ?? -1)"#
        if let since { fields += #","since":{"offset":\#(since.offset),"epoch":"\#(EpochText.of(since.epoch))"}"# }
        if reverse { fields += #","reverse":true"# }
        let reply = try await call("history", Array("\(fields)}".utf8), isRepeatable: true)
        let epoch = reply.epoch ?? 0
        return HistoryPage(
            messages: reply.publications.map { ReceivedMessage($0, room: room, epoch: epoch) },
            top: RoomPosition(epoch: epoch, offset: reply.offset)
        )
    }
}

extension ReceivedMessage {
    init(_ publication: ServerMessage.Publication, room: String, epoch: UInt64) {
        self.init(
            room: room,
            offset: publication.offset,
            epoch: publication.offset > 0 ? epoch : 0,
            data: publication.data,
            id: publication.id,
            time: publication.time,
            tags: publication.tags,
            change: ReceivedMessage.change(by: publication)
        )
    }

    /// Reads the publication's own fields, because a publisher can imitate the tags that repeat them.
    private static func change(by publication: ServerMessage.Publication) -> ReceivedMessage.Change? {
        if let key = publication.key.map({ String(decoding: $0, as: UTF8.self) }) {
            return publication.isRemoval ? .removeRow(key: key) : .setRow(key: key)
        }
        guard let (kind, message) = publication.change else { return nil }
        return switch String(decoding: kind, as: UTF8.self) {
        case "edit": .edit(message: message)
        case "append": .append(message: message)
        case "remove": .remove(message: message)
        default: nil
        }
    }
}
