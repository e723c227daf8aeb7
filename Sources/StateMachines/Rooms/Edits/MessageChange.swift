import Primitives

/// The part of a `MessageBody` that makes it a change to an earlier message. Since feature level 5.
///
/// A message's *version* is the offset of its latest change, or else its own. The log therefore need not store
/// versions, which are only known once an entry is applied.
package struct MessageChange: Equatable, Sendable {
    package enum Kind: UInt8, Sendable {
        case edit, append, remove
        /// The message with all its changes. Only folded reads return this.
        case folded

        package var name: String {
            switch self {
            case .edit: "edit"
            case .append: "append"
            case .remove: "remove"
            case .folded: "folded"
            }
        }
    }

    package var kind: Kind
    /// The offset at which the message was published.
    package var message: UInt64
    /// Only set by folded reads. Otherwise the publication's own offset is the version.
    var foldedVersion: UInt64 = 0

    package init(_ kind: Kind, of message: UInt64) {
        self.kind = kind
        self.message = message
    }

    /// The message's version after this change, given the offset of the publication that carries it.
    package func version(at offset: UInt64) -> UInt64 { foldedVersion > 0 ? foldedVersion : offset }

    func encode(into writer: inout ByteWriter) {
        writer.write(kind.rawValue)
        writer.writeVarint(message)
        writer.writeVarint(foldedVersion)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let tag = try reader.readByte()
        guard let kind = Kind(rawValue: tag) else { throw .unknown(field: "kind of change", value: UInt64(tag)) }
        self.kind = kind
        message = try reader.readVarint()
        foldedVersion = try reader.readVarint()
    }
}

/// What a change expects of its room and its message. 0 accepts any value. Since feature level 5.
package struct ChangeTerms: Equatable, Sendable {
    package var epoch: UInt64
    package var version: UInt64

    package init(epoch: UInt64 = 0, version: UInt64 = 0) {
        self.epoch = epoch
        self.version = version
    }
}

/// The settings of an editable namespace. Since feature level 5.
package struct EditRules: Equatable, Sendable {
    /// The largest payload that a change may leave.
    package var maxBytes: UInt32
    /// Users may change the messages that they have sent. Backends may always change all.
    package var allowsSenders: Bool

    package init(maxBytes: UInt32 = 1 << 20, allowsSenders: Bool = false) {
        self.maxBytes = maxBytes
        self.allowsSenders = allowsSenders
    }
}

/// Why a change was not made.
package enum ChangeRefusal: UInt8, Sendable {
    case notEditable, backendsOnly, wrongEpoch, unknown, expired, notAMessage, removed, notOwn
    /// The outcome has the message's version.
    case wrongVersion
    case notAppendable
    /// The outcome has the limit.
    case tooLarge
    /// Readers would take the message for a change.
    case imitation
    case erased
    /// The partition's pending erasures fill its `ErasureLedger`.
    case tooManyErasures
}

extension PublishCommand {
    /// Changes an earlier message, which `message.change` names. Unless the author is a backend, both must have the
    /// same sender.
    package init(_ room: RoomName, changing message: MessageBody, _ terms: ChangeTerms, by author: Author) {
        self.init(room: room, body: message.encoded()[...], author: author)
        changeTerms = terms
    }
}
