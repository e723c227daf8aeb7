import Primitives
import Rooms

/// Where and how a subscription starts.
package struct SubscribeOptions: Sendable {
    /// Continue after this position.
    package var recover: Position?
    /// Deliver all retained messages.
    package var fromBeginning: Bool
    /// Start with the room's latest message, unless `recover` shows that the client has it. Earlier ones are skipped
    /// without a gap.
    package var latestOnly = false
    /// Catch up with whole messages instead of their changes (`Folding`). Not with `ackWindow`.
    package private(set) var isFolded = false
    /// The client's acknowledgement window in messages. Nil if the client does not acknowledge.
    package var ackWindow: UInt32?
    /// A named consumer with a durable cursor, which requires `ackWindow`. If the cursor exists, the subscription
    /// continues after it.
    package var consumer: [UInt8]
    /// See `CursorDetails` for these two.
    package var author = Author.unknown
    package var backlogLimit: UInt64 = 0
    /// If the consumer's first message has failed this many times, it is not delivered, and later ones wait until the
    /// caller has acknowledged it.
    package var maxAttempts = Int.max
    /// The subscription only starts once the room's owner has counted it.
    package var isCounted: Bool
    /// How long the start of the subscription may take.
    package var timeout: Timeout
    /// Replaces an existing subscription of the session to this room, instead of being refused.
    package var takesOver = false
    /// The session gets an empty `.publications` whenever the room's `StreamStatus` may have changed. A hub has one
    /// such subscription per room, which must end with `unsubscribe`.
    package var watchesStream = false
    /// Where the session's former subscription continues, if the server has asked the client to renew it.
    var renewed: EpochChange?
    /// The deadline that follows from `timeout`, and from how long the request has waited for its turn.
    var deadline = Instant.distantFuture

    package enum Timeout: Int, CaseIterable, Sendable {
        /// `HubSettings.subscribeTimeout`.
        case brief
        /// `HubSettings.requestTimeout`.
        case usual
        /// As long as the session is open. The subscription does not fail while there is no owner.
        case endless
    }

    package init(
        recover: Position? = nil,
        fromBeginning: Bool = false,
        ackWindow: UInt32? = nil,
        consumer: [UInt8] = [],
        isCounted: Bool = false,
        timeout: Timeout = .usual
    ) {
        self.isCounted = isCounted
        self.timeout = timeout
        self.recover = recover
        self.fromBeginning = fromBeginning
        self.ackWindow = ackWindow
        self.consumer = consumer
    }

    /// Makes it a folded subscription, which starts with all messages unless it has a position.
    package mutating func fold() { (isFolded, fromBeginning) = (true, recover == nil) }

    /// Makes it a folded subscription that starts where it would have started anyway.
    package mutating func catchUpFolded() { isFolded = true }
}

package struct SubscribeResult: Sendable {
    /// The room's number in this shard. It is valid while at least one session of the shard is subscribed.
    package var room: HubRoomID
    package var isStored: Bool
    package var epoch: UInt64
    /// The offset of the last message before `publications`. After these, the client is at `publications.last?.offset
    /// ?? offset`. Any further messages arrive as `.publications`.
    package var offset: UInt64
    package var publications: [Publication]
    package var wasRecovering: Bool
    /// Everything after the requested position is delivered, without a gap.
    package var recovered: Bool
    /// The messages that are missing after the requested position.
    package var gap: Gap?
    /// How many times the named consumer has failed to process the message after `offset`.
    package var failedAttempts = 0

    package init(
        room: HubRoomID,
        isStored: Bool,
        epoch: UInt64,
        offset: UInt64,
        publications: [Publication] = [],
        wasRecovering: Bool = false,
        recovered: Bool = false,
        gap: Gap? = nil
    ) {
        self.room = room
        self.isStored = isStored
        self.epoch = epoch
        self.offset = offset
        self.publications = publications
        self.wasRecovering = wasRecovering
        self.recovered = recovered
        self.gap = gap
    }
}

/// Missing messages of a subscription. They are always announced, in order with the other messages.
package struct Gap: Equatable, Sendable {
    package enum Reason: UInt8, Sendable {
        /// Retention has removed them.
        case trimmed
        /// The room's history has restarted in a new epoch.
        case epoch
        /// A best-effort room has stored messages, and it is unknown whether they are older than the subscription.
        case unrecoverable
    }

    package var from: UInt64
    package var to: UInt64
    package var reason: Reason

    package init(from: UInt64, to: UInt64, reason: Reason) {
        self.from = from
        self.to = to
        self.reason = reason
    }
}
