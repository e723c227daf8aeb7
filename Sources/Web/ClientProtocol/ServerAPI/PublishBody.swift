import JSON
import Primitives

/// Why the body of a server API request was refused, explained for the developer of the caller.
package struct BodyRefusal: Error, Equatable, Sendable {
    /// False if the body as a whole is unusable, which gets an HTTP error status in every error mode.
    package let isJSON: Bool
    package let message: String

    package var error: ClientError { ClientError(code: ClientError.badRequest.code, message: message) }
}

extension ServerAPI {
    /// Reads the body of a publish. Unknown, missing and mistyped fields are refused by name. Otherwise, a typo such as
    /// `idempotencyKey` would go unnoticed until a message is published twice. Slices share the storage of `body`.
    package static func decodePublish(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> PublishRequest {
        var fields = PublishFields(limits: limits, isBroadcast: false)
        try readBody(body, limits, example: #"{"channel":"news","data":"hello"}"#) { (name, reader) throws(JSONError) in
            try fields.take(name, &reader)
        }
        return try fields.finish().get()
    }

    /// Reads the body of a broadcast, which has `channels` in place of `channel`. Returns a publish for each of them.
    static func decodeBroadcast(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> [PublishRequest] {
        var fields = PublishFields(limits: limits, isBroadcast: true)
        try readBody(body, limits, example: #"{"channels":["a","b"],"data":1}"#) { (name, reader) throws(JSONError) in
            try fields.take(name, &reader)
        }
        var request = try fields.finish().get()
        return fields.channels.map { channel in
            request.channel = channel
            return request
        }
    }

    static let channelForm = "the name of a room, a string of 1 to 255 bytes without control characters"

    /// Reads a body that is one JSON object. `take` must read exactly one value per call. Members that are null count
    /// as missing, except for the payload.
    static func readBody(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        example: StaticString,
        _ take: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) {
        let body = JSONScanner.withoutByteOrderMark(body)
        let problem = body.withUnsafeBytes { raw -> String? in
            if let problem = wholeProblem(raw, example) { return problem }
            var reader = FieldReader(raw, frame: body, from: 0, depthLimit: limits.depth)
            do throws(JSONError) {
                try reader.object { (reader, name) throws(JSONError) in
                    if !("data" ~= name), try reader.skipNull() { return }
                    try take(name, &reader)
                }
                try reader.scanner.expectEnd()
                return nil
            } catch {
                return error.text(in: raw)
            }
        }
        if let problem { throw BodyRefusal(isJSON: false, message: problem) }
    }

    /// Names that other APIs use for the same fields.
    private static let synonyms = [
        "room": "channel", "topic": "channel", "message": "data", "content": "data", "payload": "data", "text": "data",
        "key": "idempotency_key", "ttl": "ttl_ms", "delay": "delay_ms",
    ]

    static func unknown(_ name: String, among fields: [String]) -> String {
        let near =
            NearestName.find(name, among: fields)
            ?? synonyms[name.lowercased()].flatMap { fields.contains($0) ? $0 : nil }
        let all = fields.isEmpty ? "none" : fields.joined(separator: ", ")
        let help = near.map { "did you mean \($0)?" } ?? "there are " + all
        return "unknown field \"\(name.prefix(40))\": \(help)"
    }

    /// Describes the problem of a body that does not start like a JSON object.
    private static func wholeProblem(_ raw: UnsafeRawBufferPointer, _ example: StaticString) -> String? {
        guard let start = raw.firstIndex(where: { ![0x20, 0x09, 0x0A, 0x0D].contains($0) }) else {
            return "the body is empty: it must be a JSON object such as \(example)"
        }
        if raw[start] == UInt8(ascii: "{"), raw.count < start + 2 || raw[start + 1] != 0 { return nil }
        if [0, 0xFE, 0xFF].contains(raw[0]) || raw.count > 1 && raw[1] == 0 {
            return "the body is UTF-16 or UTF-32: send it as UTF-8"
        }
        return "the body must be a JSON object such as \(example)"
    }

    /// Returns the message of `{"error":{"code":…,"message":…}}`, which is the body of every refusal on the gateway's
    /// port. Returns nil for anything else.
    package static func errorMessage(in body: ArraySlice<UInt8>) -> String? {
        body.withUnsafeBytes { raw in
            var reader = FieldReader(raw, frame: body, from: 0, depthLimit: 8)
            var message: String?
            _ = try? reader.object { (reader, name) throws(JSONError) in
                guard case "error" = name else { return try reader.skip() }
                try reader.object { (reader, name) throws(JSONError) in
                    guard case "message" = name else { return try reader.skip() }
                    message = String(decoding: try reader.text(), as: UTF8.self)
                }
            }
            return message
        }
    }
}

/// The members of a publish that is being read.
private struct PublishFields {
    /// The supported fields and their types. `ttl_ms`, `producer` and those for scheduling are our own.
    private static let known: [(name: StaticString, form: String)] = [
        ("channel", ServerAPI.channelForm),
        ("data", "JSON with at most 64 levels"),
        ("b64data", "a base64 string"),
        ("idempotency_key", "a string of at most 255 bytes"),
        ("ttl_ms", "a whole number of milliseconds, such as 5000"),
        ("tags", "an object whose values are strings"),
        ("producer", #"an object of "id", a string, and "epoch" and "seq", whole numbers"#),
        ("skip_history", "true or false"),
        ("delta", "true or false"),
        ("version", "a whole number"),
        ("version_epoch", "a string"),
        ("publish_at_ms", "a whole number of milliseconds since 1970, not of seconds"),
        ("publish_at", ISOTime.form),
        ("delay_ms", "a whole number of milliseconds, at most ten years"),
        ("schedule_id", ServerAPI.scheduleIDForm),
    ]
    private static let knownOfBroadcast: [(name: StaticString, form: String)] =
        [("channels", "a list of at most \(ServerAPI.channelLimit) names of rooms")] + Array(known.dropFirst())

    private let limits: ClientProtocolLimits
    private let isBroadcast: Bool
    private(set) var channels: [ArraySlice<UInt8>] = []
    private var request = PublishRequest()
    private var payload = PayloadFields()
    private var schedule = ScheduleFields()
    private var hasDelay = false
    /// The first problem found. Others may be consequences of it.
    private var problem: String?

    init(limits: ClientProtocolLimits, isBroadcast: Bool) {
        self.limits = limits
        self.isBroadcast = isBroadcast
    }

    mutating func take(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        let all = isBroadcast ? PublishFields.knownOfBroadcast : PublishFields.known
        guard let known = all.first(where: { $0.name ~= name }) else {
            let fields = all.map { $0.name.description }
            note(ServerAPI.unknown(String(decoding: reader.text(name), as: UTF8.self), among: fields))
            return try reader.skip()
        }
        reader.scanner.skipWhitespace()
        let before = reader.scanner
        switch name {
        case "channels":
            try reader.list(limit: ServerAPI.channelLimit) { (reader) throws(JSONError) in
                let channel = try reader.channel(limit: limits.channel)
                channels.append(channel)
            }
        case "data", "b64data": try payload.take(name, &reader)
        case "publish_at" where try reader.scanner.peek() != UInt8(ascii: "\""):
            note("publish_at must be \(ISOTime.form): did you mean publish_at_ms?")
            try reader.skip()
        case "publish_at", "publish_at_ms":
            let time = try reader.time(unit: 1)
            guard time > 0 else { break }
            if schedule.time > 0 { note("publish_at and publish_at_ms are both set: choose one") }
            if time > ScheduleFields.latest { note("\(known.name) must be before the year 2200") }
            if time < ScheduleFields.earliest { reader.isBad = true }
            schedule.time = time
        case "delay_ms":
            hasDelay = true
            schedule.delay = try reader.number(limit: ScheduleFields.longest)
        case "schedule_id": schedule.id = try reader.text(limit: 255)
        // `delta` concerns how the server sends the message to subscribers. It does not change the message, so it can
        // be ignored.
        case "delta":
            if try reader.scanner.value().kind != .boolean { request.unsupported.append("delta") }
        default: try request.member(name, &reader, limits)
        }
        if case "producer" = name { try checkProducer(before) }
        if reader.isBad {
            reader.isBad = false
            let value = reader.slice(before.position..<reader.scanner.position)
            let shown = value.count <= 40 ? ", not \(String(decoding: value, as: UTF8.self))" : ""
            note("\(known.name) must be \(known.form)\(shown)")
        }
    }

    /// Checks the names of the producer's members.
    private mutating func checkProducer(_ start: JSONScanner) throws(JSONError) {
        var scanner = start
        guard try scanner.peek() == UInt8(ascii: "{") else { return }
        try scanner.enterObject()
        while let token = try scanner.nextMember() {
            let name = String(decoding: scanner.text(token), as: UTF8.self)
            let fields = ["id", "epoch", "seq"]
            guard try scanner.value().kind != .null, !fields.contains(name.lowercased()) else { continue }
            note("producer: " + ServerAPI.unknown(name, among: fields))
        }
    }

    private mutating func note(_ text: String) { if problem == nil { problem = text } }

    func finish() -> Result<PublishRequest, BodyRefusal> {
        var request = request
        var problem = problem
        if request.channel.isEmpty, channels.isEmpty {
            let missing = isBroadcast ? "channels is missing, or empty" : "channel is missing: the name of the room"
            problem = problem ?? missing
        }
        payload.assign(to: &request, limits.base64JSON)
        problem = problem ?? payload.problem
        if schedule.time > 0 || hasDelay {
            request.schedule = schedule
            if schedule.time > 0, hasDelay {
                problem = problem ?? "publish_at_ms and delay_ms are both set: choose one"
            }
            if request.producer != nil { problem = problem ?? "a scheduled message has no producer: leave it out" }
        } else if !schedule.id.isEmpty {
            problem = problem ?? "schedule_id needs publish_at_ms or delay_ms"
        }
        if let problem { return .failure(BodyRefusal(isJSON: true, message: problem)) }
        return .success(request)
    }
}
