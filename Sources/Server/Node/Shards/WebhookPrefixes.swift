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
/// The cluster's records list the prefixes whose channels each receiver may have heard of. A node adds its own before
/// it sends anything, has the channels of the others closed, and then removes those. A crash may interrupt any step.
struct WebhookPrefixes {
    private static let separator = UInt8(ascii: ",")
    /// A receiver that has been down for more changes than this keeps the channels of the oldest prefixes.
    private static let prefixesMax = 8

    private let broker: Broker
    private let records: NodeRecords
    private(set) var nextAttempt = Instant.zero

    init(_ broker: Broker, _ records: NodeRecords) {
        self.broker = broker
        self.records = records
    }

    private func name(of webhook: WebhookDefinition) -> [UInt8] {
        RecordPrefix.pusherPrefixes + webhook.hook.pusherApp.utf8
    }

    /// Empty for a webhook that no node has sent at this version.
    private func recorded(for webhook: WebhookDefinition) -> [[UInt8]] {
        let list = broker.control.records[name(of: webhook)]
        return list?.split(separator: WebhookPrefixes.separator, omittingEmptySubsequences: false).map(Array.init) ?? []
    }

    /// Returns the webhook as this node has to send it from now on. Nil until its prefix is recorded.
    func resume(_ former: WebhookDefinition) -> WebhookDefinition? {
        var webhook = former
        webhook.pusher?.keepChange(of: nil)
        guard let room = webhook.room, let prefix = webhook.pusher?.roomPrefix else { return webhook }
        let known = recorded(for: webhook)
        if known.isEmpty || known == [prefix] { return webhook }
        guard known.contains(prefix), var state = broker.partitionState(broker.partition(of: room)) else { return nil }
        let (rooms, offset) = state.occupiedRooms(reportedIn: room)
        webhook.pusher?.changePrefix(from: known.filter { $0 != prefix }, rooms: rooms, at: offset)
        return webhook
    }

    /// Call it at each `nextAttempt` with all webhooks of Pusher apps that this node sends, until it returns true.
    ///
    /// - Parameter webhooks: each with the offset up to which it has been delivered, or nil if it waits to resume.
    mutating func record(_ webhooks: [(definition: WebhookDefinition, settled: UInt64?)]) -> Bool {
        let now = MonotonicClock.now()
        nextAttempt = now + .milliseconds(250)
        var rows: [ClusterRecords.Change.Row] = []
        var unused = broker.control.records.rows(RecordPrefix.pusherPrefixes)
        var isDelivered = true
        for (webhook, settled) in webhooks {
            guard let room = webhook.room, let prefix = webhook.pusher?.roomPrefix else { continue }
            unused[Array(webhook.hook.pusherApp.utf8)] = nil
            let known = recorded(for: webhook)
            if !known.contains(prefix) {
                let list = (known + [prefix]).suffix(WebhookPrefixes.prefixesMax)
                let value = Array(list.joined(separator: [WebhookPrefixes.separator]))
                rows.append(ClusterRecords.Change.Row(name: name(of: webhook), value: value))
            } else if settled == nil {
                isDelivered = false
            } else if let change = webhook.pusher?.lastChange, settled ?? 0 <= change {
                isDelivered = false
                if broker.partitionState(broker.partition(of: room))?.head(of: room).next == change + 1 {
                    announce(webhook, in: room)
                }
            } else if known != [prefix] {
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
