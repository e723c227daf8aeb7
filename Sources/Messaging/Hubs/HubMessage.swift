import Primitives
import Rooms

/// A message to a hub from the owners of its rooms: either through a node's relays, or from Redis.
package enum HubMessage: Sendable {
    case published(RequestToken, Result<PublishOutcome, RequestError>)
    /// The number of subscribers that a message was sent to.
    case received(RequestToken, Result<Int, RequestError>)
    case registered(RoomName, head: RoomHead, live: Bool, former: [FormerEpoch] = [])
    /// Like `registered`, but the owner expects nobody to be given a position. While the room has no message, its epoch
    /// can therefore change, which `resumed` reports.
    case listening(RoomName, head: RoomHead)
    case publications(RoomName, epoch: UInt64, [Publication])
    /// Messages of a room that matches one of this hub's patterns.
    case patternPublications(RoomName, [Publication])
    indirect case prefix(PrefixEvent)
    indirect case fetched(token: UInt64, RoomName, Result<FetchReply, RequestError>)
    /// The room was registered with an owner again. It continues at `next`, and earlier messages that were not
    /// delivered are lost.
    case resumed(RoomName, epoch: UInt64, next: UInt64)
    /// The room's history has restarted in a new epoch.
    case roomReset(RoomName, EpochChange)
    /// In Redis mode: the last stored message of a best-effort room, or zeros if it has none.
    case stored(RoomName, last: Position)
    /// During an `Outage`: the node cannot serve the partitions in `lost`. That no longer holds for those in `found`.
    case outage(lost: Set<PartitionID>, found: Set<PartitionID>)
    /// Whether the partition has an owner, or has only just lost it. Until the first such message, it has none.
    case standing(PartitionID, isServed: Bool)
    case counted(token: UInt64)
    case cursorsSaved(token: UInt64)
    indirect case channelReply(token: UInt64, PartitionID, Result<ChannelReply, RequestError>)
    /// Members have joined or left a room that the hub watches under this serial number.
    case presenceChanged(RoomName, serial: UInt64, [PresenceEvent])
    /// All members of a room that the hub follows under this serial number. Changes follow.
    case presenceListed(serial: UInt64, [PresenceMember])
    case presenceAnswered(RequestToken, Result<PresencePage, PresenceError>)
    /// The result of a batch, for the RESP server.
    case keys(RequestToken, Result<KeyOutcome, RequestError>)
    /// The reply to a blocked command, for the RESP server.
    case served(ticket: UInt64, reply: [UInt8]?)
    /// Keys have changed, for the RESP server. If a batch of this hub made all the changes and has no answer yet, its
    /// token is known.
    case keysChanged(KeyChanges, by: RequestToken?)

    /// A former epoch of the room whose history continues in the current one. Its messages up to `end` have the same
    /// offsets, so a client that got no further has missed nothing.
    package struct FormerEpoch: Equatable, Sendable {
        package var epoch: UInt64
        package var end: UInt64

        package init(epoch: UInt64, end: UInt64) {
            self.epoch = epoch
            self.end = end
        }
    }
}
