/// Why a Redis client was turned away, or its connection was closed. Ordinary ends, such as those of a drain, are none
/// of these.
package enum RESPRefusal: Int, CaseIterable, Sendable {
    /// Its password is wrong, or it has not logged in.
    case credentials
    /// Its user may not use a command, a key or a channel.
    case permission
    /// The node has too many clients.
    case limit
    /// It reads too slowly.
    case slow
    /// It breaks the protocol, or sends too much at once.
    case request
}

extension RESPEdge {
    /// Counts a client that is turned away, and tells the operator.
    ///
    /// - Parameter text: who the client is, and why. Not called if nobody is told.
    func note(_ refusal: RESPRefusal, _ text: () -> String) {
        metrics.refusals[refusal.rawValue] &+= 1
        node.actions.refused?(refusal, text)
    }
}

extension RESPConnection {
    func note(_ refusal: RESPRefusal, _ reason: @autoclosure () -> String) {
        shard.note(refusal) {
            let user = client.isAuthenticated ? ", user " + RESPConnection.shown(client.user.name) : ""
            return "\(client.address)\(user): \(reason())"
        }
    }

    /// Clients choose these bytes, and must not begin a line of the log with them.
    static func shown(_ bytes: [UInt8]) -> String { quoted(Array(bytes.prefix(128))) }

    func noteSlowReading() {
        if isSubscriber { shard.metrics.slowSubscribers += 1 } else { shard.metrics.slowNormal += 1 }
        note(.slow, "it reads too slowly for resp.\(isSubscriber ? "subscriber_buffer" : "output_buffer")")
    }

    func noteOverflow() {
        shard.metrics.queryBufferOverflows += 1
        note(.request, "it has sent more than resp.query_buffer at once")
    }

    func noteBreach(_ text: String?) {
        shard.metrics.protocolErrors += 1
        note(.request, text.map { RESPConnection.shown(Array($0.utf8)) } ?? "it does not speak Redis's protocol")
    }
}
