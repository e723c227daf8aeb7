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
    /// The most channels in one broadcast or batch.
    package static let channelLimit = 1000
    /// The most histories and lists of members in one batch, which bounds the size of its answer.
    package static let listLimit = 32

    /// Appends the body of the response.
    package static func append(_ result: ServerResult, to out: inout [UInt8]) {
        var answer = MessageWriter(.json, &out)
        if case .batch = result {
            result.write(&answer, &out)
        } else {
            write(.success(result), as: "result", &answer, &out)
        }
        answer.end(&out)
    }

    package static func appendError(_ error: ClientError, to out: inout [UInt8]) {
        var answer = MessageWriter(.json, &out)
        write(.failure(error), as: "result", &answer, &out)
        answer.end(&out)
    }

    /// No field numbers are needed, because the server API only uses JSON.
    fileprivate static func write(
        _ outcome: Result<ServerResult, ClientError>,
        as name: StaticString,
        _ fields: inout MessageWriter,
        _ out: inout [UInt8]
    ) {
        switch outcome {
        case .success(let result): fields.message(name, 0, &out, result.write)
        case .failure(let error): fields.message("error", 0, &out, error.write)
        }
    }
}

/// The result of a `ServerCall`.
package enum ServerResult: Sendable {
    /// `epoch` is nil for rooms without positions.
    case publish(epoch: UInt64?, offset: UInt64, isDuplicate: Bool)
    /// In the order of the request.
    case broadcast([Result<ServerResult, ClientError>])
    case batch([Result<ServerResult, ClientError>])
    /// `epoch` and `offset` are the room's last position.
    case history([OutgoingPublication], epoch: UInt64, offset: UInt64)
    /// `cursor` is nil on the last page.
    case presence([ClientInfo], cursor: UInt64?)
    case presenceStats(clients: UInt64, users: UInt64)

    /// The name of the result among the replies of a batch.
    private var name: StaticString {
        switch self {
        case .publish: "publish"
        case .broadcast: "broadcast"
        case .batch: "batch"
        case .history: "history"
        case .presence: "presence"
        case .presenceStats: "presence_stats"
        }
    }

    fileprivate func write(_ fields: inout MessageWriter, _ out: inout [UInt8]) {
        switch self {
        case .publish(let epoch, let offset, let isDuplicate):
            ReplyEncoder.writeOutcome(epoch: epoch, offset: offset, isDuplicate: isDuplicate, &fields, &out)
        case .broadcast(let outcomes):
            fields.list("responses", 0, outcomes, &out) { ServerAPI.write($0, as: "result", &$1, &$2) }
        case .batch(let outcomes):
            fields.list("replies", 0, outcomes, &out) { outcome, fields, out in
                ServerAPI.write(outcome, as: (try? outcome.get())?.name ?? "error", &fields, &out)
            }
        case .history(let publications, let epoch, let offset):
            ReplyEncoder.writeHistory(publications, epoch: epoch, offset: offset, &fields, &out)
        case .presence(let clients, let cursor): ReplyEncoder.writePresence(clients, cursor: cursor, &fields, &out)
        case .presenceStats(let clients, let users):
            ReplyEncoder.writePresenceStats(clients: clients, users: users, &fields, &out)
        }
    }
}
