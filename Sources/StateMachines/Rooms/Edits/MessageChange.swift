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

    /// Nobody else may change a message.
    package enum Editor: UInt8, Sendable {
        case sender = 1
        case backend

        package var name: String { self == .sender ? "sender" : "backend" }
    }

    /// The byte of the kind also has the editor and these flags.
    private static let kindMask: UInt8 = 3
    private static let editorShift: UInt8 = 2
    private static let tagsFlag: UInt8 = 16
    private static let timeFlag: UInt8 = 32

    package var kind: Kind
    /// The offset at which the message was published.
    package var message: UInt64
    /// Only set by folded reads. Otherwise the publication's own offset is the version.
    var foldedVersion: UInt64 = 0
    /// Nil for a change from below feature level 6, to which the rules of that level do not apply either.
    package var editor: Editor?
    /// The change's tags replace those of the message. Since feature level 6.
    package var replacesTags = false
    /// When the message was last changed. Only set by folded reads, and only with an `editor`.
    package internal(set) var time: Timestamp = 0

    package init(_ kind: Kind, of message: UInt64) {
        self.kind = kind
        self.message = message
    }

    /// The message's version after this change, given the offset of the publication that carries it.
    package func version(at offset: UInt64) -> UInt64 { foldedVersion > 0 ? foldedVersion : offset }

    func encode(into writer: inout ByteWriter) {
        var flags = kind.rawValue | (editor?.rawValue ?? 0) << MessageChange.editorShift
        if replacesTags { flags |= MessageChange.tagsFlag }
        if time > 0 { flags |= MessageChange.timeFlag }
        writer.write(flags)
        writer.writeVarint(message)
        writer.writeVarint(foldedVersion)
        if time > 0 { writer.writeVarint(time) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let flags = try reader.readByte()
        let editorTag = flags >> MessageChange.editorShift & 3
        editor = Editor(rawValue: editorTag)
        guard let kind = Kind(rawValue: flags & MessageChange.kindMask), editor != nil || flags == kind.rawValue,
            flags < MessageChange.timeFlag << 1
        else { throw .unknown(field: "kind of change", value: UInt64(flags)) }
        self.kind = kind
        replacesTags = flags & MessageChange.tagsFlag != 0
        message = try reader.readVarint()
        foldedVersion = try reader.readVarint()
        if flags & MessageChange.timeFlag != 0 { time = try reader.readVarint() }
    }
}

/// What a change expects of its room and its message. 0 accepts any value. Since feature level 5.
package struct ChangeTerms: Equatable, Sendable {
    /// The `version` of the removal that tells subscribers of an erasure. It accepts any version and, like the erasure,
    /// also the former epoch in which the message was published. Since feature level 6.
    package static let versionOfErasure = UInt64.max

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
    /// The partition's pending or unsearched erasures fill its `ErasureLedger`.
    case tooManyErasures
    /// The message has the tag that keeps its sender from changing it. Since feature level 6.
    case locked
    /// A client has tried to replace tags. The log never decides this.
    case tagsFromClient
    /// The owner could not read the message from the log in time. Since feature level 6.
    case loading = 17
    /// An erasure names an expired offset that may have been a change to a retained message, whose offset the outcome
    /// has. Since feature level 6.
    case mayBeChange
}

extension PublishCommand {
    /// Changes an earlier message, which `message.change` names. Unless the author is a backend, both must have the
    /// same sender.
    package init(_ room: RoomName, changing message: MessageBody, _ terms: ChangeTerms, by author: Author) {
        self.init(room: room, body: message.encoded()[...], author: author)
        changeTerms = terms
    }
}
