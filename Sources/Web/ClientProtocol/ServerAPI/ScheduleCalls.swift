import JSON
import Primitives

/// The fields that turn a server API publish into a scheduled message.
package struct ScheduleFields: Equatable, Sendable {
    /// The year 2200 if read as seconds, but still 1970 if read as milliseconds. A smaller value most likely means that
    /// the backend sent seconds.
    static let earliest: UInt64 = 7_258_118_400
    /// The year 2200 in milliseconds.
    static let latest = earliest * 1000
    /// Ten years.
    static let longest: UInt64 = 3660 * 86_400_000

    /// Milliseconds since 1970, or 0.
    package var time: UInt64 = 0
    /// Milliseconds.
    package var delay: UInt64 = 0
    /// Empty: the server chooses one.
    package var id: ArraySlice<UInt8> = []
}

/// A position in the list of a room's scheduled messages. Backends see it as an opaque string.
package struct ScheduleCursor: Equatable, Sendable {
    package var due: UInt64
    package var serial: UInt64

    package init(due: UInt64 = 0, serial: UInt64 = 0) {
        self.due = due
        self.serial = serial
    }

    var text: String { "\(due)-\(serial)" }

    fileprivate init?(_ text: ArraySlice<UInt8>) {
        let parts = text.split(separator: UInt8(ascii: "-")).map { UInt64(String(decoding: $0, as: UTF8.self)) }
        guard parts.count == 2, let due = parts[0], let serial = parts[1] else { return nil }
        self.init(due: due, serial: serial)
    }
}

/// A scheduled message in a list.
package struct ListedMessage: Sendable {
    private let id: [UInt8]
    private let due: UInt64
    private let publication: OutgoingPublication

    package init(id: [UInt8], due: UInt64, _ publication: OutgoingPublication) {
        self.id = id
        self.due = due
        self.publication = publication
    }

    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.text("schedule_id", 0, id[...], &out)
        fields.number("publish_at_ms", 0, due, &out)
        publication.write(&fields, &out)
    }
}

extension ServerAPI {
    static let scheduleIDForm = "a string of at most 255 bytes"

    static func decodeScheduled(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> ServerCall {
        var cursor = ScheduleCursor()
        var limit: UInt64 = 0
        let fields = [("limit", "a whole number up to 1000"), ("cursor", "the cursor in the previous page's result")]
        let channel = try readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            guard case "cursor" = name else {
                limit = try reader.number(limit: 1000)
                return
            }
            let text = try reader.text()
            if let place = ScheduleCursor(text) { cursor = place } else if !text.isEmpty { reader.isBad = true }
        }
        return .scheduled(channel: channel, after: cursor, limit: limit == 0 ? 100 : Int(limit))
    }

    static func decodeUnschedule(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> ServerCall {
        var id: ArraySlice<UInt8> = []
        let channel = try readRoom(body, limits, [("schedule_id", scheduleIDForm)]) { (_, reader) throws(JSONError) in
            id = try reader.text(limit: 255)
        }
        guard !id.isEmpty else {
            throw BodyRefusal(isJSON: true, message: "schedule_id is missing: it is in the result of the publish")
        }
        return .unschedule(channel: channel, id: id)
    }
}
