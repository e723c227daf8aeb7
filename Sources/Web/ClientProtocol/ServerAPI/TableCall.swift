import JSON
import Primitives

/// A call of the server API about a keyed room, with the names and fields of Centrifugo's map calls.
package struct TableCall: Equatable, Sendable {
    package enum Action: Equatable, Sendable {
        /// Sets or removes the request's key. Its time to live is that of the key.
        case change(PublishRequest, KeyMode)
        case read(after: [UInt8], limit: Int)
        case readKey([UInt8])
        case count
        case clear
    }

    package enum KeyMode: String, Sendable {
        case any = ""
        case ifNew = "if_new"
        case ifExists = "if_exists"
    }

    package let method: ServerMethod
    package let channel: ArraySlice<UInt8>
    package let action: Action
    /// A read fails if the room's epoch is no longer this one, which an earlier page has reported.
    package private(set) var revision = EpochField.none
}

extension TableCall {
    private static let keyForm = "a string of 1 to \(PublishRequest.keyLimit) bytes"

    init(_ method: ServerMethod, _ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal) {
        self.method = method
        switch method {
        case .mapPublish, .mapRemove:
            let (request, mode) = try TableCall.readChange(body, limits, isRemoval: method == .mapRemove)
            channel = request.channel
            action = .change(request, mode)
        case .mapReadState:
            var page = MapRequest()
            var key: [UInt8] = []
            var epoch = EpochField.none
            let fields = [
                ("limit", "a whole number"), ("cursor", "the cursor in the previous page's result"),
                ("key", "a string"), ("revision_epoch", "a string"), ("revision_offset", "a whole number"),
                ("asc", "true or false"),
            ]
            channel = try ServerAPI.readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
                switch name {
                case "limit": page.limit = Int32(clamping: try reader.signed() ?? 0)
                case "cursor": if !page.set(cursor: try reader.text()) { reader.isBad = true }
                case "revision_epoch": epoch = try reader.epoch()
                // Pages always have the newest rows, in the order of their keys.
                case "revision_offset": _ = try reader.number()
                case "asc": _ = try reader.boolean()
                default: key = Array(try reader.text(limit: 2048))
                }
            }
            let limit = page.limit > 0 ? Int(page.limit) : .max
            action = key.isEmpty ? .read(after: page.after, limit: limit) : .readKey(key)
            revision = epoch
        default:
            channel = try ServerAPI.readRoom(body, limits, []) { _, _ in }
            action = method == .mapClear ? .clear : .count
        }
    }

    static func readChange(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        isRemoval: Bool
    ) throws(BodyRefusal) -> (PublishRequest, KeyMode) {
        var request = PublishRequest()
        var mode = KeyMode.any
        var payload = PayloadFields()
        var fields = [("key", keyForm), ("idempotency_key", "a string of at most 255 bytes")]
        fields.append(
            ("expected_position", #"an object of "offset", a whole number, and optionally "epoch", a string"#)
        )
        if !isRemoval {
            fields += [
                ("data", "JSON with at most 64 levels"), ("b64data", "a base64 string"),
                ("key_mode", #""if_new" or "if_exists""#), ("ttl_ms", "a whole number of milliseconds, such as 5000"),
                ("tags", "an object whose values are strings"), ("delta", "true or false"),
                ("version", "a whole number"),
                ("version_epoch", "a string"),
            ]
        }
        let channel = try ServerAPI.readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            switch name {
            case "key": request.key = Array(try reader.text(limit: PublishRequest.keyLimit))
            case "expected_position": request.expectedPosition = try readExpectedPosition(&reader)
            case "key_mode":
                if let known = KeyMode(rawValue: try reader.keyword()) { mode = known } else { reader.isBad = true }
            // It concerns how the message is sent to subscribers, not what it is.
            case "delta": _ = try reader.boolean()
            case "data", "b64data": try payload.take(name, &reader)
            default: try request.member(name, &reader, limits)
            }
        }
        request.channel = channel
        request.isRemoval = isRemoval
        guard request.key?.isEmpty == false else { throw BodyRefusal(isJSON: true, message: "key must be \(keyForm)") }
        payload.assign(to: &request, limits.base64JSON)
        guard isRemoval || payload.problem == nil else {
            throw BodyRefusal(isJSON: true, message: "the key's value must be in either data or b64data")
        }
        return (request, mode)
    }

    /// It is strict, because a misspelled member would silently change the condition.
    private static func readExpectedPosition(_ reader: inout FieldReader) throws(JSONError) -> StreamPosition? {
        var (position, hasOffset) = (StreamPosition(), false)
        let isPresent = try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "offset": hasOffset = true
            case "epoch": break
            default: reader.isBad = true
            }
            try position.member(name, &reader)
        }
        if isPresent, !hasOffset { reader.isBad = true }
        return isPresent ? position : nil
    }
}

/// The result of a `TableCall`.
package enum TableResult: Sendable {
    case changed(epoch: UInt64, offset: UInt64)
    /// Nothing was published, for this reason.
    case suppressed(StaticString)
    /// `epoch` and `offset` are the room's last position, and `next` is nil on the last page.
    case rows([OutgoingPublication], epoch: UInt64, offset: UInt64, next: [UInt8]?)
    /// How many keys there are, or were before they were cleared.
    case count(UInt64)

    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        switch self {
        case .changed(let epoch, let offset):
            ReplyEncoder.writeOutcome(epoch: epoch, offset: offset, isDuplicate: false, &fields, &out)
        case .suppressed(let reason):
            fields.boolean("suppressed", 0, true, &out)
            fields.text("suppress_reason", 0, reason.description, &out)
        case .rows(let rows, let epoch, let offset, let next):
            fields.list("entries", 0, rows, &out) { $0.write(&$1, &$2) }
            ReplyEncoder.writeOutcome(epoch: epoch, offset: offset, isDuplicate: false, &fields, &out)
            if let next { fields.text("cursor", 0, Base64.url.encode(next)[...], &out) }
        case .count(let count): fields.number("num_keys", 0, count, &out)
        }
    }
}
