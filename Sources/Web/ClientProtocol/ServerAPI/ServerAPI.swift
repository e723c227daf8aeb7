import JSON
import Primitives

/// The bodies of the server API, `POST /api/<method>`, in the format of Centrifugo v6.
///
///     /api/publish     {"channel": …, "data": …, …}       -> {"result": {"offset": n, "epoch": "…"}}
///     /api/broadcast   {"channels": […], "data": …, …}    -> {"result": {"responses": [{"result": …}, …]}}
///     /api/batch       {"commands": [{"publish": …}, …]}  -> {"replies": [{"publish": …}, …]}
///     any error                                           -> {"error": {"code": n, "message": "…"}}
///
/// The caller handles `X-API-Key` and the HTTP status. Publishes, histories and presence have the same members as in
/// the client protocol.
package enum ServerAPI {
    /// The maximum number of channels in one broadcast or batch.
    package static let channelLimit = 1000
    /// The maximum number of commands in a batch that return lists. It bounds the size of the response.
    package static let listLimit = 32

    /// Appends the body of the response.
    package static func append(_ result: ServerResult, to out: inout [UInt8]) { out.write { append(result, to: &$0) } }

    /// Not generic, because other modules would call it unspecialized.
    package static func append(_ result: ServerResult, to out: inout ByteWriter) {
        if case .pipeline(let outcomes) = result { return append(lines: outcomes, to: &out) }
        MessageWriter.write(.json, to: &out) { answer, out in
            if case .batch = result { return result.write(&answer, &out) }
            answer.message("result", 0, &out) { result.write(&$0, &$1) }
        }
    }

    /// The last line has no line feed, because cent.js would parse the empty string after it.
    private static func append(lines outcomes: [Result<ServerResult, ClientError>], to out: inout ByteWriter) {
        for (index, outcome) in outcomes.enumerated() {
            if index > 0 { out.write(UInt8(0x0A)) }
            switch outcome {
            case .success(let result): append(result, to: &out)
            case .failure(let error): appendError(error, to: &out)
            }
        }
    }

    package static func appendError(_ error: ClientError, to out: inout some ByteSink) {
        MessageWriter.write(.json, to: &out) { write(.failure(error), as: "result", &$0, &$1) }
    }

    /// No field numbers are needed, because the server API only uses JSON.
    ///
    /// - Parameter name: that of a result. Nil for the name of its method.
    fileprivate static func write(
        _ outcome: Result<ServerResult, ClientError>,
        as name: StaticString?,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        switch outcome {
        case .success(let result): fields.message(name ?? result.name, 0, &out) { result.write(&$0, &$1) }
        case .failure(let error): fields.message("error", 0, &out, error.write)
        }
    }
}

/// The result of a `ServerCall`.
package enum ServerResult: Sendable {
    /// `epoch` is nil for rooms without positions.
    case publish(epoch: UInt64?, offset: UInt64, isDuplicate: Bool)
    /// The same for a change to a message.
    case changed(ChangeTarget.Kind, epoch: UInt64?, offset: UInt64, isDuplicate: Bool)
    /// In the order of the request.
    case broadcast([Result<ServerResult, ClientError>])
    case batch([Result<ServerResult, ClientError>])
    case pipeline([Result<ServerResult, ClientError>])
    /// `epoch` and `offset` are the room's last position.
    case history([OutgoingPublication], epoch: UInt64, offset: UInt64)
    /// A filtered history that continues at the offset `next`.
    case partialHistory([OutgoingPublication], epoch: UInt64, offset: UInt64, next: UInt64)
    case changes([OutgoingPublication], epoch: UInt64, offset: UInt64)
    /// `cursor` is nil on the last page.
    case presence([ClientInfo], cursor: UInt64?)
    case presenceStats(clients: UInt64, users: UInt64)
    /// The result of a scheduled publish.
    case schedule(id: [UInt8], due: UInt64)
    /// `cursor` is nil on the last page.
    case scheduled([ListedMessage], total: UInt64, cursor: ScheduleCursor?)
    case unschedule(wasWaiting: Bool)
    case historyRemove(removed: UInt64)
    case sessions(ServerMethod, SessionReport)
    /// `published` is nil for rooms without positions.
    case report(SessionReport, published: UInt64?)
    case table(ServerMethod, TableResult)
    case webhookRetry
    /// `isComplete`: the message and the cluster's copies of it have left the disks.
    case erased(isComplete: Bool)
    /// See `UnreadList`. `cursor` is nil on the last page.
    case unread(rows: [UInt8], cursor: ArraySlice<UInt8>?)
    /// Where the read marker is now.
    case marked(epoch: UInt64, offset: UInt64)

    /// The name of the result among the replies of a batch.
    fileprivate var name: StaticString {
        switch self {
        case .publish, .schedule: "publish"
        case .changed(.edit, _, _, _): "message_edit"
        case .changed(.append, _, _, _): "message_append"
        case .changed(.remove, _, _, _): "message_remove"
        case .erased: "message_erase"
        case .unread: "unread"
        case .marked: "mark_read"
        case .sessions(.revoke, _): "revoke"
        case .broadcast: "broadcast"
        case .batch, .pipeline: "batch"
        case .changes: "map_read_stream"
        case .history, .partialHistory: "history"
        case .presence: "presence"
        case .presenceStats: "presence_stats"
        case .scheduled: "scheduled"
        case .unschedule: "unschedule"
        case .historyRemove: "history_remove"
        case .sessions(.subscribe, _): "subscribe"
        case .sessions(.unsubscribe, _): "unsubscribe"
        case .sessions(.disconnect, _): "disconnect"
        case .sessions(.refresh, _): "refresh"
        case .sessions(.connections, _): "connections"
        case .sessions(.channels, _): "channels"
        case .sessions: "info"
        case .report: "report"
        case .table(.mapPublish, _): "map_publish"
        case .table(.mapRemove, _): "map_remove"
        case .table(.mapReadState, _): "map_read_state"
        case .table(.mapStats, _): "map_stats"
        case .table: "map_clear"
        case .webhookRetry: "webhook_retry"
        }
    }

    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        switch self {
        case .publish(let epoch, let offset, let isDuplicate), .changed(_, let epoch, let offset, let isDuplicate):
            ReplyEncoder.writeOutcome(epoch: epoch, offset: offset, isDuplicate: isDuplicate, &fields, &out)
        case .broadcast(let outcomes):
            fields.list("responses", 0, outcomes, &out) { ServerAPI.write($0, as: "result", &$1, &$2) }
        case .batch(let outcomes), .pipeline(let outcomes):
            fields.list("replies", 0, outcomes, &out) { ServerAPI.write($0, as: nil, &$1, &$2) }
        case .history(let publications, let epoch, let offset):
            out.reserveCapacity(for: publications)
            fields.list("publications", 0, publications, &out) { publication, fields, out in
                publication.write(&fields, &out)
                // Python's `cent` requires the member.
                if publication.form == .binary { fields.value("data", 0, ArraySlice("null".utf8), &out) }
            }
            fields.epoch("epoch", 0, epoch, &out)
            fields.number("offset", 0, offset, &out)
        case .partialHistory(let publications, let epoch, let offset, let next):
            ServerResult.history(publications, epoch: epoch, offset: offset).write(&fields, &out)
            fields.number("next", 0, next, &out)
        case .changes(let publications, let epoch, let offset):
            ServerResult.history(publications, epoch: epoch, offset: offset).write(&fields, &out)
            fields.list("entries", 0, publications, &out) { $0.write(&$1, &$2) }
        case .presence(let clients, let cursor): ReplyEncoder.writePresence(clients, cursor: cursor, &fields, &out)
        case .presenceStats(let clients, let users):
            ReplyEncoder.writePresenceStats(clients: clients, users: users, &fields, &out)
        case .schedule(let id, let due):
            fields.text("schedule_id", 0, id[...], &out)
            fields.number("publish_at_ms", 0, due, &out)
        case .scheduled(let messages, let total, let cursor):
            fields.list("messages", 0, messages, &out) { $0.write(&$1, &$2) }
            fields.number("total", 0, total, &out)
            if let cursor { fields.text("cursor", 0, cursor.text, &out) }
        case .unschedule(let wasWaiting): fields.boolean("cancelled", 0, wasWaiting, &out)
        case .historyRemove(let removed): fields.number("removed", 0, removed, &out)
        case .sessions(let method, let report): report.write(as: method, &fields, &out)
        case .report(let report, let published):
            if let published { fields.number("published", 0, published, &out) }
            report.write(as: .report, &fields, &out)
        case .table(_, let result): result.write(&fields, &out)
        case .erased(let isComplete): fields.boolean("complete", 0, isComplete, &out)
        case .webhookRetry: break
        case .unread(let rows, let cursor):
            fields.message("channels", 0, encoded: rows, &out)
            if let cursor { fields.text("cursor", 0, cursor, &out) }
        case .marked(let epoch, let offset):
            fields.epoch("epoch", 0, epoch, &out)
            fields.number("marker", 0, offset, &out)
        }
    }
}
