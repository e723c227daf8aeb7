import Keys
import Rooms
import Tracing

/// Why a Redis client was refused or disconnected. Normal closes, such as those of a drain, do not count.
package enum RESPRefusal: Int, CaseIterable, Sendable {
    /// Its password is wrong, or it has not logged in.
    case credentials
    /// Its user may not use a command, a key or a channel.
    case permission
    /// The node has too many clients.
    case limit
    /// It reads too slowly.
    case slow
    /// It violates the protocol, or overflows the query buffer.
    case request
}

extension RESPEdge {
    /// Counts and logs a refusal.
    ///
    /// - Parameter text: describes the client and the reason. Only called if the refusal is logged.
    func note(_ refusal: RESPRefusal, _ text: () -> String) {
        metrics.refusals[refusal.rawValue] &+= 1
        node.actions.refused?(refusal, text)
    }
}

extension RESPConnection {
    /// Counts a slow or refused client for the node's events, and traces it.
    func reportIncident(_ kind: ClientIncidents.Kind, in room: RoomName?, _ reason: String, as user: [UInt8]? = nil) {
        countIncident(kind, in: room, reason, as: user)
        guard let tracer = shard.tracer else { return }
        let joined = subscriptions.names(of: .channel).map { shard.room(.channel, $0) }
        let subject = room.map(TraceSubject.room) ?? .connection(rooms: joined)
        tracer.record(kind == .slowClients ? .dropped : .refused, subject, self, reason)
    }

    func noteFlush(_ command: String) {
        shard.metrics.flushCommands += 1
        countIncident(.flushes, command.uppercased())
    }

    private func countIncident(
        _ kind: ClientIncidents.Kind,
        in room: RoomName? = nil,
        _ reason: String,
        as user: [UInt8]? = nil
    ) {
        let host = String(client.address[..<(client.address.lastIndex(of: ":") ?? client.address.endIndex)])
        shard.incidents.count(kind, reason, user: user ?? client.user.name, address: host, room: room)
    }

    /// Counts a command that has run on keys. `reply` begins with its reply.
    @inline(__always)
    func countKeyCommand(_ row: Int, microseconds: UInt64, reply: some Collection<UInt8>) {
        if shard.metrics.count(row, microseconds: microseconds, reply: reply) { noteFailure(of: row, reply) }
        if microseconds >= CommandTrouble.slowMicroseconds { noteSlowCommand(row) }
    }

    /// - Parameter row: nil if the command is unknown.
    @inline(never)
    func noteFailure(of row: Int?, _ reply: some Collection<UInt8>) {
        guard client.isAuthenticated,
            let reason = CommandTrouble.reason(reply, to: row.map { registry.commands[$0].name })
        else { return }
        shard.metrics.failedCommands += 1
        countIncident(.redisErrors, reason)
    }

    @inline(never)
    private func noteSlowCommand(_ row: Int) {
        shard.metrics.slowCommands += 1
        countIncident(.slowCommands, registry.commands[row].name)
    }

    func note(_ refusal: RESPRefusal, in room: RoomName? = nil, _ reason: @autoclosure () -> String) {
        // The reason for a protocol error quotes the client's input.
        reportIncident(
            refusal == .slow ? .slowClients : .refusals,
            in: room,
            refusal == .request ? "invalid input" : reason()
        )
        shard.note(refusal) {
            let user = client.isAuthenticated ? ", user " + RESPConnection.shown(client.user.name) : ""
            return "\(client.address)\(user): \(reason())"
        }
    }

    /// Quotes bytes that a client has supplied, to prevent log injection.
    static func shown(_ bytes: [UInt8]) -> String { quoted(Array(bytes.prefix(128))) }

    func noteSlowReading() {
        if isSubscriber { shard.metrics.slowSubscribers += 1 } else { shard.metrics.slowNormal += 1 }
        note(.slow, "reads too slowly and exceeded resp.\(isSubscriber ? "subscriber_buffer" : "output_buffer")")
    }

    func noteOverflow() {
        shard.metrics.queryBufferOverflows += 1
        note(.request, "input exceeded resp.query_buffer")
    }

    func noteProtocolError(_ text: String?) {
        shard.metrics.protocolErrors += 1
        note(.request, text.map { RESPConnection.shown(Array($0.utf8)) } ?? "not speaking the Redis protocol")
    }
}
