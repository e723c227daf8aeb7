import Primitives

/// The answer of a room's owner to a hub that asks for the room's position and messages.
package struct FetchReply: Equatable, Sendable {
    package enum Status: Equatable, Sendable {
        case ok
        case notOwner(NodeID?)
        /// Too many reads are in progress, or the log could not be read. Try again.
        case busy
        /// The room has reached its limit of cursors. Since feature level 3.
        case tooManyCursors
        /// A replica has no memory for a new cursor. Since feature level 7.
        case noMemory
    }

    package var partition: PartitionID
    package var token: UInt64
    package var room: RoomName
    package var status: Status
    package var head: RoomHead
    /// Messages from `from` on (or from the first retained one), in order.
    package var publications: [Publication]
    package var cursor: UInt64?
    /// Whether live messages may overtake this reply. True if it registers no subscriber. Determines the lane on the
    /// sender's side, and is not transmitted.
    package var mayBeOvertaken = false
    /// The room has begun a new epoch since the cursor last moved.
    package var isCursorOfFormerEpoch = false
    /// A `CursorUpdate.isStart` does not move the cursor. False from owners before 0.6.0.
    package var keepsFirstCursor = false
    /// The failed attempts stored with the requested cursor. Since feature level 4, like `lineage` and `stream`.
    package var failures = FailedAttempts.zero
    package var lineage = EpochLineage()
    package var stream: StreamStatus?
    /// Only for registrations, and for reads of another epoch. See `PartitionState.continuedEpochs`.
    package var continuedEpochs: [Position] = []
    /// The partition's number of erasures before the messages were read. Always 0 below feature level 5.
    package var erasures: UInt64 = 0

    package init(
        partition: PartitionID,
        token: UInt64,
        room: RoomName,
        status: Status,
        head: RoomHead = RoomHead(epoch: 0, first: 1, next: 1),
        publications: [Publication] = [],
        cursor: UInt64? = nil
    ) {
        self.partition = partition
        self.token = token
        self.room = room
        self.status = status
        self.head = head
        self.publications = publications
        self.cursor = cursor
    }
}
