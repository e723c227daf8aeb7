/// The result of a call of the server API.
package enum ServerResult: Sendable {
    /// `epoch` is nil for rooms without positions.
    case publish(epoch: UInt64?, offset: UInt64, isDuplicate: Bool)
    /// `cursor` is nil on the last page.
    case presence([ClientInfo], cursor: UInt64?)
    case presenceStats(clients: UInt64, users: UInt64)

    func write(_ fields: inout MessageWriter, _ out: inout [UInt8]) {
        switch self {
        case .publish(let epoch, let offset, let isDuplicate):
            ReplyEncoder.writeOutcome(epoch: epoch, offset: offset, isDuplicate: isDuplicate, &fields, &out)
        case .presence(let clients, let cursor): ReplyEncoder.writePresence(clients, cursor: cursor, &fields, &out)
        case .presenceStats(let clients, let users):
            ReplyEncoder.writePresenceStats(clients: clients, users: users, &fields, &out)
        }
    }
}

extension ServerAPI {
    package static func append(_ result: ServerResult, to out: inout [UInt8]) { answer("result", &out, result.write) }
}
