import Admin
import Broker
import Primitives
import Rooms

/// The answer to `/erasure/status`: what one node still has of erased messages.
package struct ErasureStatus: Codable, Sendable {
    package var time: Timestamp = 0
    /// The cluster's number of room partitions.
    package var partitions = 0
    package var replicas: [ErasureProgress] = []
    /// The same for keys, whose partitions are numbered after those of rooms.
    package var keyPartitions = 0
    package var keyReplicas: [KeyPurgeProgress] = []
    package var formerLogs: [FormerLogProgress] = []
    /// Partitions of which the node has had a replica, whose files are not known to be gone.
    package var leftovers: [Int] = []
    /// A backup in progress has links to the log's files.
    package var hasCheckpoints = false
    /// The names of the files in `diverged`.
    package var diverged: [String] = []
    /// Why folders that may have erased messages could not be listed.
    package var unreadable: [String] = []
    /// The ids of this cluster and of the one in the other region.
    package var cluster: String?
    package var peer: String?
}

/// The answer to the other requests of `ErasureCalls`. Each sets only the fields that belong to it.
package struct ErasureAnswer: Codable, Sendable {
    /// A user's messages or dead letters in a room, whose name is in hexadecimal.
    package struct Finding: Codable, Sendable {
        package let room: String
        package var offsets: [UInt64] = []
        /// With offsets: the room's epoch and its former ones. Nil from a node below version 0.6.0.
        package var epochs: [UInt64]?
        package var letters: [Letter] = []

        var name: RoomName { RoomName(Hex.decode(Array(room.utf8)) ?? []) }
    }

    /// A copy of a message: a dead letter, a client event for a Pusher webhook, or a failed row of an outbox.
    package struct Letter: Codable, Sendable {
        package let offset: UInt64
        package let timestamp: Timestamp
        /// Its JSON, with only the members that tell which message it has a copy of.
        package let outline: String
        package var event: ClientEvent?
        /// In Base64.
        private var encodedOrigin: String?

        init(offset: UInt64, timestamp: Timestamp, outline: String, event: ClientEvent? = nil) {
            self.offset = offset
            self.timestamp = timestamp
            self.outline = outline
            self.event = event
        }

        /// Nil for a copy from below feature level 6.
        var origin: MessageOrigin? {
            get {
                guard let encodedOrigin, let bytes = Base64.standard.decode(encodedOrigin.utf8) else { return nil }
                return try? bytes.decoded { (reader) throws(DecodeError) in try MessageOrigin(from: &reader) }
            }
            set {
                var writer = ByteWriter()
                newValue?.encode(into: &writer)
                encodedOrigin = newValue.map { _ in
                    String(decoding: Base64.standard.encode(writer.bytes), as: UTF8.self)
                }
            }
        }

        /// About how many bytes it adds to an answer.
        var size: Int { 64 + outline.utf8.count + (encodedOrigin?.utf8.count ?? 0) }
    }

    /// A copy of a Pusher client event for the app's webhook, from below feature level 6. It has no offset.
    package struct ClientEvent: Codable, Sendable {
        /// The room of its channel.
        package let room: String
        /// Empty if it names none.
        package let user: [UInt8]
        package let timestamp: Timestamp
    }

    /// For `erase` and `preview`: the number of messages.
    package var messages: UInt64 = 0
    /// For `preview`: the room's epoch and its former ones, in hexadecimal and with commas.
    package var epochs = ""
    /// For `search` and `letters`: what it has found, and `after` for the next request. Nil at the end.
    package var findings: [Finding] = []
    package var next: String?
    /// For `letters`: the partition has, or has had, a room for copies.
    package var hasLetterRoom = false
    /// For `ledger`: the encoded `ErasureLedger` in Base64.
    package var ledger = ""
}

extension ErasureStatus: AdminReport {}
extension ErasureAnswer: AdminReport {}
