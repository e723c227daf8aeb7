import Hubs
import Keys
import Primitives
import Rooms

extension HubSettings {
    /// Returns what `MessageForwarder` would send for a message of a key partition, for a restore that dissolves that
    /// partition. Nil if it would be refused.
    package func command(forwarding entry: ForwardingQueue.Entry, from source: PartitionID) -> PublishCommand? {
        let room = channelNames.room(of: entry.channel)
        guard !keyedRooms.contains(room), entry.payload.count <= MessageForwarder.largestPayload(for: room),
            var body = try? MessageBody(decoding: KeyPublisher.body(of: entry.payload))
        else { return nil }
        body.timeToLive = namespaces.policy(for: room).messageTimeToLive
        var command = PublishCommand(room: room, body: body.encoded()[...])
        command.forward = ForwardStamp(source: source, stream: entry.stream, number: entry.number, previous: 0)
        return command
    }
}
