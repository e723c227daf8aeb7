import Primitives
import Rooms

extension NamespacePolicy {
    /// Adds the namespace's time to live to a body that has none.
    func addingTimeToLive(to body: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard messageTimeToLive > 0, MessageBody.timeToLive(of: body) == 0,
            var message = try? MessageBody(decoding: body)
        else { return body }
        message.timeToLive = messageTimeToLive
        return message.encoded()[...]
    }

    /// Returns the command that stores a message from a key partition, such as one that a Redis script has published,
    /// in a room of this namespace. `stamp` lets the room's partition recognize a repeat.
    package func command(forwarding body: ArraySlice<UInt8>, to room: RoomName, stamp: ForwardStamp) -> PublishCommand {
        var command = PublishCommand(room: room, body: addingTimeToLive(to: body))
        command.forward = stamp
        return command
    }
}
