import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import Hubs
import JSON
import PeerProtocol
import Primitives
import Rooms

/// Keeps the webhooks of Pusher apps right when their `room_prefix` changes, by a reload, a restart, or a failover to a
/// node with another file. Confined to the loop of the lifecycle room's shard.
///
/// The cluster's records have the prefix whose channels each receiver has heard of. A node that sends with another one
/// first has the change delivered, and then updates the record.
struct WebhookPrefixes {
    private let broker: Broker
    private let records: NodeRecords
    private var nextAttempt = Instant.zero

    init(_ broker: Broker, _ records: NodeRecords) {
        self.broker = broker
        self.records = records
    }

    private func name(of webhook: WebhookDefinition) -> [UInt8] {
        RecordPrefix.pusherPrefixes + webhook.hook.pusherApp.utf8
    }

    /// Lets a webhook that this node sends continue from the prefix of `former`, or else from the recorded one.
    func follow(_ webhook: inout WebhookDefinition, after former: WebhookDefinition?) {
        guard let room = webhook.room, let prefix = webhook.pusher?.roomPrefix else { return }
        webhook.pusher?.keepChanges(of: former?.pusher)
        guard let old = former?.pusher?.roomPrefix ?? broker.control.records[name(of: webhook)], old != prefix,
            var state = broker.partitionState(broker.partition(of: room))
        else { return }
        let (rooms, offset) = state.occupiedRooms(reportedIn: room)
        webhook.pusher?.changePrefix(from: old, rooms: rooms, at: offset)
    }

    /// Call it at each tick with all webhooks of Pusher apps that this node sends, until it returns true.
    ///
    /// - Parameter webhooks: each with the offset up to which it has been delivered.
    mutating func record(_ webhooks: @autoclosure () -> [(definition: WebhookDefinition, settled: UInt64)]) -> Bool {
        let now = MonotonicClock.now()
        guard now >= nextAttempt else { return false }
        nextAttempt = now + .milliseconds(250)
        var rows: [ClusterRecords.Change.Row] = []
        var unused = broker.control.records.rows(RecordPrefix.pusherPrefixes)
        var isDelivered = true
        for (webhook, settled) in webhooks() {
            guard let room = webhook.room, let prefix = webhook.pusher?.roomPrefix else { continue }
            let known = unused.removeValue(forKey: Array(webhook.hook.pusherApp.utf8))
            if let change = webhook.pusher?.lastChange, settled <= change {
                isDelivered = false
                if broker.partitionState(broker.partition(of: room))?.head(of: room).next == change + 1 {
                    announce(webhook, in: room)
                }
            } else if known != prefix {
                rows.append(ClusterRecords.Change.Row(name: name(of: webhook), value: prefix))
            }
        }
        rows += unused.keys.map { ClusterRecords.Change.Row(name: RecordPrefix.pusherPrefixes + $0, value: nil) }
        guard !rows.isEmpty else { return isDelivered }
        nextAttempt = now + .seconds(1)
        Task { [records, rows] in _ = await records.change(rows) }
        return false
    }

    /// The events of a change go out with the next message, which a quiet cluster would not write.
    private func announce(_ webhook: WebhookDefinition, in room: RoomName) {
        let event = Array(#"{"event":"prefix_changed","app":\#(json: webhook.hook.pusherApp)}"#.utf8)
        let message = MessageBody(removing: Array("prefix".utf8), payload: event[...])
        broker.hub.change(.nobody, PublishCommand(room, message, TableTerms([])))
    }
}
