import Primitives
import Rooms

/// The id of a client connection on this shard: a slot and a generation. The generation distinguishes a late event for
/// a closed connection from one for the slot's next user.
package struct SessionID: Hashable, Sendable {
    package var slot: UInt32
    package var generation: UInt32

    package init(slot: UInt32, generation: UInt32) {
        self.slot = slot
        self.generation = generation
    }

    fileprivate var word: UInt64 { UInt64(generation) << 32 | UInt64(slot) }

    package func _rawHashValue(seed: Int) -> Int { QuickHash.key(word, seed: seed) }

    /// Used for requests that the node makes itself.
    package static let node = SessionID(slot: .max, generation: 0)
}

/// Identifies a client's request in its answer. `command` is chosen by the caller, for example the protocol's command
/// id.
package struct RequestToken: Hashable, Sendable {
    package var session: SessionID
    package var command: UInt64

    package init(session: SessionID, command: UInt64) {
        self.session = session
        self.command = command
    }

    package func _rawHashValue(seed: Int) -> Int { QuickHash.key(session.word, command, seed: seed) }

    /// For a request whose answer nobody waits for.
    package static let nobody = RequestToken(session: SessionID(slot: .max, generation: .max), command: 0)
    /// The same for the removal of something that a client has left behind.
    package static let departure = RequestToken(session: nobody.session, command: 1)
}

/// Why a client's request failed. If `isDefinite` is false, the request may have taken effect. It can be retried safely
/// with the same idempotency key or producer sequence.
package enum RequestError: Error, Equatable, Sendable {
    /// The partition has no owner with a majority. Nothing was done.
    case noQuorum
    /// The disks of all reachable nodes with a replica are full. Nothing was done.
    case diskFull
    /// The memory of this node, or of one with a replica, is too full for this. Nothing was done.
    case noMemory(Growth)
    /// In Redis mode, the server has refused the message with this error. Nothing was done.
    case refusedByRedis(String)
    /// Too many requests are in flight. Nothing was done.
    case busy
    /// The node is overloaded, and rejects publishes to rooms of low priority. Nothing was done.
    case shed
    /// There was no answer in time.
    case timeout
    case alreadySubscribed
    case notSubscribed
    /// The epoch or offset of an acknowledgement does not belong to the subscription.
    case badPosition
    case tooManySubscriptions
    /// The room's namespace has as many connections as its quota allows.
    case namespaceFull
    /// The room has `PartitionState.cursorsPerRoom` named cursors, or cannot be created because of a limit on rooms.
    case tooManyCursors
    /// A message is larger than the room allows, or than any message can be. The limit is in bytes.
    case messageTooLarge(limit: Int)
    /// The publish was refused because of its producer's sequence, fencing or a limit.
    case refused(PublishOutcome)
    /// The request asks for the history of a room that keeps none. Or an offered message has yet to be stored.
    case notStored
    /// Room operations and tables need rooms that are not in Redis. Nothing was done.
    case operationsUnsupported
    /// Changes, folded reads and erasure need rooms that are not in Redis. Nothing was done.
    case editsUnsupported
    /// The publish names a producer, but its room is in Redis. Nothing was done.
    case producersUnsupported
    /// The room is keyed, and the message has no key.
    case keyed
    /// A batch of Redis commands is longer than `KeyBatch.byteLimit`. Nothing was done.
    case tooLong
    /// This cluster is not the primary. The address is empty if it is not known yet. Nothing was done.
    case standby(primary: String)

    package var isDefinite: Bool { self != .timeout }

    /// The message for `standby`, which is the same in all protocols.
    package static func standbyText(primary: String) -> String {
        "this cluster is a read-only standby, nothing was done; write to the primary"
            + (primary.isEmpty ? "" : " at \(primary)")
    }
}
