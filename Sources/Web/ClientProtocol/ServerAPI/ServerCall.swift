import JSON

/// A method of the server API: the last part of its path.
package enum ServerMethod: String, CaseIterable, Sendable {
    case publish
    case broadcast
    case batch
    case history
    case presence
    case presenceStats = "presence_stats"
    case historyRemove = "history_remove"
    case scheduled
    case unschedule
    case subscribe
    case unsubscribe
    case disconnect
    case refresh
    case connections
    case channels
    case info
    case report
    case mapPublish = "map_publish"
    case mapRemove = "map_remove"
    case mapReadState = "map_read_state"
    case mapReadStream = "map_read_stream"
    case mapStats = "map_stats"
    case mapClear = "map_clear"
    case webhookRetry = "webhook_retry"
    case messageEdit = "message_edit"
    case messageAppend = "message_append"
    case messageRemove = "message_remove"
    case messageErase = "message_erase"
    case unread
    case markRead = "mark_read"
    case revoke

    var needsFields: Bool { self != .info && self != .channels && self != .connections }
}

/// What a request to the server API asks for. Its byte slices share the storage of the body. The large
/// cases are indirect, so that a publish is cheap to pass on.
package enum ServerCall: Equatable, Sendable {
    /// A new message, or a change to an earlier one.
    case publish(PublishRequest)
    /// The same message for each of several rooms.
    case broadcast([PublishRequest])
    /// Batches cannot be nested. Unless the batch is parallel, each call starts when the previous one has completed.
    case batch([ServerCall], isParallel: Bool)
    /// Several calls in one `POST /api`, one per line. They run in order.
    case pipeline([ServerCall])
    /// A malformed command of a batch or pipeline. The others still run.
    case invalid(ClientError)
    indirect case history(HistoryRequest)
    /// The history of a keyed room.
    indirect case changes(HistoryRequest)
    case presence(channel: ArraySlice<UInt8>, PageRequest)
    case presenceStats(channel: ArraySlice<UInt8>)
    case historyRemove(channel: ArraySlice<UInt8>)
    case erase(channel: ArraySlice<UInt8>, offset: UInt64, epoch: EpochField)
    /// Lists the room's scheduled messages.
    case scheduled(channel: ArraySlice<UInt8>, after: ScheduleCursor, limit: Int)
    case unschedule(channel: ArraySlice<UInt8>, id: ArraySlice<UInt8>)
    indirect case sessions(SessionCall)
    /// Returns a room's delivery statistics.
    indirect case report(SessionCall, channel: ArraySlice<UInt8>)
    indirect case table(TableCall)
    /// Sends a webhook's dead letters again.
    case webhookRetry(name: String)
    indirect case unread(UnreadRequest)
    indirect case markRead(MarkRequest)

    /// The calls that this one consists of, in order. Each of them is one request to the broker, or to all nodes.
    package var steps: [ServerCall] {
        switch self {
        case .broadcast(let requests): requests.map { .publish($0) }
        case .batch(let calls, _), .pipeline(let calls): ServerCall.areSteps(calls) ? calls : calls.flatMap(\.steps)
        case .changes(let request): [.history(request)]
        case .report(let call, let channel): [.sessions(call), .history(HistoryRequest(channel: channel))]
        default: [self]
        }
    }

    /// True for most batches. Their calls then need not be visited, which would copy each of them.
    @inline(never) package static func areSteps(_ calls: [ServerCall]) -> Bool {
        calls.indices.allSatisfy { calls[$0].isStep }
    }

    /// The call is its own only step.
    package var isStep: Bool {
        switch self {
        case .broadcast, .batch, .pipeline, .changes, .report: false
        default: true
        }
    }

    /// A new message that is not scheduled.
    @inline(never) package var isImmediatePublish: Bool {
        guard case .publish(let request) = self else { return false }
        return !request.mayHaveOptions || request.schedule == nil && request.target == nil
    }

    /// The size of a publish's data and tags. 0 for any other call.
    @inline(never) package var messageBytes: Int {
        guard case .publish(let request) = self else { return 0 }
        return request.data.count + (request.mayHaveOptions ? request.tags.count : 0)
    }

    package var stepCount: Int {
        switch self {
        case .broadcast(let requests): requests.count
        case .batch(let calls, _), .pipeline(let calls): calls.reduce(0) { $0 + $1.stepCount }
        case .report: 2
        default: 1
        }
    }

    /// How many lists the result has.
    var listCount: Int {
        switch self {
        case .history, .changes, .presence, .scheduled, .unread: 1
        case .sessions(let call): [.connections, .channels, .info].contains(call.method) ? 1 : 0
        case .table(let call): call.method == .mapReadState ? 1 : 0
        case .batch(let calls, _), .pipeline(let calls): calls.reduce(0) { $0 + $1.listCount }
        case .publish, .broadcast, .invalid, .presenceStats, .historyRemove, .unschedule, .report, .webhookRetry: 0
        case .erase, .markRead: 0
        }
    }
}

extension ServerAPI {
    /// Reads the body of a call. Unknown, missing and mistyped fields are refused by name.
    package static func decode(
        _ method: ServerMethod,
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> ServerCall {
        switch method {
        case .publish: return .publish(try decodePublish(body, limits: limits))
        case .broadcast: return .broadcast(try decodeBroadcast(body, limits: limits))
        case .batch: return try CallList.batch(body, limits)
        case .messageEdit: return .publish(try PublishRequest.readChange(.edit, body, limits))
        case .messageAppend: return .publish(try PublishRequest.readChange(.append, body, limits))
        case .messageRemove: return .publish(try PublishRequest.readChange(.remove, body, limits))
        case .messageErase: return try decodeErase(body, limits)
        case .history: return .history(try decodeHistory(body, limits))
        case .mapReadStream: return .changes(try decodeHistory(body, limits, fields: changesFields))
        case .mapPublish, .mapRemove, .mapReadState, .mapStats, .mapClear:
            return .table(try TableCall(method, body, limits))
        case .webhookRetry:
            var name: ArraySlice<UInt8> = []
            try readFields(body, limits, [("name", "the name of a webhook")], example: #"{"name":"crm"}"#) {
                (_, reader) throws(JSONError) in name = try reader.text(limit: 64)
            }
            return .webhookRetry(name: String(decoding: name, as: UTF8.self))
        case .presence:
            var page = PageRequest()
            let fields = [("limit", "a whole number"), ("cursor", "the cursor in the previous page's result")]
            let channel = try readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
                try page.member(name, &reader)
            }
            return .presence(channel: channel, page)
        case .presenceStats: return .presenceStats(channel: try readRoom(body, limits, []) { _, _ in })
        case .historyRemove: return .historyRemove(channel: try readRoom(body, limits, []) { _, _ in })
        case .scheduled: return try decodeScheduled(body, limits)
        case .unread: return .unread(try UnreadRequest(body, limits, namesUser: true))
        case .markRead: return .markRead(try MarkRequest(body, limits, namesUser: true))
        case .unschedule: return try decodeUnschedule(body, limits)
        case .subscribe, .unsubscribe, .disconnect, .refresh, .connections, .channels, .info, .report, .revoke:
            let isEmpty = !method.needsFields && ["", "null", "[]"].contains { body.elementsEqual($0.utf8) }
            guard let call = try SessionCall(method, isEmpty ? ArraySlice("{}".utf8) : body, limits: limits) else {
                preconditionFailure("\(method) has no fields")
            }
            if case .report(let channel) = call.action { return .report(call, channel: channel) }
            return .sessions(call)
        }
    }

    /// Reads the body of `POST /api`, whose calls name their methods themselves. Backends that were written for
    /// Centrifugo 4 or earlier send it.
    package static func decodeNamed(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> ServerCall {
        try CallList.pipeline(JSONScanner.withoutByteOrderMark(body), limits)
    }

    /// Reads the data of the call `vencejo.presence`, by which a member of a room describes itself.
    package static func decodeMemberData(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> (channel: ArraySlice<UInt8>, data: ArraySlice<UInt8>) {
        var data: ArraySlice<UInt8> = []
        let channel = try readRoom(body, limits, [("data", "JSON with at most 64 levels")]) {
            (_, reader) throws(JSONError) in data = try reader.raw()
        }
        return (channel, data.elementsEqual("null".utf8) ? [] : data)
    }

    private static func decodeErase(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> ServerCall {
        var position = StreamPosition()
        let fields = [("offset", "a whole number"), ("epoch", "a string")]
        let channel = try readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            switch name {
            case "offset": position.offset = try reader.number()
            default: position.epoch = try reader.epoch()
            }
        }
        guard position.offset > 0 else {
            throw BodyRefusal(isJSON: true, message: "offset is missing: where the message was published")
        }
        return .erase(channel: channel, offset: position.offset, epoch: position.epoch)
    }

    private static let pageFields = [
        ("limit", "a whole number, or -1 for a full page"),
        ("since", #"an object of "offset", a whole number, and "epoch", a string"#),
        ("reverse", "true or false"),
    ]
    static let historyFields =
        pageFields + [("tf", "a filter"), ("folded", "true or false"), ("offset", "a whole number")]
    private static let changesFields = pageFields + [("since_offset", "a whole number"), ("since_epoch", "a string")]

    static func decodeHistory(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        fields: [(String, String)] = historyFields
    ) throws(BodyRefusal) -> HistoryRequest {
        var request = HistoryRequest()
        var since = StreamPosition()
        let channel = try readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            switch name {
            case "offset": request.offset = try reader.number()
            case "since_offset": since.offset = try reader.number()
            case "since_epoch": since.epoch = try reader.epoch()
            default: try request.member(name, &reader)
            }
        }
        if since != StreamPosition() { request.since = since }
        request.channel = channel
        guard request.offset > 0 else { return request }
        guard request.since == nil, request.filter == nil else {
            throw BodyRefusal(isJSON: true, message: "offset names one message: leave out since and tf")
        }
        request.since = StreamPosition(offset: request.offset - 1, epoch: .none)
        request.limit = 1
        request.reverse = false
        return request
    }

    /// Reads a call about one room, and returns the room. `fields` and `read` are for the other fields.
    static func readRoom(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        _ fields: [(String, String)],
        _ read: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) -> ArraySlice<UInt8> {
        var channel: ArraySlice<UInt8> = []
        try readFields(body, limits, fields, hasChannel: true, example: #"{"channel":"news"}"#) {
            (name, reader) throws(JSONError) in
            if case "channel" = name {
                channel = try reader.channel(limit: limits.channel)
            } else {
                try read(name, &reader)
            }
        }
        guard !channel.isEmpty else {
            throw BodyRefusal(isJSON: true, message: "channel is missing: the name of the room")
        }
        return channel
    }

    /// Fields of Centrifugo's API that libraries send with an empty value if their caller has not set them.
    private static let unsupportedFields: Set = [
        "session", "override", "label_filter", "all_users", "info", "score", "stream_data", "b64stream_data",
    ]
    /// Subscribe options of Centrifugo 3 that the Go library still offers. The namespace decides, as in later versions.
    private static let obsoleteFields: Set = ["presence", "join_leave", "position", "recover"]

    /// - Parameters:
    ///   - fields: the name of each field, and what it must be.
    ///   - hasChannel: `channel` comes before them.
    ///   - read: reads one of them.
    static func readFields(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        _ fields: [(String, String)],
        hasChannel: Bool = false,
        example: StaticString,
        _ read: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) {
        var problem: String?
        try readBody(body, limits, example: example) { (name, reader) throws(JSONError) in
            // How the libraries for Go and .NET spell two fields.
            let name =
                switch name {
                case "clientwhitelist": name.renamed("whitelist")
                case "channelparams": name.renamed("channel")
                default: name
                }
            let isChannel = hasChannel && "channel" ~= name
            let row = isChannel ? nil : fields.indices.first { name.matches(fields[$0].0) }
            guard isChannel || row != nil else {
                guard problem == nil else { return try reader.skip() }
                problem = try skipUnknown(name, &reader, among: (hasChannel ? ["channel"] : []) + fields.map(\.0))
                return
            }
            try read(name, &reader)
            if reader.isBad { problem = problem ?? "\(name.text) must be \(row.map { fields[$0].1 } ?? channelForm)" }
        }
        if let problem { throw BodyRefusal(isJSON: true, message: problem) }
    }

    /// Returns why the field is refused, unless it can be ignored.
    private static func skipUnknown(
        _ name: MemberName,
        _ reader: inout FieldReader,
        among known: @autoclosure () -> [String]
    ) throws(JSONError) -> String? {
        let (text, isUnused) = (name.text, try reader.isUnused())
        if unsupportedFields.contains(text) { return isUnused ? nil : "\(text) is not supported: leave it out" }
        if obsoleteFields.contains(text) { return nil }
        return unknown(String(decoding: reader.text(name), as: UTF8.self), among: known())
    }
}
