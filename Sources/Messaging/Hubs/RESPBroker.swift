import Primitives
import Rooms

/// What the RESP server needs from a shard's broker. `Broker` conforms to it. Tests use one that only runs
/// `KeyPartition`s.
///
/// Any call may add directives to the broker's output. `RESPEdge.handle` gets them after the call, never during it.
package protocol RESPBroker: AnyObject {
    /// See `Hub.knowsCluster`.
    var knowsCluster: Bool { get }
    /// See `Hub.memory`.
    var memory: MemoryPressure { get }
    /// See `Hub.defersInputAfter`.
    var defersInputAfter: Instant { get }
    /// Returns nil if the shard has reached its session limit.
    func openSession() -> SessionID?
    /// Closes the session and removes its subscriptions. Answers to its pending requests are dropped.
    func closeSession(_ session: SessionID)

    /// The feature level: what all members of the cluster understand. See `Command.level(of:)`.
    var featureLevel: UInt16 { get }

    // MARK: Keys

    /// The number of key partitions. Slot `s` is in partition `s * keyPartitions / 16384`.
    var keyPartitions: Int { get }
    var replyMemory: ReplyMemory { get }
    /// Runs an encoded `KeyBatch`. Answered by `.keys`. A read-only batch (`commands` without writes, or `versions`)
    /// does not go through the log. Batches of one session that go through the log are executed in the order of these
    /// calls.
    func execute(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>, isReadOnly: Bool)
    /// Like `execute`, for plain reads that this node's replica may answer (`keys.replica_read_lag`).
    func readNearby(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>)
    /// Writes the replies to a read-only batch into an empty buffer, if they are available immediately. False means
    /// that the batch needs `execute`, or with `isNearby`, `readNearby`.
    func read(keyPartition: Int, batch: UnsafeRawBufferPointer, isNearby: Bool, into replies: inout OutputBuffer)
        -> Bool
    /// Returns the outcome of a batch that writes, if it is available immediately. Nil means that it needs `execute`.
    func write(keyPartition: Int, batch: ArraySlice<UInt8>) -> KeyOutcome?
    /// True if a call has left work for the end of the turn.
    var hasWork: Bool { get }
    /// Returns a ticket for a batch whose last command may block. `.served(ticket:)` delivers the reply to a blocked
    /// command. After that, or after `cancel`, the ticket is no longer valid.
    func nextTicket() -> UInt64
    /// Cancels the wait of a connection that is gone.
    func cancel(ticket: UInt64, keyPartition: Int)
    /// Ends the wait of any connection of this node (CLIENT UNBLOCK). Answered by `.keys` with `:1` or `:0`.
    func unblock(_ token: RequestToken, ticket: UInt64, keyPartition: Int, error: [UInt8])

    /// Turns the reporting of changed keys through `.keysChanged` on or off. A report may arrive at any time after its
    /// change. Every change that follows a subsequent `execute` or `read` is reported; if one may have been missed,
    /// `everything` is reported instead.
    func trackKeys(_ isOn: Bool)

    // MARK: Channels

    /// Returns the number of subscribers in the cluster that the message was sent to, or nil if `.received` will
    /// deliver the number later.
    func publishCounted(_ token: RequestToken, _ message: PlainMessage) -> Int?
    /// Whether a transaction may leave its PUBLISH to this room to the key partition (`KeyPublication.command`).
    func forwardsFromKeys(to room: RoomName) -> Bool
    /// Answered by `.subscribed` as soon as every later publish in the cluster counts this session and reaches it.
    func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions)
    func unsubscribe(_ session: SessionID, room: RoomName) -> Bool
    /// Answered by `.patternSubscribed` as soon as every later publish reaches this shard. `.patternMessage` delivers a
    /// matching message once, however many patterns and sessions there are: the RESP server matches and copies.
    ///
    /// Returns false if the shard has reached its limit on distinct patterns.
    func subscribePattern(_ token: RequestToken, pattern: Glob) -> Bool
    /// Removes one of this shard's subscriptions to the pattern.
    func unsubscribePattern(_ pattern: Glob)
    /// Answered by `.channels`.
    func channels(_ token: RequestToken, query: ChannelQuery)

    func liveSubscribers(of room: HubRoomID) -> [UInt32]
    func roomName(of room: HubRoomID) -> RoomName
}
