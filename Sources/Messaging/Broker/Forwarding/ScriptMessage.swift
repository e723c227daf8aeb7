import Hubs
import Keys
import Primitives
import Rooms

/// A message that a Redis script or transaction has published, on its way from a key partition's forwarding queue to a
/// stored room. `MessageForwarder` normally delivers it. `RestoredKeys` does so in a restore that changes the number of
/// key partitions.
package struct ScriptMessage {
    /// An upper bound for the bytes that a publish command needs besides the room's name and the payload.
    private static let commandOverhead = 64

    let entry: ForwardingQueue.Entry
    package let room: RoomName

    package init(_ entry: ForwardingQueue.Entry, _ channelNames: ChannelNames) {
        self.entry = entry
        room = channelNames.room(of: entry.channel)
    }

    package var body: ArraySlice<UInt8> { KeyPublisher.body(of: entry.payload) }

    /// Returns why the room cannot take the message, or nil if it can.
    package func refusal(keyedRooms: KeyedRooms, largestCommand: Int) -> RequestError? {
        if entry.payload.count > largestCommand - room.count - ScriptMessage.commandOverhead { return .tooLong }
        return keyedRooms.contains(room) ? .keyed : nil
    }

    /// Returns the stamp by which the room's partition recognizes a repeat.
    ///
    /// - Parameter previous: the number of the preceding message if it is still unanswered, and otherwise 0. To keep
    ///   the order, the room's partition takes this message only after it has stored or refused the preceding one.
    package func stamp(from source: PartitionID, previous: UInt64) -> ForwardStamp {
        ForwardStamp(source: source, stream: entry.stream, number: entry.number, previous: previous)
    }
}
