import Hubs
import Keys
import Primitives

/// Client-side caching: which of a shard's clients have read which keys, and who is notified of a change.
extension RESPEdge {
    func beginTracking(_ client: UInt64, prefixes: [[UInt8]]?) {
        let isFirst = tracking.clientCount == 0
        tracking.begin(client, prefixes: prefixes)
        guard isFirst else { return }
        broker.trackKeys(true)
        noteBrokerCall()
    }

    func endTracking(_ client: UInt64) {
        tracking.end(client)
        guard tracking.clientCount == 0 else { return }
        broker.trackKeys(false)
        noteBrokerCall()
    }

    func remember(_ key: [UInt8], for client: UInt64) {
        tracking.remember(key, for: client)
        trimTracking()
    }

    /// Evicts keys when the tracking table is full. Clients are notified as if the keys had changed.
    func trimTracking() {
        let limit = settings.trackedKeys
        // A shard may borrow the others' unused capacity, and gives it back when they claim their equal shares.
        let allowed = max(1, limit / shardCount, limit - (trackedKeys.ofNode - trackedKeys.ofShard))
        send(tracking.trim(to: limit == 0 ? 0 : allowed))
        trackedKeys.set(to: tracking.size)
    }

    func keysChanged(_ changes: KeyChanges, by token: RequestToken?) {
        if changes.isEverything {
            for client in tracking.changeEverything() { clients[client]?.invalidate(.everything) }
            return
        }
        var author: TrackingTable.Author?
        if let token, let connection = connection(of: token.session), connection.tracking.options?.isNoLoop == true {
            author = TrackingTable.Author(client: connection.id, keys: connection.keysNamed(by: token.command))
        }
        send(tracking.change(changes.keys, by: author))
    }

    private func send(_ notices: [TrackingTable.Notice]) {
        for notice in notices { clients[notice.client]?.invalidate(.keys(notice.keys)) }
    }

    /// Delivers a redirected invalidation. Returns false if there is no such client.
    func deliver(_ invalidation: Invalidation, to client: UInt64) -> Bool {
        guard let connection = clients[client] else { return false }
        connection.deliverRedirected(invalidation)
        return true
    }
}
