import JSON
import Primitives

/// The members of a backend's publish or broadcast that is being read.
///
/// The caller holds the request that they go into, so that it need not be copied out.
struct PublishFields {
    /// The fields that `take` supports, and their types, for error messages.
    /// `ttl_ms`, `producer`, and those from `publish_at_ms` on are our own.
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
        ("version_epoch", "a string of at most 255 bytes"),
        ("publish_at_ms", "a whole number of milliseconds since 1970, not of seconds"),
        ("publish_at", ISOTime.form),
        ("delay_ms", "a whole number of milliseconds, at most ten years"),
        ("schedule_id", ServerAPI.scheduleIDForm),
        ("user", ServerAPI.userForm),
        ("info", "JSON of at most \(infoLimit) bytes"),
        ("exclude_client", "the id of a connection"),
    ]
    private static let knownOfBroadcast: [(name: StaticString, form: String)] =
        [("channels", "a list of at most \(ServerAPI.channelLimit) names of rooms")] + Array(known.dropFirst())

    /// As in a token.
    private static let infoLimit = 4096

    private let limits: ClientProtocolLimits
    private let isBroadcast: Bool
    // What most publishes lack is optional, because an empty array is not free to release.
    private(set) var channels: [ArraySlice<UInt8>]?
    private var payload = PayloadFields()
    private var time: UInt64 = 0
    private var delay: UInt64?
    private var scheduleID: ArraySlice<UInt8>?
    /// The first problem found. Others may be consequences of it.
    private var problem: String?

    @inline(__always) init(limits: ClientProtocolLimits, isBroadcast: Bool) {
        self.limits = limits
        self.isBroadcast = isBroadcast
    }

    /// Reads the next object.
    @inline(never) mutating func read(_ reader: inout FieldReader, into request: inout PublishRequest) throws(JSONError)
    {
        try reader.fields { (name, reader) throws(JSONError) in try take(name, &reader, &request) }
    }

    @inline(__always) private mutating func take(
        _ name: MemberName,
        _ reader: inout FieldReader,
        _ request: inout PublishRequest
    ) throws(JSONError) {
        let start = reader.scanner.position
        switch name {
        case "channel" where !isBroadcast: request.channel = try reader.channel(limit: limits.channel)
        case "data", "b64data": try payload.take(name, &reader)
        default: try takeOption(name, &reader, &request)
        }
        if reader.isBad { noteBadValue(of: name, from: start, &reader) }
    }

    @inline(never) private mutating func takeOption(
        _ name: MemberName,
        _ reader: inout FieldReader,
        _ request: inout PublishRequest
    ) throws(JSONError) {
        switch name {
        case "idempotency_key", "ttl_ms", "tags": try request.member(name, &reader, limits)
        case "skip_history": if try reader.boolean() { request.extras.skipsHistory = true }
        case "version": if case let version = try reader.number(), version > 0 { request.extras.version = version }
        case "version_epoch":
            if case let text = try reader.text(limit: 255), !text.isEmpty { request.extras.versionEpoch = text }
        case "user": request.extras.user = try reader.text(limit: ServerAPI.userLimit)
        case "info":
            request.extras.info = try reader.raw()
            if request.extras.info.count > PublishFields.infoLimit { reader.isBad = true }
        case "exclude_client":
            request.extras.excludedClient = try reader.text()
            if !MessageTags.isClientID(request.extras.excludedClient) { reader.isBad = true }
        case "channels" where isBroadcast:
            var names: [ArraySlice<UInt8>] = []
            try reader.list(limit: ServerAPI.channelLimit) { [limit = limits.channel] (reader) throws(JSONError) in
                names.append(try reader.channel(limit: limit))
            }
            if !names.isEmpty { channels = names }
        case "producer":
            let before = reader.scanner
            try request.member(name, &reader, limits)
            try checkProducer(before)
        case "publish_at" where try reader.scanner.peek() != UInt8(ascii: "\""):
            note("publish_at must be \(ISOTime.form): did you mean publish_at_ms?")
            try reader.skip()
        case "publish_at", "publish_at_ms":
            let time = try reader.time(unit: 1)
            guard time > 0 else { break }
            if self.time > 0 { note("publish_at and publish_at_ms are both set: choose one") }
            if time > ScheduleFields.latest { note("\(name.text) must be before the year 2200") }
            if time < ScheduleFields.earliest { reader.isBad = true }
            self.time = time
        case "delay_ms": delay = try reader.number(limit: ScheduleFields.longest)
        case "schedule_id": scheduleID = try reader.text(limit: 255)
        // `delta` concerns how the server sends the message to subscribers. It does not change the message, so it can
        // be ignored.
        case "delta":
            if try reader.scanner.value().kind != .boolean { request.unsupported.append("delta") }
        default:
            let fields = known.map { $0.name.description }
            note(ServerAPI.unknown(String(decoding: reader.text(name), as: UTF8.self), among: fields))
            try reader.skip()
        }
    }

    private var known: [(name: StaticString, form: String)] {
        isBroadcast ? PublishFields.knownOfBroadcast : PublishFields.known
    }

    /// - Parameter start: the position after the member's colon.
    @inline(never) private mutating func noteBadValue(of name: MemberName, from start: Int, _ reader: inout FieldReader)
    {
        reader.isBad = false
        guard let field = known.first(where: { $0.name ~= name }) else { return }
        let value = reader.slice(start..<reader.scanner.position).drop { $0 <= UInt8(ascii: " ") }
        let shown = value.count <= 40 ? ", not \(String(decoding: value, as: UTF8.self))" : ""
        note("\(field.name) must be \(field.form)\(shown)")
    }

    /// Checks the names of the producer's members.
    private mutating func checkProducer(_ start: JSONScanner) throws(JSONError) {
        var scanner = start
        guard try scanner.peek() == UInt8(ascii: "{") else { return }
        try scanner.enterObject()
        while let token = try scanner.nextMember() {
            guard try scanner.value().kind != .null else { continue }
            switch MemberName(token, scanner, ignoresCase: true) {
            case "id", "epoch", "seq": continue
            default:
                let name = String(decoding: scanner.text(token), as: UTF8.self)
                note("producer: " + ServerAPI.unknown(name, among: ["id", "epoch", "seq"]))
            }
        }
    }

    private mutating func note(_ text: String) { if problem == nil { problem = text } }

    /// Completes the request, or throws the first problem.
    @inline(__always) mutating func finish(_ request: inout PublishRequest) throws(BodyRefusal) {
        if request.channel.isEmpty, channels == nil {
            note(isBroadcast ? "channels is missing, or empty" : "channel is missing: the name of the room")
        }
        payload.assign(to: &request, limits.base64JSON)
        if let problem = payload.problem { note(problem) }
        if time > 0 || delay != nil || scheduleID != nil { finishSchedule(of: &request) }
        if request.mayHaveOptions { check(request.extras, isScheduled: request.schedule != nil) }
        if let problem { throw BodyRefusal(isJSON: true, message: problem) }
    }

    @inline(never) private mutating func check(_ extras: PublishExtras, isScheduled: Bool) {
        if extras.user.isEmpty, !extras.info.isEmpty { note("info describes a user: name the user too") }
        if isScheduled, extras.skipsHistory || extras.version > 0 {
            note("a scheduled message has neither skip_history nor a version: leave them out")
        }
    }

    @inline(never) private mutating func finishSchedule(of request: inout PublishRequest) {
        guard time > 0 || delay != nil else {
            if scheduleID?.isEmpty == false { note("schedule_id needs publish_at_ms or delay_ms") }
            return
        }
        request.schedule = ScheduleFields(time: time, delay: delay ?? 0, id: scheduleID ?? [])
        if time > 0, delay != nil { note("publish_at_ms and delay_ms are both set: choose one") }
        if request.producer != nil { note("a scheduled message has no producer: leave it out") }
    }
}
