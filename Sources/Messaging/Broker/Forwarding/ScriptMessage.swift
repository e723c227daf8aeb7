import Hubs
import Keys
import Primitives
import Rooms

/// A message that a script or transaction has published, on its way from the forwarding queue of a key partition to a
/// stored room. `MessageForwarder` sends it there. A restore that changes the number of key partitions does not keep
/// their queues, so `RestoredKeys` writes the message directly into the room's log instead.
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
    /// - Parameter previous: the number of the message sent just before this one, if that is still unanswered, or 0.
    ///   The room's partition takes this message only after it has stored or refused that one, which keeps their order.
    package func stamp(from source: PartitionID, previous: UInt64) -> ForwardStamp {
        ForwardStamp(source: source, stream: entry.stream, number: entry.number, previous: previous)
    }
}
